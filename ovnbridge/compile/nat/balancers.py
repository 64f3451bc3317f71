"""Compiles what depends on all of a VPC's load balancers: NAT of UDP fragments, and the default VPC's EIPs.

Rules, Services and pods all add to the rows of load balancers. So this module reads the existing rows, which are the
one place that has all backends and VIPs.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.compile import rows
from ovnbridge.compile.messages import Message, Text, listing, unit_of
from ovnbridge.compile.nat.translations import DNAT_MARK
from ovnbridge.compile.options import options
from ovnbridge.compile.services.service import node_load_balancers
from ovnbridge.compile.vpcs.load_balancers import EIPS, EIPS_OF_SERVICES, ROUTER, eip_balancers
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.items import Item, Member
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Catalogue
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import OWN_EIPS, REMOVED_TRANSLATIONS
from ovnbridge.model.numbers import port_in
from ovnbridge.model.ovn import Key, Ref
from ovnbridge.model.service import Backend

_VIPS: Final = "EipBalancerAddresses"
"""World table: the addresses that each load balancer for EIPs serves. Key: name."""
REMOVALS: Final = "RemovedTranslations"
"""World table: the text that `controller/removed_translations.py` has last made, under the key ""."""
FRAGMENTS_MARK: Final = "fragments-of-vpc"
_UNUSED_VIPS: Final = {4: "0.0.0.1", 6: "100::"}
"""Addresses of "this network" (RFC 1122) and of the discard prefix (RFC 6666)."""


class _RouterBalancer(NamedTuple):
    vpc: str
    protocol: str
    endpoints: frozenset[str]
    """The backends with their ports."""

    @property
    def backends(self) -> set[str]:
        return set(map(_host, self.endpoints))


_BACKENDS: Final = Catalogue(
    "router-backends", "RouterBalancer", lambda balancer: [(f"{balancer.vpc} {host}", "") for host in balancer.backends]
)
_UDP_BACKENDS: Final = Catalogue(
    "router-udp-backends",
    _BACKENDS.table,
    lambda balancer: [(balancer.vpc, host) for host in balancer.backends if balancer.protocol == "udp"],
)
_ENDPOINTS: Final = Catalogue(
    "router-endpoints",
    _BACKENDS.table,
    lambda balancer: [(f"{balancer.vpc} {balancer.protocol} {endpoint}", "") for endpoint in balancer.endpoints],
)


def is_router_endpoint(reader: Reader, vpc: str, protocol: str, endpoint: Backend) -> bool:
    """Return whether a load balancer of a VPC's router forwards to a port, and so takes all replies from it."""
    return reader.any(_ENDPOINTS.name, f"{vpc} {protocol} {endpoint}")


def udp_backends(reader: Reader, vpc: str) -> list[str]:
    """Return the addresses of the backends of the UDP load balancers on a VPC's router."""
    return reader.by(_UDP_BACKENDS.name, vpc)


def is_router_backend(reader: Reader, vpc: str, host: str) -> bool:
    """Return whether a load balancer of a VPC's router has a backend with this address.

    OVN sends everything from such a backend's port to the gateway chassis, also the replies for its floating IP.
    """
    return reader.any(_BACKENDS.name, f"{vpc} {host}")


def _eips_for_nodes(reader: Reader, most_bytes: int) -> Text:
    """Return the default VPC's EIPs, which nodes route through `ovn0` to the join switch's load balancers.

    Through the physical network they do not work: the router sends every reply to a node through the join subnet.
    """
    opts = options(reader)
    hosts: set[str] = set()
    of_rules = (balancer.name for balancer in eip_balancers(reader, opts.cluster_router))
    for name in (*of_rules, *reader.query(node_load_balancers)):
        hosts.update(reader.get(_VIPS, name) or ())
    warning = "nodes reach only some EIPs of the default VPC, because the list of them is full"
    return listing(reader, sorted(hosts), most_bytes, "TooManyEips", warning)


def _removals(reader: Reader, most_bytes: int) -> Text:
    text: str | None = reader.get(REMOVALS, "")
    return Text(text if len(text or "") <= most_bytes else "")


EIPS_MESSAGE: Final = Message(OWN_EIPS, _eips_for_nodes)
REMOVALS_MESSAGE: Final = Message(REMOVED_TRANSLATIONS, _removals)


def host_and_port(endpoint: str) -> tuple[str, int]:
    """Split `10.0.0.1`, `10.0.0.1:80`, `fd00::1` or `[fd00::1]:80`. A missing port is 0."""
    if endpoint.startswith("["):
        host, _, port = endpoint[1:].partition("]")
    else:
        host, _, port = endpoint.partition(":") if "." in endpoint else (endpoint, "", "")
    port = port.removeprefix(":")
    return host, port_in(port) or 0


def _host(endpoint: str) -> str:
    return host_and_port(endpoint)[0]


def ends_connections(name: str) -> bool:
    """Return whether a load balancer serves EIPs, and its connections must end with their VIP or backend."""
    return _vpc_of(name, EIPS) is not None


def _vpc_of(name: str, purpose: str) -> str | None:
    """Return the VPC in the name of a load balancer, if that has this purpose."""
    if not name.startswith("vpc-") or not name.endswith("-load"):
        return None
    vpc_and_purpose = name.removeprefix("vpc-").removesuffix("-load").removesuffix("-sess").rpartition("-")[0]
    vpc, _, named_purpose = vpc_and_purpose.rpartition("-")
    return vpc if named_purpose == purpose else None


def _router_balancer(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, _RouterBalancer | None]:
    vpc = (row.get("external_ids") or {}).get(DNAT_MARK) or _vpc_of(str(key), ROUTER)
    if not vpc:
        return str(key), None
    endpoints = ",".join(row["vips"].values()).split(",")
    protocol = row.get("protocol") or "tcp"
    return str(key), _RouterBalancer(vpc, protocol, frozenset(filter(None, endpoints)))


def _vip_addresses(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, frozenset[str] | None]:
    name = str(key)
    serves_eips = any(_vpc_of(name, purpose) for purpose in (EIPS, EIPS_OF_SERVICES, ROUTER))
    return name, frozenset(map(_host, row["vips"])) if serves_eips else None


def _fragments_balancer(reader: Reader, vpc: str) -> Iterator[Item]:
    """Make a VPC's router translate the fragmented UDP replies of its load balancers' backends.

    OVN recognises a backend's reply by its source port, and Open vSwitch sees no ports in a fragment. For a VIP without
    a port, OVN sends every packet of the backend to the connection tracker, which reassembles and translates it. So one
    more load balancer lists all UDP backends under such a VIP. No packet has that address.
    """
    backends = udp_backends(reader, vpc)
    if not backends or reader.get(Vpc, vpc) is None:
        return
    vips = {}
    for version, vip in _UNUSED_VIPS.items():
        if hosts := sorted(host for host in backends if address.family(host) == version):
            vips[vip] = ",".join(hosts)
    # An OvnDnatRule's load balancer has the rule's name, in which `_` cannot occur.
    name = f"fragments_{vpc}"
    yield rows.load_balancer(
        name, "udp", {"neighbor_responder": "none"}, {FRAGMENTS_MARK: vpc}, complete=False, vips=vips
    )
    yield Member("Logical_Router", vpc, "load_balancer", Ref("Load_Balancer", name))


FRAGMENTS_UNIT: Final = Unit("udp-fragments", "Vpc", _fragments_balancer)


UNIT: Final = unit_of(EIPS_MESSAGE)
INDEXES: Final = (_BACKENDS, _UDP_BACKENDS, _ENDPOINTS)
FACTS: Final = (Fact("Load_Balancer", _BACKENDS.table, _router_balancer), Fact("Load_Balancer", _VIPS, _vip_addresses))
