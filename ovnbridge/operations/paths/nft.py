"""Passes the first packet of a connection through the nftables rules that an agent's units yield.

A rule that chooses at random gives both outcomes, so a Service yields one packet for each of its endpoints. Sets that
packets fill count as empty, and no limit is reached. The rules of other programs are unknown.
"""

from __future__ import annotations

import operator
from collections.abc import Container, Iterator, Sequence
from fnmatch import fnmatchcase
from functools import reduce
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from ovnbridge.engine.desired import DesiredStore
from ovnbridge.model import address, stops
from ovnbridge.model.kernel import NFT_CHAIN, NFT_MAP, NFT_SET
from ovnbridge.model.service import Backend
from ovnbridge.operations.paths.nft_rules import Step, steps_of
from ovnbridge.operations.paths.path import Flow
from ovnbridge.operations.paths.topology import parse_backends

_TCP_FLAGS: Final = {"fin": 1, "syn": 2, "rst": 4, "ack": 16}
_ORDERS: Final = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
_SETTABLE: Final = {"meta mark": "mark", "ct mark": "connection_mark", "ct original zone": "zone"}
_NEXT_RULE: Final = ""
_TRANSLATED: Final = "translated"
"""Like `accept`, and the other chains of the type nat at this hook are skipped too."""


class Packet(msgspec.Struct, frozen=True, kw_only=True):
    """A packet in a node's kernel. `own_address` is what `masquerade` would choose."""

    flow: Flow
    original: Flow
    from_link: str = ""
    to_link: str = ""
    own_address: str = ""
    mark: int = 0
    connection_mark: int = 0
    zone: int = 0
    has_dnat: bool = False
    verdict: str = _NEXT_RULE
    chain: str = ""
    comment: str = ""
    """`chain` and `comment` are those of the last rule with a verdict."""

    @property
    def is_stopped(self) -> bool:
        """Whether a rule has dropped or rejected the packet."""
        return self.verdict in ("drop", "reject")

    @property
    def reason(self) -> stops.Reason | None:
        """Why a rule has stopped the packet, if that rule says so."""
        return stops.BY_MARK.get(self.mark) if self.is_stopped else None


class Ruleset:
    """The table of one node, which has the addresses `local`."""

    def __init__(self, desired: DesiredStore, local: Container[str]) -> None:
        self._desired = desired
        self._local = local
        self._rules: dict[str, list[str]] = {}
        self._base_chains: dict[str, list[tuple[int, str, str]]] = {}
        for table, key in desired.row_keys():
            if table == NFT_CHAIN and (row := desired.row(table, key)) is not None:
                self._rules[str(key)] = str(row.columns["rules"]).splitlines()
                if row.columns["hook"]:
                    kind, hook, priority = str(row.columns["hook"]).split()
                    self._base_chains.setdefault(hook, []).append((int(priority), kind, str(key)))

    def through(self, hook: str, packet: Packet, last_priority: int = 1000) -> Iterator[Packet]:
        """Yield what a hook's base chains can make of a packet. Raises Unreadable."""
        chains = [chain for chain in sorted(self._base_chains.get(hook, ())) if chain[0] <= last_priority]
        return self._through_chains(chains, packet)

    def _through_chains(self, chains: Sequence[tuple[int, str, str]], packet: Packet) -> Iterator[Packet]:
        if not chains or packet.is_stopped:
            yield packet
            return
        (_, _, name), *later = chains
        for result in self._chain(name, replace(packet, verdict=_NEXT_RULE)):
            remaining = [chain for chain in later if chain[1] != "nat" or result.verdict != _TRANSLATED]
            yield from self._through_chains(remaining, result)

    def _chain(self, name: str, packet: Packet) -> Iterator[Packet]:
        undecided = [packet]
        for rule in self._rules.get(name, ()):
            results: list[Packet] = []
            for candidate in undecided:
                results += self._rule(name, steps_of(rule), candidate)
            undecided = list(dict.fromkeys(result for result in results if not result.verdict))
            for result in results:
                if result.verdict:
                    yield replace(result, verdict=_NEXT_RULE) if result.verdict == "return" else result
        yield from undecided

    def _rule(self, chain: str, steps: Sequence[Step], packet: Packet) -> Iterator[Packet]:
        for step in steps:
            if step.kind == "random":
                yield packet
            elif step.kind == "limit" or (step.kind == "match" and not self._matches(step, packet)):
                break
            elif step.kind in ("set", "vmap", "verdict", "nat", "masquerade"):
                value = self._value(step, packet)
                if value is None:
                    break
                if step.kind == "set":
                    packet = _with_field(packet, step.target, _number(value))
                    continue
                comment = steps[-1].operand if steps[-1].kind == "comment" else ""
                yield from self._finish(step, value, replace(packet, chain=chain, comment=comment))
                return
        yield packet

    def _finish(self, step: Step, value: str, packet: Packet) -> Iterator[Packet]:
        verb, _, chain = value.partition(" ")
        if step.target.startswith("dnat"):
            (backend,) = [Backend(value, packet.flow.port)] if address.host_family(value) else parse_backends(value)
            yield replace(packet, flow=packet.flow.to(backend), has_dnat=True, verdict=_TRANSLATED)
        elif step.kind in ("nat", "masquerade"):
            yield replace(packet, flow=replace(packet.flow, source=value), verdict=_TRANSLATED)
        elif chain:
            for result in self._chain(chain, packet):
                yield replace(result, verdict="return") if verb == "goto" and not result.verdict else result
        else:
            yield replace(packet, verdict=verb)

    # -- Expressions

    def _value(self, step: Step, packet: Packet) -> str | None:
        """Return the argument of a statement, or None if the statement does not apply to the packet."""
        if step.kind == "masquerade":
            return packet.own_address or packet.flow.source
        if step.kind == "nat" and step.target.endswith("6") != (packet.flow.version == 6):
            return None
        if not step.fields:
            return step.operand
        values = self._fields(step, packet)
        if values is None:
            return None
        if not step.map:
            return str(values[0])
        entries = self._desired.members(NFT_MAP, step.map).get("elements")
        if entries is None:
            return None
        return next((entries.first(key) for key in entries if _is_element(values, str(key))), None)

    def _matches(self, step: Step, packet: Packet) -> bool:
        values = self._fields(step, packet)
        if values is None:
            return False
        if step.operator in _ORDERS:
            return bool(_ORDERS[step.operator](values[0], _number(step.operand)))
        if step.operand.startswith("@"):
            elements = map(str, self._desired.members(NFT_SET, step.operand[1:]).get("elements", ()))
        else:
            elements = map(str.strip, step.operand.strip('{}"').split(","))
        return any(_is_element(values, element) for element in elements) != (step.operator == "!=")

    def _fields(self, step: Step, packet: Packet) -> list[Any] | None:
        """Return the values of a step's fields, or None if the packet lacks one of them."""
        values = []
        for field in step.fields.split(" . "):
            masked, _, bits = (field, "", "") if field.endswith(")") else field.partition(" | ")
            name, _, mask = masked.partition(" & ")
            value = self._field(name, packet)
            if value is None:
                return None
            if mask:
                value &= _number(mask)
            if bits:
                value |= _number(bits)
            values.append(value)
        return values

    def _field(self, name: str, packet: Packet) -> Any:
        flow = packet.original if name.startswith("ct original") else packet.flow
        is_ipv6 = flow.version == 6
        protocol = "icmpv6" if is_ipv6 and flow.protocol == "icmp" else flow.protocol
        match name.removeprefix("ct original ").split():
            case ["ip" | "ip6" as header, "saddr" | "daddr" as end]:
                host = flow.source if end == "saddr" else flow.target
                return ip_address(host) if (header == "ip6") == is_ipv6 else None
            case [header, "sport" | "dport" as end]:
                port = flow.source_port if end == "sport" else flow.port
                return port if header in ("th", protocol) else None
            case ["fib", end, "type"]:
                return self._address_type(flow.source if end == "saddr" else flow.target)
        return {
            f"{protocol} flags": _TCP_FLAGS["syn"],
            f"{protocol} type": "echo-request",
            "ip6 hoplimit" if is_ipv6 else "ip ttl": flow.ttl - bool(packet.from_link and packet.to_link),
            "iifname": packet.from_link,
            "oifname": packet.to_link,
            "meta mark": packet.mark,
            "meta l4proto": protocol,
            "meta nfproto": f"ipv{flow.version}",
            "ct mark": packet.connection_mark,
            "ct zone": packet.zone,
            "ct state": "new",
            "ct status": "dnat" if packet.has_dnat else "",
            "ct direction": "original",
        }.get(name)

    def _address_type(self, host: str) -> str:
        if host in self._local or ip_address(host).is_loopback:
            return "local"
        return "multicast" if ip_address(host).is_multicast else "unicast"


def _with_field(packet: Packet, field: str, value: int) -> Packet:
    if field in ("ip ttl", "ip6 hoplimit"):
        return replace(packet, flow=replace(packet.flow, ttl=value))
    return replace(packet, **{_SETTABLE[field]: value})


def _number(text: str) -> int:
    """Return the value of `0x4000`, `80` or `(syn | ack)`."""
    return reduce(operator.or_, (_TCP_FLAGS.get(word) or int(word, 0) for word in text.strip("()").split(" | ")))


def _is_element(values: Sequence[Any], element: str) -> bool:
    return all(map(_is_covered, values, element.split(" . ")))


def _is_covered(value: Any, text: str) -> bool:
    if isinstance(value, IPv4Address | IPv6Address):
        return address.family(text) is not None and value in address.network(text)
    if isinstance(value, int):
        first, _, last = text.partition("-")
        return _number(first) <= value <= _number(last or first)
    return fnmatchcase(value, text)
