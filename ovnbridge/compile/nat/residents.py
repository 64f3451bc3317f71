"""Tells each node's agent for which routers and IPv6 EIPs it answers. `node/provider/neighbours.py` says why.

Rules and pods' annotations both make NAT rows, and OVN chooses the node of a gateway port. So this reads NB.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.compile.nat.translations import ANNOUNCED_BY
from ovnbridge.compile.nodes.chassis import chassis_of
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs import shared_switch
from ovnbridge.engine.feature import Fact, Feature
from ovnbridge.engine.items import Annotations, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import IndexName, filtered_index
from ovnbridge.model import address
from ovnbridge.model.external_gateway import RESIDENTS, Resident, Residents, to_text
from ovnbridge.model.kube import Node
from ovnbridge.model.names import router_port_name
from ovnbridge.model.ovn import Key

_MAX_RESIDENTS: Final = 1000
"""About 100 KiB. All annotations of a Node must fit into 256 KiB."""


class _GatewayPort(NamedTuple):
    chassis: str
    vpc: str
    subnet: str
    mac: str


_PORTS: Final[IndexName[_GatewayPort]] = IndexName("gateway-ports-by-chassis")
_CENTRALIZED: Final[IndexName[str]] = IndexName("ipv6-eips-by-vpc")
_DISTRIBUTED: Final[IndexName[Resident]] = IndexName("ipv6-eips-by-node")
_ANNOTATED: Final = filtered_index("nodes-with-residents", "Node", lambda node: node.metadata.annotation(RESIDENTS))
_ALL: Final = "*"


@memoised
def _is_needed(reader: Reader) -> bool:
    return reader.any(_PORTS, _ALL) or reader.any(_DISTRIBUTED, _ALL) or reader.any(_ANNOTATED.name, "")


def _node(reader: Reader, name: str) -> Iterator[Item]:
    node = reader.get(Node, name)
    residents = reader.query(_of_node, name)
    if node is not None and (residents or node.metadata.annotation(RESIDENTS)):
        yield Annotations("Node", name, {RESIDENTS: to_text(Residents(residents)) if residents else None})


@memoised
def _of_node(reader: Reader, name: str) -> tuple[Resident, ...]:
    residents = set(reader.by(_DISTRIBUTED, name))
    for port in reader.by(_PORTS, reader.query(chassis_of, name) or ""):
        residents.update(reader.query(_of_port, port))
    return tuple(sorted(residents)[:_MAX_RESIDENTS])


@memoised
def _of_port(reader: Reader, port: _GatewayPort) -> tuple[Resident, ...]:
    """The physical network routes an EIP of another subnet to the port, so that needs no frame."""
    view = reader.query(subnet_view, port.subnet)
    if view is None:
        return ()
    eips = [eip for eip in reader.by(_CENTRALIZED, port.vpc) if address.contains(view.cidr_block, eip)]
    router = [""] if shared_switch.misses_broadcasts(reader, port.subnet) else []
    return tuple(Resident(port.subnet, port.mac, host) for host in (*router, *eips))


def _gateway_port(uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, _GatewayPort | None]:
    chassis = (row.get("status") or {}).get("hosting-chassis")
    vpc = (row.get("external_ids") or {}).get("lr")
    if not chassis or not vpc:
        return uuid, None
    return uuid, _GatewayPort(chassis, vpc, str(key).removeprefix(router_port_name(vpc, "")), row["mac"])


def _centralized(uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, tuple[str, str] | None]:
    if row.get("external_mac") or address.host_family(row["external_ip"]) != 6:
        return uuid, None
    return uuid, (str(key[0]), row["external_ip"])


def _distributed(uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, tuple[str, Resident] | None]:
    node, _, subnet = (row.get("external_ids") or {}).get(ANNOUNCED_BY, "").partition(" ")
    if not node or not row.get("external_mac"):
        return uuid, None
    return uuid, (node, Resident(subnet, row["external_mac"], row["external_ip"]))


FEATURE: Final = Feature(
    name="external-residents",
    units=(Unit("external-residents", "Node", _node, _is_needed),),
    indexes=(
        _ANNOTATED,
        _PORTS.catalogue("HostedGatewayPort", lambda port: [(port.chassis, port), (_ALL, port)]),
        _CENTRALIZED.catalogue("CentralizedIpv6Eip", lambda entry: [entry]),
        _DISTRIBUTED.catalogue("DistributedIpv6Eip", lambda entry: [entry, (_ALL, entry[1])]),
    ),
    facts=(
        Fact("Logical_Router_Port", "HostedGatewayPort", _gateway_port),
        Fact("NAT", "CentralizedIpv6Eip", _centralized),
        Fact("NAT", "DistributedIpv6Eip", _distributed),
    ),
)
