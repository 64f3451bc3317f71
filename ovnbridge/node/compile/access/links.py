"""Gives this node a link for each VPC with cluster access in which it has a pod.

A link's number is in its name, its zone and its mark, so it must not change while the link has connections. The number
of an existing interface is therefore read back from Open vSwitch. A new link starts its search for a free number at a
hash of the VPC's name, so that it rarely gets one that another VPC has just given up.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.cluster_access import LINK_MAC, link_switch, vpc_of_link
from ovnbridge.model.ovn import Key
from ovnbridge.model.stops import Reason
from ovnbridge.node.compile import guards, stops
from ovnbridge.node.compile.access import marks, records
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.compile.families import BOTH, family_of
from ovnbridge.node.compile.rows import chain, entry, link, member, port, sysctl
from ovnbridge.node.names import link_number
from ovnbridge.node.plan import Encapsulation

_EXISTING: Final = "VpcLink"
"""The World table of the links in Open vSwitch, by interface name."""


class _Existing(NamedTuple):
    number: int
    vpc: str
    is_in_kernel: bool


def _existing(_uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, _Existing | None]:
    number = link_number(row["name"])
    if number is None:
        return "", None
    return row["name"], _Existing(number, vpc_of_link(row["external_ids"].get("iface-id", "")), bool(row["ifindex"]))


FACT: Final = Fact("Interface", _EXISTING, _existing)


@memoised
def _numbers(reader: Reader) -> Mapping[str, int]:
    """Return the number of each VPC that needs a link."""
    vpcs = {vpc for key in reader.keys("Pod") for vpc in reader.query(records.vpcs_of_pod, key)}
    existing: list[_Existing] = reader.all(_EXISTING)
    numbers = {one.vpc: one.number for one in existing if one.vpc in vpcs}
    taken = {one.number for one in existing}
    for vpc in sorted(vpcs - numbers.keys()):
        first = int.from_bytes(hashlib.blake2s(vpc.encode(), digest_size=4).digest(), "big")
        count = len(marks.LINK_NUMBERS)
        candidates = (marks.LINK_NUMBERS[(first + step) % count] for step in range(count))
        if free := next((number for number in candidates if number not in taken), None):
            numbers[vpc] = free
            taken.add(free)
    return numbers


@memoised
def way_into(reader: Reader, vpc: str) -> Way | None:
    """Return the link of a VPC, or None if this node has none."""
    number = reader.query(_numbers).get(vpc)
    return Way(marks.LINK, number) if number is not None else None


def ways(reader: Reader) -> dict[str, Way]:
    """Return the link of each VPC that has one."""
    return {vpc: Way(marks.LINK, number) for vpc, number in reader.query(_numbers).items()}


def zones(reader: Reader) -> list[int]:
    """Return the conntrack zones of all links."""
    return [way.zone for way in ways(reader).values()]


def _is_in_kernel(reader: Reader, way: Way) -> bool:
    """Return whether ovs-vswitchd has created the interface of a link."""
    existing: _Existing | None = reader.get(_EXISTING, way.interface)
    return existing is not None and existing.is_in_kernel


def of_pod(reader: Reader, key: str) -> tuple[Way, ...]:
    """Return the links that a pod needs."""
    return tuple(filter(None, (reader.query(way_into, vpc) for vpc in sorted(reader.query(records.vpcs_of_pod, key)))))


def all_links(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the rows of every link."""
    for vpc, way in ways(reader).items():
        yield from reader.query(_rows, vpc, way)


@memoised
def _rows(reader: Reader, vpc: str, way: Way) -> tuple[Item, ...]:
    return (*_interface(reader, vpc, way), *_chains(reader, vpc, way))


def _interface(reader: Reader, vpc: str, way: Way) -> Iterator[Item]:
    name = way.interface
    encapsulation = reader.get(Encapsulation, "")
    mtu = encapsulation.mtu if encapsulation is not None else 0
    yield from port(name, {"iface-id": link_switch(vpc)}, type="internal", mtu_request=mtu or None)
    families = reader.query(records.link_families)
    addresses = frozenset(one.with_length(one.node) for one in families)
    link_local = {"link_local": True} if any(one.version == 6 for one in families) else {}
    yield link(name, mac=LINK_MAC, addresses=addresses, **link_local)
    if not _is_in_kernel(reader, way):
        return
    # The main table has no route to the VPC, so strict mode would drop every packet.
    yield sysctl(f"net.ipv4.conf.{name}.rp_filter", "2")
    # A host port may be bound to 127.0.0.1. `filters` admits no packet for that address from a link.
    yield sysctl(f"net.ipv4.conf.{name}.route_localnet", "1")
    for one in families:
        yield from way.routing(one.version, one.router)


def _chains(reader: Reader, vpc: str, way: Way) -> Iterator[Item]:
    """Yield the chains that a link's packets pass before and after conntrack."""
    subnets = reader.query(records.vpc_records, vpc)
    # The router sends ICMP errors from its address on the link. A peered VPC could send from any other address.
    sources = [*(cidr for one in subnets for cidr in one.cidrs)]
    sources += (one.router for one in reader.query(records.link_families))
    leaving = [cidr for one in subnets if one.nat_outgoing for cidr in one.cidrs]
    zone = [f"{match} ct original zone set {way.zone} accept" for match in from_any_of(sources)]
    checks = [
        "ct state invalid drop",
        # Replies of all VPCs share one zone, so a pod could otherwise answer in place of its twin.
        f"ct direction reply ct mark & {marks.ROUTE_BITS:#x} != {way.mark:#x} drop",
        *(f"ct state new {match} ct mark set ct mark | {marks.MAY_LEAVE:#x}" for match in from_any_of(leaving)),
    ]
    balanced = records.balanced_cidrs(reader, vpc)
    for family in BOTH:
        for match in from_any_of([cidr for cidr in balanced if family_of(cidr) == family]):
            untranslated = f"ct state new {match} ct zone . {family.daddr} {marks.LEFT_TO_OVN.of(family)}"
            checks += stops.reject(Reason.NOT_IN_OVN, untranslated)
    if not any(one.has_own_egress for one in subnets):
        yield member(marks.RETURNING_LINKS, way.interface)
    if staying := [cidr for one in subnets if not one.nat_outgoing for cidr in one.cidrs]:
        name = f"no-egress.{way.interface}"
        yield chain(name, (f"ct original {match} goto {marks.ENDED}" for match in from_any_of(staying)))
        yield entry(marks.WITHOUT_EGRESS, str(way.zone), f"jump {name}")
    yield chain(f"zone.{way.interface}", [*zone, "drop"])
    yield chain(f"from.{way.interface}", checks)
    yield entry(marks.ZONES, way.interface, f"goto zone.{way.interface}")
    yield entry(marks.SOURCES, way.interface, f"jump from.{way.interface}")
    yield from way.marking()
    yield entry(marks.CLIENTS, str(way.zone), f"goto {way.chain}")


def from_any_of(cidrs: list[str]) -> Iterator[str]:
    """Yield a match for the packets from these CIDRs, for each family that they have."""
    return guards.addressed("saddr", cidrs)


def is_link(row: ActualRow) -> bool:
    """Return whether a port of Open vSwitch is a link."""
    return link_number(str(row.columns["name"])) is not None
