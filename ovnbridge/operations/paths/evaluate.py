"""Evaluates the syntax tree of an OVN match (`model/match.py`) against a packet, for `ovnbridge policy`.

Only the fields that ACLs use for connections between pods are supported. Other fields, and matches that OVN rejects,
raise Unreadable. A comparison with a field that the packet lacks is false, as in OVN.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Mapping, Sequence, Set
from functools import lru_cache
from typing import Final, Protocol, TypeAlias

import msgspec

from ovnbridge.model import match


class Unreadable(Exception):
    """A match that is invalid, or uses a field that this module does not support."""


class Packet(msgspec.Struct, frozen=True, kw_only=True):
    """The first packet of a connection, or its reply. Addresses are integers; `protocol` is tcp, udp, sctp or icmp.

    `inport` and `outport` are names of switch ports, or "" for a port that no ACL can name.
    """

    inport: str = ""
    outport: str = ""
    version: int = 4
    source: int = 0
    target: int = 0
    protocol: str = "tcp"
    port: int = 0
    source_port: int = 40000
    reply: bool = False
    ttl: int = 64


class Sets(Protocol):
    """Resolves the members of port groups and address sets."""

    def ports(self, group: str) -> Set[str]:
        """Return the names of a group's ports."""

    def contains(self, address_set: str, version: int, value: int) -> bool:
        """Return whether an address is in an address set."""


Test: TypeAlias = Callable[[Packet, Sets], bool]
_ECHO: Final = {4: (8, 0), 6: (128, 129)}
"""ICMP types of an echo request and of its reply."""
_ORDER: Final[Mapping[str, Callable[[int, int], bool]]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_FIRST_TTL: Final = 64
"""Hops are not counted, so only a comparison with a larger TTL has a known result."""
_PROTOCOL_NUMBERS: Final = {"tcp": 6, "udp": 17, "sctp": 132}


@lru_cache(maxsize=65536)
def compiled(text: str) -> Test:
    """Compile a match into a function. Raises Unreadable."""
    try:
        return _compile(match.tree(text))
    except (match.MatchError, Unreadable):
        raise Unreadable(text) from None


def _compile(node: match.Expression) -> Test:
    """Turn an OVN match into a function of a packet. Raises Unreadable for syntax that is not modelled."""
    match node:
        case bool(literal):
            return lambda packet, sets: literal
        case match.And(operands) | match.Or(operands):
            tests = [_compile(operand) for operand in operands]
            combine = all if isinstance(node, match.And) else any
            return lambda packet, sets: combine(test(packet, sets) for test in tests)
        case match.Not(operand):
            inner = _compile(operand)
            return lambda packet, sets: not inner(packet, sets)
        case match.ChassisResident():  # True, as in ovn-trace. The controller uses it only beside a node's own pods.
            return lambda packet, sets: True
        case match.Symbol(name, None):
            return _predicate(name)
        case match.Comparison(match.Symbol("inport" | "outport" as name), relation, constants):
            return _compare_port(name, relation == "==", constants)
        case match.Comparison(match.Symbol(name, None), relation, constants):
            return _compare_number(name, relation, constants)
        case match.Comparison(match.Symbol("ip4.src" | "ip6.src" as name, (0, int(high))), "==", constants):
            return _compare_low_bits(name, (2 << high) - 1, constants)
    raise Unreadable(node)


def _predicate(name: str) -> Test:
    if name in ("ip", "arp", "tcp", "udp", "sctp", "icmp"):
        return lambda packet, sets: name in ("ip", packet.protocol)
    if name in ("nd", "nd_ns", "nd_na", "nd_rs", "nd_ra", "eth.mcast"):
        return lambda packet, sets: False
    if name == "ct.new":
        return lambda packet, sets: not packet.reply
    if name in ("ct.est", "ct.rpl"):
        return lambda packet, sets: packet.reply
    if name in ("ip4", "ip6"):
        return lambda packet, sets: packet.version == int(name[2])
    if name in ("icmp4", "icmp6"):
        return lambda packet, sets: packet.protocol == "icmp" and packet.version == int(name[4])
    raise Unreadable(name)


def _compare_port(name: str, equal: bool, constants: Sequence[match.Constant]) -> Test:
    names = {constant.text for constant in constants if constant.kind == "text"}
    groups = [constant.text for constant in constants if constant.kind == "group"]

    def test(packet: Packet, sets: Sets) -> bool:
        port = packet.inport if name == "inport" else packet.outport
        return (port in names or any(port in sets.ports(group) for group in groups)) == equal

    return test


def _compare_number(name: str, relation: str, constants: Sequence[match.Constant]) -> Test:
    """Compile a comparison with numbers and address sets. A packet that lacks the field never matches."""
    if name == "ip.ttl" and relation == "==" and all(constant.value > _FIRST_TTL for constant in constants):
        return lambda packet, sets: any(constant.value == packet.ttl for constant in constants)
    field = _field(name)
    numbers = [(constant.value, constant.mask) for constant in constants if constant.kind == "number"]
    address_sets = [constant.text for constant in constants if constant.kind == "set"]
    if relation in _ORDER:
        if address_sets:
            raise Unreadable(name)
        order = _ORDER[relation]
        limit = constants[0].value

        def test_order(packet: Packet, sets: Sets) -> bool:
            value = field(packet)
            return value is not None and order(value, limit)

        return test_order

    def test(packet: Packet, sets: Sets) -> bool:
        if (value := field(packet)) is None:
            return False
        is_equal = any(value & mask == number for number, mask in numbers)
        is_equal = is_equal or any(sets.contains(address_set, packet.version, value) for address_set in address_sets)
        return is_equal == (relation == "==")

    return test


def _compare_low_bits(name: str, bits: int, constants: Sequence[match.Constant]) -> Test:
    """Compare the end of the source address, by which a router policy chooses one of several next hops."""
    if any(constant.kind != "number" for constant in constants):
        raise Unreadable(name)
    field = _field(name)

    def test(packet: Packet, sets: Sets) -> bool:
        value = field(packet)
        return value is not None and any(value & bits & constant.mask == constant.value for constant in constants)

    return test


def _field(name: str) -> Callable[[Packet], int | None]:
    """Return a function that reads a numeric field of a packet. It returns None if the packet lacks the field."""
    protocol, _, part = name.partition(".")
    if protocol in ("ip4", "ip6") and part in ("src", "dst"):
        version = int(protocol[2])
        address = operator.attrgetter("source" if part == "src" else "target")
        return lambda packet: address(packet) if packet.version == version else None
    if protocol in _PROTOCOL_NUMBERS and part in ("src", "dst"):
        port = operator.attrgetter("source_port" if part == "src" else "port")
        return lambda packet: port(packet) if packet.protocol == protocol else None
    if protocol in ("icmp4", "icmp6") and part in ("type", "code"):
        return _echo_field(int(protocol[4]), part)
    if name == "flags.loopback":
        return lambda packet: 0  # connections of a pod to itself are not evaluated
    if name in ("eth.src", "eth.dst", "arp.op", "arp.tpa"):
        return lambda packet: None  # the packet has no Ethernet header, and is not ARP
    if name == "ct_mark.blocked":
        return lambda packet: 0  # only new connections and their replies are evaluated
    if name == "ip.proto":
        return lambda packet: _PROTOCOL_NUMBERS.get(packet.protocol, 1 if packet.version == 4 else 58)
    raise Unreadable(name)


def _echo_field(version: int, part: str) -> Callable[[Packet], int | None]:
    """Return a function that reads the ICMP type or code of an echo request or reply."""
    of_request, of_reply = _ECHO[version] if part == "type" else (0, 0)

    def read(packet: Packet) -> int | None:
        if packet.protocol != "icmp" or packet.version != version:
            return None
        return of_reply if packet.reply else of_request

    return read
