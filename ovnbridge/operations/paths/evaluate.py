"""OVN's match language, evaluated: whether a packet matches an ACL. For `ovnbridge policy`.

Only what ACLs say about connections between pods is understood; anything else raises Unreadable, and the command says
that it cannot tell. A comparison with a field that the packet does not have is false, as in OVN.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Set
from functools import lru_cache
from ipaddress import ip_network
from typing import Final, Protocol, TypeAlias

import msgspec


class Unreadable(Exception):
    """A match that this module does not understand."""


class Packet(msgspec.Struct, frozen=True, kw_only=True):
    """The first packet of a connection, or its answer. Addresses are numbers; `protocol` is tcp, udp, sctp or icmp.

    `inport` and `outport` are names of switch ports, "" for none that ACLs may name.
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


class Sets(Protocol):
    """Who is in port groups and address sets."""

    def ports(self, group: str) -> Set[str]:
        """Names of a group's ports."""

    def contains(self, address_set: str, version: int, value: int) -> bool:
        """Whether an address is in an address set."""


Test: TypeAlias = Callable[[Packet, Sets], bool]
_TOKEN: Final = re.compile(r'\s*("[^"]*"|[$@][\w.]+|[\w.:]+(?:/[\w.:]+)?|==|!=|<=|>=|&&|\|\||[<>(){},!])')
_ECHO: Final = {4: (8, 0), 6: (128, 129)}
"""ICMP types of an echo request and of its reply."""
_ORDER: Final[Mapping[str, Callable[[int, int], bool]]] = {
    "==": lambda a, b: a == b,
    "!=": lambda a, b: a != b,
    "<": lambda a, b: a < b,
    "<=": lambda a, b: a <= b,
    ">": lambda a, b: a > b,
    ">=": lambda a, b: a >= b,
}


@lru_cache(maxsize=65536)
def compiled(text: str) -> Test:
    """A match as a function. Raises Unreadable."""
    parser = _Parser(text)
    test = parser.any_of()
    if parser.tokens:
        raise Unreadable(text)
    return test


class _Parser:
    def __init__(self, text: str) -> None:
        self.text = text
        self.tokens = [found[1] for found in _TOKEN.finditer(text)]
        if "".join(self.tokens) != re.sub(r"\s+(?=(?:[^\"]*\"[^\"]*\")*[^\"]*$)", "", text):
            raise Unreadable(text)
        self.tokens.reverse()

    def _next(self) -> str:
        if not self.tokens:
            raise Unreadable(self.text)
        return self.tokens.pop()

    def _follows(self, token: str) -> bool:
        if self.tokens and self.tokens[-1] == token:
            self.tokens.pop()
            return True
        return False

    def any_of(self) -> Test:
        """Terms between `||`."""
        tests = [self._all_of()]
        while self._follows("||"):
            tests.append(self._all_of())
        return tests[0] if len(tests) == 1 else lambda packet, sets: any(test(packet, sets) for test in tests)

    def _all_of(self) -> Test:
        tests = [self._one()]
        while self._follows("&&"):
            tests.append(self._one())
        return tests[0] if len(tests) == 1 else lambda packet, sets: all(test(packet, sets) for test in tests)

    def _one(self) -> Test:
        if self._follows("!"):
            inner = self._one()
            return lambda packet, sets: not inner(packet, sets)
        if self._follows("("):
            inner = self.any_of()
            if not self._follows(")"):
                raise Unreadable(self.text)
            return inner
        first = self._next()
        if first.isdecimal():  # `80 <= tcp.dst <= 90`, `1`
            if not self.tokens or self.tokens[-1] not in _ORDER:
                return lambda packet, sets: first != "0"
            left = _ORDER[self._next()]
            name = self._next()
            field = self._number(name)
            low = int(first)
            test: Test = lambda packet, sets: (value := field(packet)) is not None and left(low, value)  # noqa: E731
            if self.tokens and self.tokens[-1] in _ORDER:
                upper = self._compare(name)
                return lambda packet, sets: test(packet, sets) and upper(packet, sets)
            return test
        if self.tokens and self.tokens[-1] in _ORDER:
            return self._compare(first)
        return self._predicate(first)

    def _compare(self, name: str) -> Test:
        """`name` with the relation and the constants that follow."""
        relation = self._next()
        constants = [self._next()]
        if constants == ["{"]:
            constants = []
            while not self._follows("}"):
                constants.append(self._next())
                self._follows(",")
        if name in ("inport", "outport") and relation in ("==", "!="):
            return _of_port(name, constants, relation == "==")
        if name in ("ip4.src", "ip4.dst", "ip6.src", "ip6.dst") and relation in ("==", "!="):
            return self._of_address(name, constants, relation == "==")
        field, compare = self._number(name), _ORDER[relation]
        if not all(constant.isdecimal() for constant in constants):
            raise Unreadable(self.text)
        values = [int(constant) for constant in constants]
        combine = all if relation == "!=" else any
        return lambda packet, sets: (
            (found := field(packet)) is not None and combine(compare(found, value) for value in values)
        )

    def _of_address(self, name: str, constants: list[str], equal: bool) -> Test:
        version, source = int(name[2]), name.endswith("src")
        ranges, names = [], []
        for constant in constants:
            if constant.startswith("$"):
                names.append(constant[1:])
                continue
            try:
                net = ip_network(constant, strict=False)
            except ValueError:
                raise Unreadable(self.text) from None
            ranges.append((int(net.network_address), int(net.broadcast_address)))

        def test(packet: Packet, sets: Sets) -> bool:
            if packet.version != version:
                return False
            value = packet.source if source else packet.target
            found = any(low <= value <= high for low, high in ranges)
            return (found or any(sets.contains(name, version, value) for name in names)) == equal

        return test

    def _number(self, name: str) -> Callable[[Packet], int | None]:
        protocol, _, end = name.partition(".")
        if protocol in ("tcp", "udp", "sctp") and end in ("src", "dst"):
            if end == "src":
                return lambda packet: packet.source_port if packet.protocol == protocol else None
            return lambda packet: packet.port if packet.protocol == protocol else None
        if protocol in ("icmp4", "icmp6") and end in ("type", "code"):
            version = int(protocol[4])
            echo = _ECHO[version] if end == "type" else (0, 0)
            return lambda packet: echo[packet.reply] if (packet.protocol, packet.version) == ("icmp", version) else None
        if name == "flags.loopback":
            return lambda packet: 0  # who talks to itself is not asked about
        if name == "ip.proto":
            numbers = {"tcp": 6, "udp": 17, "sctp": 132}
            return lambda packet: numbers.get(packet.protocol, 1 if packet.version == 4 else 58)
        raise Unreadable(self.text)

    def _predicate(self, name: str) -> Test:
        if name in ("ip", "arp", "tcp", "udp", "sctp", "icmp"):
            return lambda packet, sets: name in ("ip", packet.protocol)
        if name in ("nd", "nd_ns", "nd_na", "nd_rs", "nd_ra"):
            return lambda packet, sets: False
        if name in ("ip4", "ip6"):
            return lambda packet, sets: packet.version == int(name[2])
        if name in ("icmp4", "icmp6"):
            return lambda packet, sets: packet.protocol == "icmp" and packet.version == int(name[4])
        raise Unreadable(self.text)


def _of_port(name: str, constants: list[str], equal: bool) -> Test:
    names = {constant.strip('"') for constant in constants if constant[0] == '"'}
    groups = [constant[1:] for constant in constants if constant[0] == "@"]

    def test(packet: Packet, sets: Sets) -> bool:
        own = packet.inport if name == "inport" else packet.outport
        return (own in names or any(own in sets.ports(group) for group in groups)) == equal

    return test
