"""Describes the custom VPCs as this node knows them, from their Subnets."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model import network_limits
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Pod
from ovnbridge.model.network_limits import Limits
from ovnbridge.model.tenant_objects import Owner, owner_of
from ovnbridge.node.compile.options import options
from ovnbridge.node.compile.pod_interfaces import of_port
from ovnbridge.node.names import POD_SUBNET, pod_of

BY_VPC: Final = Index("subnets-by-vpc", "Subnet", lambda subnet: (subnet.spec.vpc,))
TABLE_SIZE: Final = "ConntrackTableSize"
"""The World table with a single number: `nf_conntrack_max`."""


class Network(NamedTuple):
    """A custom VPC. `owner` is its TenantNetwork, if it has one."""

    vpc: str
    subnets: tuple[str, ...]
    owner: Owner | None
    limits: Limits | None
    vpc_uid: str = ""


class LocalPort(NamedTuple):
    """A pod's interface: the host's end of its veth, and its name in OVN."""

    link: str
    logical_port: str


@memoised
def network(reader: Reader, vpc: str) -> Network | None:
    """Return a custom VPC that has subnets."""
    names = tuple(sorted(reader.by(BY_VPC.name, vpc)))
    subnets = [subnet for name in names if (subnet := reader.get(Subnet, name)) is not None]
    if not subnets or vpc in ("", options(reader).cluster_router):
        return None
    owner = next(filter(None, map(owner_of, subnets)), None)
    records = (network_limits.record_in(subnet.metadata.annotation(network_limits.RECORD)) for subnet in subnets)
    record = next(filter(None, records), None)
    return Network(vpc, names, owner, record.limits, record.vpc_uid) if record else Network(vpc, names, owner, None)


@memoised
def all_networks(reader: Reader) -> Mapping[str, Network]:
    """Return all custom VPCs by name."""
    vpcs = {_vpc_of(reader, name) for name in reader.keys("Subnet")}
    return {vpc: found for vpc in sorted(vpcs) if (found := reader.query(network, vpc)) is not None}


def _vpc_of(reader: Reader, name: str) -> str:
    subnet = reader.get(Subnet, name)
    return subnet.spec.vpc if subnet is not None else ""


def local_ports(reader: Reader) -> Mapping[str, tuple[LocalPort, ...]]:
    """Return the interfaces of this node's pods, by VPC."""
    ports: dict[str, tuple[LocalPort, ...]] = {}
    for link in sorted(reader.keys("PodPort")):
        port = reader.get("PodPort", link)
        ids = port.ids if port is not None else {}
        vpc = _vpc_of(reader, _subnet_of(reader, link, ids))
        ports[vpc] = (*ports.get(vpc, ()), LocalPort(link, ids.get("iface-id", "")))
    return ports


def _subnet_of(reader: Reader, link: str, ids: Mapping[str, str]) -> str:
    pod = reader.get(Pod, pod_of(ids))
    return of_port(reader, pod, link, ids).subnet if pod is not None else ids.get(POD_SUBNET, "")


def table_size(reader: Reader) -> int:
    """Return the size of the node's conntrack table."""
    return reader.get(TABLE_SIZE, "") or network_limits.USUAL_TABLE_SIZE
