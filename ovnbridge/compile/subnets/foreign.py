"""Observes the routers and switches of other programs that share the database, such as OpenStack's Neutron.

A Vpc or Subnet normally adopts the row that has its name. It must not adopt one of Neutron's.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile.options import options
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import SubnetSpec
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import annotation, is_ovn
from ovnbridge.model.ovn import Key
from ovnbridge.model.vendor import is_marked

EXTERNAL_VPC: Final = annotation("vpc_external")
"""Label of a Vpc that mirrors a router created by another program."""
_NEUTRON_SWITCH: Final = "NeutronSwitch"
"""World table: True for each of Neutron's switches, by name."""
_NEUTRON_GROUP: Final = "NeutronGroup"
"""World table: True for the port group `NEUTRON_DROP_GROUP`, which Neutron creates when it first starts."""
NEUTRON_DROP_GROUP: Final = "neutron_pg_drop"
_NETWORK_KEY: Final = "neutron:network_name"


class ExistingRouter(msgspec.Struct, frozen=True):
    """A Logical_Router row, keyed by name. Only a foreign router has its `ports`, as UUIDs."""

    foreign: bool = False
    of_neutron: bool = False
    ports: frozenset[str] = frozenset()


class ForeignPort(msgspec.Struct, frozen=True):
    """A Logical_Router_Port row without the vendor mark, keyed by UUID. `switch` is "" unless Neutron names it."""

    name: str
    switch: str
    networks: tuple[str, ...]
    is_gateway: bool = False


@memoised
def is_external(reader: Reader, name: str) -> bool:
    """Return whether a Vpc stands for another program's router. One of Neutron's needs no label."""
    vpc = reader.get(Vpc, name)
    router = reader.get(ExistingRouter, name)
    if vpc is None:
        return False
    return vpc.metadata.label(EXTERNAL_VPC) == "true" or (router is not None and router.of_neutron)


@memoised
def foreign_ports(reader: Reader, vpc: str) -> tuple[ForeignPort, ...]:
    """Return the ports that another program has put on an external VPC's router."""
    router = reader.get(ExistingRouter, vpc) if reader.query(is_external, vpc) else None
    if router is None:
        return ()
    ports = (reader.get(ForeignPort, uuid) for uuid in router.ports)
    return tuple(sorted(filter(None, ports), key=lambda port: port.name))


def shared_with_neutron(reader: Reader) -> bool:
    """Return whether Neutron uses the same northbound database."""
    return bool(reader.get(_NEUTRON_GROUP, NEUTRON_DROP_GROUP))


@memoised
def ids_for_neutron(reader: Reader, vpc: str) -> dict[str, str]:
    """Return the external_ids that a subnet's port needs on a router of Neutron.

    Neutron reads the network of every port when the router's gateway changes, and fails unless it is one of its own.
    It handles each network once, so the port names one that the router has anyway.
    """
    networks = (port.switch for port in reader.query(foreign_ports, vpc) if port.switch and not port.is_gateway)
    network = min(networks, default="")
    return {_NETWORK_KEY: network} if network else {}


def conflicts(reader: Reader, name: str, spec: SubnetSpec) -> Iterator[Fault]:
    """Yield a subnet's conflicts with the rows of another program."""
    if not is_ovn(spec.provider):
        return
    if reader.get(_NEUTRON_SWITCH, name):
        yield Fault(
            "metadata.name", f"Neutron has a switch named {name}: give the subnet another name and its own CIDR"
        )
    if spec.vpc == options(reader).cluster_router:
        return
    for port in reader.query(foreign_ports, spec.vpc):
        for network in port.networks:
            if address.family(network) and address.overlaps(spec.cidr_block, network):
                message = f"cidrBlock {spec.cidr_block} overlaps {network} of port {port.name} on router {spec.vpc}"
                yield Fault("spec.cidrBlock", message)


def _is_foreign(row: Mapping[str, Any]) -> bool:
    return not is_marked(row)


def _of_neutron(row: Mapping[str, Any]) -> bool:
    return _is_foreign(row) and any(key.startswith("neutron:") for key in row.get("external_ids") or ())


def _router(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, ExistingRouter]:
    if not _is_foreign(row):
        return str(key), ExistingRouter()
    return str(key), ExistingRouter(True, _of_neutron(row), frozenset(row.get("ports") or ()))


def _port(uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, ForeignPort | None]:
    if not _is_foreign(row):
        return uuid, None
    ids = row.get("external_ids") or {}
    networks = tuple(sorted(row.get("networks") or ()))
    is_gateway = ids.get("neutron:is_ext_gw", "").lower() == "true"
    return uuid, ForeignPort(str(key), ids.get(_NETWORK_KEY, ""), networks, is_gateway)


FACTS: Final = (
    Fact("Logical_Router", ExistingRouter.__name__, _router),
    Fact("Logical_Router_Port", ForeignPort.__name__, _port),
    Fact("Logical_Switch", _NEUTRON_SWITCH, lambda _, key, row: (str(key), _of_neutron(row) or None)),
    Fact("Port_Group", _NEUTRON_GROUP, lambda _, key, row: (str(key), key == NEUTRON_DROP_GROUP or None)),
)
