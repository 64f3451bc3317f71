"""Names the ends of a flow record: the pod or node that had the address in the record's VPC, at the record's time.

The agents report which of their pods had which address. The IP objects stand in for an agent that does not answer.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Final

from ovnbridge.engine.world import Index, World
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.flows.wire import Holder
from ovnbridge.model.flows.workload import lasting_labels, workload_of
from ovnbridge.model.kube import Node, Pod
from ovnbridge.operations.flows.flow import Endpoint

_IPS: Final = Index("flow-ips", "IP", lambda ip: filter(None, (ip.spec.v4_ip_address, ip.spec.v6_ip_address)))
_NODES: Final = Index("flow-nodes", "Node", lambda node: {one.address for one in node.status.addresses or ()})
_SUBNETS: Final = Index("flow-subnets", "Subnet", lambda subnet: (subnet.spec.vpc,))
INDEXES: Final = (_IPS, _NODES, _SUBNETS)
"""The indexes that the World must have."""

_SKEW: Final = 2.0
"""The seconds by which the clocks of two nodes may differ."""
_MOST_DEPARTED: Final = 50_000


class Addresses:
    """Looks up addresses in the World, and in what the agents have reported."""

    def __init__(self, world: World, default_vpc: str) -> None:
        self._world, self._default_vpc = world, default_vpc
        self._holders: dict[str, dict[tuple[str, ...], Holder]] = {}
        """By address, and then by node and interface."""
        self._present: dict[str, dict[tuple[str, ...], Holder]] = {}
        """The interfaces that still exist, by node."""
        self._departed: OrderedDict[tuple[str, ...], Holder] = OrderedDict()
        self._subnets: dict[tuple[str, str], str] = {}
        """The result of `_subnet_of` for each VPC and address, until the next `learn`."""

    def learn(self, node: str, holders: Iterable[Holder], *, complete: bool) -> None:
        """Take an agent's changed holders. With `complete`, they replace those of the agent's earlier run."""
        self._subnets.clear()
        if complete:
            for key, holder in self._present.pop(node, {}).items():
                self._forget(key, holder)
        for holder in holders:
            key = (node, holder.subnet, holder.namespace, holder.pod, str(holder.since), *holder.addresses)
            for text in holder.addresses:
                self._holders.setdefault(text, {})[key] = holder
            if holder.until is None:
                self._present.setdefault(node, {})[key] = holder
            else:
                self._present.get(node, {}).pop(key, None)
                self._departed[key] = holder
        while len(self._departed) > _MOST_DEPARTED:
            self._forget(*self._departed.popitem(last=False))

    def _forget(self, key: tuple[str, ...], holder: Holder) -> None:
        for text in holder.addresses:
            known = self._holders.get(text, {})
            known.pop(key, None)
            if not known:
                self._holders.pop(text, None)

    def of_pods(self, namespace: str, name: str) -> frozenset[str]:
        """Return all addresses that the pods of a namespace have or had. `name` selects a pod or a workload."""
        known = (holder for holders in self._holders.values() for holder in holders.values())
        current = (self._of_ip(self._world.get("IP", key)) for key in self._world.keys("IP"))
        return frozenset(
            text
            for holder in (*known, *filter(None, current))
            if namespace in ("", holder.namespace) and name in ("", holder.pod, holder.workload)
            for text in holder.addresses
        )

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
        own = subnet if not vpc else self._subnet_of(vpc, text)
        holder = self._holder(text, own, time) if own else None
        if holder is not None:
            return Endpoint(
                address=text,
                port=port,
                namespace=holder.namespace,
                pod=holder.pod,
                workload_kind=holder.workload_kind,
                workload=holder.workload,
                subnet=own,
                labels=holder.labels,
            )
        node = self._node(text, own) if vpc == self._default_vpc or not own else ""
        kind = Node.__name__ if node else ""
        return Endpoint(address=text, port=port, workload_kind=kind, workload=node, subnet=own if vpc else "")

    def _subnet_of(self, vpc: str, text: str) -> str:
        if (vpc, text) not in self._subnets:
            found = self._world.get("Vpc", vpc)
            peers = [one.remote_vpc for one in found.spec.vpc_peerings] if isinstance(found, Vpc) else []
            names = (name for one in (vpc, *peers) for name in sorted(self.subnets(one)))
            self._subnets[vpc, text] = next((name for name in names if self._contains(name, text)), "")
        return self._subnets[vpc, text]

    def _contains(self, subnet: str, text: str) -> bool:
        found = self._world.get("Subnet", subnet)
        return isinstance(found, Subnet) and address.contains(found.spec.cidr_block, text)

    def _holder(self, text: str, subnet: str, time: float) -> Holder | None:
        def distance(holder: Holder) -> float:
            return max(holder.since - time, time - (holder.until or time), 0)

        def nearest(holders: Iterable[Holder]) -> Holder | None:
            near = (holder for holder in holders if holder.subnet == subnet and distance(holder) <= _SKEW)
            return min(near, key=lambda holder: (distance(holder), -holder.since), default=None)

        return nearest(self._holders.get(text, {}).values()) or nearest(filter(None, map(self._of_ip, self._ips(text))))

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
