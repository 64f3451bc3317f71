"""Names an address from the World: the pod, node, Service or EIP that has it in the VPC of a flow record."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from typing import Final

from ovnbridge.controller.flow_names import frontends
from ovnbridge.engine.messages import message_text
from ovnbridge.engine.world import Index, World
from ovnbridge.model import address
from ovnbridge.model.cluster_access import CLUSTER_RECORD, SUBNET_RECORD, SubnetAccess, decoded, links_in
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.tenant_access import TenantVPN
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.model.flows.naming import Frontends, pod_endpoint
from ovnbridge.model.flows.wire import Holder
from ovnbridge.model.flows.workload import lasting_labels, workload_of
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.public_objects import VPN, identity
from ovnbridge.model.tenant_objects import owner_of

_IPS: Final = Index("flow-ips", "IP", lambda ip: filter(None, (ip.spec.v4_ip_address, ip.spec.v6_ip_address)))
_NODES: Final = Index("flow-nodes", "Node", lambda node: {one.address for one in node.status.addresses or ()})
_SUBNETS: Final = Index("flow-subnets", "Subnet", lambda subnet: (subnet.spec.vpc,))
_VPNS: Final = Index("flow-vpns", VPN, lambda vpn: (vpn.metadata.namespace,))
INDEXES: Final = (_IPS, _NODES, _SUBNETS, _VPNS, *frontends.INDEXES)
"""The indexes that the World must have."""

_SKEW: Final = 2.0
"""The seconds by which the clocks of two nodes may differ."""


def nearest(holders: Iterable[Holder], subnet: str, time: float) -> Holder | None:
    """Return the holder that had its address in a subnet at a time, if there is one."""

    def distance(holder: Holder) -> float:
        return max(holder.since - time, time - (holder.until or time), 0)

    near = (holder for holder in holders if holder.subnet == subnet and distance(holder) <= _SKEW)
    return min(near, key=lambda holder: (distance(holder), -holder.since), default=None)


class Directory:
    """Looks up addresses. It caches some results until `_clear_cache`."""

    def __init__(self, world: World, default_vpc: str) -> None:
        self._world, self._default_vpc = world, default_vpc
        self._subnets: dict[tuple[str, str], str] = {}
        self._frontends: dict[tuple[str, str, str], Frontends] = {}
        self._links: dict[str, str] | None = None

    def _clear_cache(self) -> None:
        self._subnets.clear()
        self._frontends.clear()
        self._links = None

    def frontends_of(self, end: Endpoint) -> Frontends:
        """Return the Services and EIPs that forward to an end."""
        key = end.subnet, end.address, end.pod
        if key not in self._frontends:
            self._frontends[key] = frontends.of_end(self._world, end, self.vpc(end.subnet))
        return self._frontends[key]

    def vpc(self, subnet: str) -> str:
        """Return the VPC of a subnet, or "" if the subnet is gone."""
        found = self._world.get("Subnet", subnet)
        return found.spec.vpc or self._default_vpc if isinstance(found, Subnet) else ""

    def subnets(self, vpc: str) -> frozenset[str]:
        """Return the subnets of a VPC."""
        unnamed = self._world.lookup(_SUBNETS.name, "") if vpc == self._default_vpc else ()
        return frozenset((*self._world.lookup(_SUBNETS.name, vpc), *unnamed)) if vpc else frozenset()

    def endpoint(self, text: str, port: int, subnet: str, time: float) -> Endpoint:
        """Name an address that a switch saw. VPCs can reuse addresses, so only its own and the peered ones count."""
        vpc = self.vpc(subnet)
        own = subnet if not vpc else self._subnet_of(vpc, text) or self._across_grant(subnet, text)
        holder = self._holder(text, own, time) if own else None
        if holder is not None:
            return pod_endpoint(holder, text, port)
        node = self._node(text, own) if self._default_vpc in (vpc, self.vpc(own)) or not own else ""
        if vpc != self._default_vpc and not own:
            node = self._link_names().get(text, node)
        return Endpoint(
            address=text,
            port=port,
            workload_kind=Node.__name__ if node else "",
            workload=node,
            subnet=own if vpc else "",
            # A subnet of a custom VPC can overlap the range of cluster IPs.
            services=() if own else frontends.services_at(self._world, text),
            eip=frontends.eip_at(self._world, text, own),
            vpn_peer="" if own else self._vpn_peer(vpc, text),
        )

    def _vpn_peer(self, vpc: str, text: str) -> str:
        """Find an address among the peers of a VPC's own VPN."""
        owner = owner_of(self._world.get("Vpc", vpc))
        if owner is None:
            return ""
        for key in self._world.lookup(_VPNS.name, owner.namespace):
            vpn = self._world.get(VPN, key)
            assert isinstance(vpn, TenantVPN)
            rule = self._world.get("OvnFip", identity(vpn).name)
            if rule is None or rule.spec.vpc != vpc:
                continue
            sites = {peer.name: peer.cidrs for peer in vpn.spec.peers}
            for peer in vpn.status.peers:
                if text in peer.addresses or address.valid_and_contains(",".join(sites.get(peer.name, ())), text):
                    return f"{key}/{peer.name}"
        return ""

    def _across_grant(self, subnet: str, text: str) -> str:
        """Find the subnet of the other end of a connection between a platform and a tenant's pod."""
        if self.vpc(subnet) == self._default_vpc:
            return next((ip.spec.subnet for ip in self._ips(text) if self._platform(ip.spec.subnet)), "")
        return self._subnet_of(self._default_vpc, text) if self._platform(subnet) else ""

    def _platform(self, subnet: str) -> str:
        found = self._world.get("Subnet", subnet)
        record = decoded(found.metadata.annotation(SUBNET_RECORD), SubnetAccess) if found is not None else None
        return record.platform if record is not None else ""

    def _link_names(self) -> Mapping[str, str]:
        """Name the addresses that nodes have in every VPC with cluster access. They are the same on all nodes."""
        if self._links is None:
            self._links = {}
            for name in self.subnets(self._default_vpc):
                for link in links_in(message_text(self._world, CLUSTER_RECORD, name)):
                    self._links |= {link.node: "own-node", link.forwarded: "forwarding-node"}
        return self._links

    def _subnet_of(self, vpc: str, text: str) -> str:
        """Find an address's subnet in a VPC, then in its peers. Misses are cached too."""
        if (vpc, text) not in self._subnets:
            found = self._world.get("Vpc", vpc)
            peers = [one.remote_vpc for one in found.spec.vpc_peerings] if isinstance(found, Vpc) else []
            names = (name for one in (vpc, *peers) for name in sorted(self.subnets(one)))
            self._subnets[vpc, text] = next((name for name in names if self._contains(name, text)), "")
        return self._subnets[vpc, text]

    def _contains(self, subnet: str, text: str) -> bool:
        found = self._world.get("Subnet", subnet)
        return isinstance(found, Subnet) and address.valid_and_contains(found.spec.cidr_block, text)

    def _holder(self, text: str, subnet: str, time: float) -> Holder | None:
        return nearest(filter(None, map(self._of_ip, self._ips(text))), subnet, time)

    def _ips(self, text: str) -> Iterator[IP]:
        return filter(None, (self._world.get("IP", key) for key in self._world.lookup(_IPS.name, text)))

    def _of_ip(self, ip: IP | None) -> Holder | None:
        pod = self._world.get("Pod", f"{ip.spec.namespace}/{ip.spec.pod_name}") if ip is not None else None
        if ip is None or not isinstance(pod, Pod):
            return None
        meta, (kind, workload) = pod.metadata, workload_of(pod)
        return Holder(
            subnet=ip.spec.subnet,
            addresses=tuple(filter(None, (ip.spec.v4_ip_address, ip.spec.v6_ip_address))),
            namespace=meta.namespace,
            pod=meta.name,
            workload_kind=kind,
            workload=workload,
            labels=lasting_labels(pod),
            since=datetime.fromisoformat(meta.creation_timestamp).timestamp() if meta.creation_timestamp else 0,
        )

    def _node(self, text: str, subnet: str) -> str:
        """Return the node that has an address, as its own or in the join subnet."""
        joined = (ip.spec.node_name for ip in self._ips(text) if ip.spec.subnet == subnet and not ip.spec.namespace)
        return min(self._world.lookup(_NODES.name, text), default="") or next(joined, "")
