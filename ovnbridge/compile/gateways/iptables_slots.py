"""Decides which rule may use an address or a port of an IptablesEIP.

An address has one floating IP, and a port has one DNAT rule or several of type `share`. SNAT takes nothing. A rule that
is in force keeps its slot, and otherwise the older rule wins. As in Kube-OVN, DNAT rules can share an address with a
floating IP, which then gets their traffic.

The index lists a rule under its EIP's name for what the spec asks, and under gateway and address for what is in force.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.compile.addresses.slots import port_slot, refusal
from ovnbridge.compile.nat.balancers import is_router_endpoint
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import IndexName
from ovnbridge.model import address
from ovnbridge.model.crd.nat_gateway import IptablesDnatRule, IptablesFIPRule, IptablesSnatRule, VpcNatGateway
from ovnbridge.model.nat_gateway import DNAT, FIP, SNAT, Rule, Translation, internals, port_number, translations
from ovnbridge.model.service import Backend

_INDEX: Final[IndexName[User]] = IndexName("iptables-slots")
KINDS: Final = {"IptablesDnatRule": DNAT, "IptablesFIPRule": FIP, "IptablesSnatRule": SNAT}


class User(NamedTuple):
    """A rule. Users sort by age."""

    created: str
    kind: str
    name: str
    shares: bool

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


def _user(rule: Rule) -> User:
    shares = isinstance(rule, IptablesDnatRule) and rule.spec.type == "share"
    return User(rule.metadata.creation_timestamp, type(rule).__name__, rule.metadata.name, shares)


def users(reader: Reader, eip: str, gateway: str, hosts: tuple[str, ...]) -> list[str]:
    """Return the rules that name an EIP or still have one of its addresses."""
    names: set[str] = set()
    for use in KINDS.values():
        for key in _keys(eip, gateway, hosts, use):
            names.update(map(str, reader.by(_INDEX, key)))
    return sorted(names)


@memoised
def is_used(reader: Reader, gateway: str, hosts: tuple[str, ...], use: str) -> bool:
    """Return whether a rule of one kind is in force for one of these addresses."""
    return any(reader.any(_INDEX, f"used {gateway} {host} {use}") for host in hosts)


def _keys(eip: str, gateway: str, hosts: tuple[str, ...], use: str) -> Iterator[str]:
    yield f"named {eip} {use}"
    yield from (f"used {gateway} {host} {use}" for host in hosts)


def conflict(reader: Reader, rule: Rule, gateway: str, wanted: Translation) -> str:
    """Return why a rule may not have a translation, or ""."""
    if wanted.kind == SNAT:
        return ""
    this_user = _user(rule)
    slot = port_slot(wanted.protocol, wanted.external_port) if wanted.kind == DNAT else FIP
    holders = reader.by(_INDEX, f"used {gateway} {wanted.external} {slot}")
    if this_user in holders:  # An edit of `type` must not take the port from the rules that share it.
        rivals = [user for user in holders if user < this_user or user.shares]
    else:
        asking = reader.by(_INDEX, f"asked {rule.spec.eip} {address.family(wanted.external)} {slot}")
        rivals = [*holders, *(user for user in asking if user < this_user)]
    reason = refusal(this_user, slot, f"IptablesEIP {rule.spec.eip}", rivals)
    if reason is None:
        return ""
    return reason if slot == FIP else f"{reason}, or give both rules type share"


def precedences(reader: Reader, rule: Rule) -> Iterator[str]:
    """Yield a remark for each other rule that takes traffic from a rule in force."""
    gateway = rule.status.nat_gw_dp
    for translation in translations(rule):
        if translation.kind == DNAT:
            for user in reader.by(_INDEX, f"used {gateway} {translation.external} {FIP}"):
                yield f"{user} takes all traffic of {translation.external}, so this rule has no effect: use another EIP"
            yield from _replies_through_ovn(reader, gateway, translation)
            continue
        # A floating IP precedes younger ones of its internal address, and SNAT rules for only that address.
        users = reader.by(_INDEX, f"source {gateway} {address.network(translation.internal)}")
        first = min(users, default=None)
        if first is not None and (translation.kind == SNAT or first < _user(rule)):
            yield f"connections from {translation.internal} leave with the EIP of {first}"


def _replies_through_ovn(reader: Reader, name: str, forward: Translation) -> Iterator[str]:
    gateway = reader.get(VpcNatGateway, name)
    server = Backend(forward.internal, forward.internal_port)
    if gateway is not None and is_router_endpoint(reader, gateway.spec.vpc, forward.protocol, server):
        yield f"an OvnDnatRule or a RouterLBRule takes the replies from {server}: forward to another port"


def _slots(rule: Rule) -> Iterator[tuple[str, User]]:
    """Yield a rule's index keys: `used` and `source` from its status, `named` and `asked` from its spec."""
    if rule.metadata.deleting:
        return
    user = _user(rule)
    eip = rule.spec.eip
    yield f"named {eip} {KINDS[user.kind]}", user
    for translation in translations(rule):
        prefix = f"used {rule.status.nat_gw_dp} {translation.external}"
        yield f"{prefix} {translation.kind}", user
        if translation.kind == FIP:
            yield f"source {rule.status.nat_gw_dp} {address.network(translation.internal)}", user
        if translation.kind == DNAT:
            yield f"{prefix} {port_slot(translation.protocol, translation.external_port)}", user
    if isinstance(rule, IptablesSnatRule):
        return
    if isinstance(rule, IptablesFIPRule):
        slot = FIP
    else:
        number = port_number(rule.spec.external_port)
        if not number or not port_number(rule.spec.internal_port):
            return
        slot = port_slot(rule.spec.protocol, number)
    for version in internals(rule.spec.internal_ip, ranges=False):
        yield f"asked {eip} {version} {slot}", user


INDEXES: Final = tuple(_INDEX.catalogue(kind, _slots) for kind in KINDS)
