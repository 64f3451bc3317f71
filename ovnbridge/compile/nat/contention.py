"""Decides who may use an external address: the older object wins.

The users are OvnFips, OvnSnatRules, OvnDnatRules, RouterLBRules, and pods with the annotation `eip` or `snat`. They
compete for these slots of an address:

- the address itself, which only one VPC can use;
- the floating IP, which leads to one internal address;
- each protocol and port.

A floating IP, SNAT and forwarded ports of one VPC can share an address, as in Kube-OVN. The indexes have the age of
each user, so the cost of a decision does not depend on the number of other addresses.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple, TypeAlias

import msgspec

from ovnbridge.compile.addresses.slots import FLOATING, port_slot, refusal
from ovnbridge.compile.lease import eip_addresses, eip_lease
from ovnbridge.compile.nat.targets import RuleSpec, Target, target
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.workloads.holder import alive
from ovnbridge.compile.workloads.tenancy import granted
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue, Index, IndexName
from ovnbridge.former import former_length, former_names
from ovnbridge.model import address
from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.crd.loadbalancer import RouterLBRule, RouterLBRuleSpec
from ovnbridge.model.crd.ovn_nat import OvnDnatRule, OvnDnatRuleSpec, OvnEip, OvnFip, OvnFipSpec, OvnSnatRule
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import annotation

Rule: TypeAlias = OvnFip | OvnSnatRule | OvnDnatRule
APPLIED: Final = "ovnbridge.io/applied-spec"
"""Annotation of a rule: the spec that is in force, in JSON. The rule falls back to it after an invalid edit."""

ANY: Final = "any"
SHARED: Final = "shared"
"""The slot of every user that is no floating IP. It has no winner."""
_SLOTS: Final[IndexName[User]] = IndexName("eip-slots")
_EIPS: Final = "eip-by-address"
_EIP = annotation("eip")
_SNAT = annotation("snat")
_SUBNET = annotation("logical_switch")


@former_length(3)
class User(NamedTuple):
    """An object that uses an external address. Users sort by age."""

    created: str
    kind: str
    key: str
    shares: bool = False

    def __str__(self) -> str:
        return f"{self.kind} {self.key}"


def user_of(obj: Rule | RouterLBRule | Pod) -> User:
    """Return an object as a user. An object under admission has no creation time yet, and is the youngest."""
    return User(obj.metadata.creation_timestamp or "~", type(obj).__name__, obj.metadata.key)


def slots_of(spec: RuleSpec) -> tuple[str, ...]:
    """Return the slots that a rule needs exclusively."""
    if isinstance(spec, OvnDnatRuleSpec):
        return (port_slot(spec.protocol, spec.external_port),)
    return (FLOATING,) if isinstance(spec, OvnFipSpec) else ()


def applied_spec(rule: Rule) -> RuleSpec | None:
    """Return the spec of a rule's translation in force, if the rule's spec differs from it."""
    text = rule.metadata.annotation(APPLIED)
    if not text or not (rule.status.v4_eip or rule.status.v6_eip):  # a copied manifest has the annotation alone
        return None
    try:
        spec = msgspec.json.decode(text, type=type(rule.spec))
    except INVALID_JSON:
        return None
    return spec if spec != rule.spec else None


def applied_balancer_spec(rule: RouterLBRule) -> RouterLBRuleSpec | None:
    """Return the spec that a RouterLBRule's Service implements, or None if the rule has no such record."""
    text = rule.metadata.annotation(APPLIED)
    if not text or not rule.status.service:  # a copied manifest has the annotation alone
        return None
    try:
        return msgspec.json.decode(text, type=RouterLBRuleSpec)
    except INVALID_JSON:
        return None


def pod_addresses(pod: Pod, name: str) -> tuple[str, ...]:
    """Return the valid addresses in a pod's annotation `eip` or `snat`."""
    text = pod.metadata.annotation(name)
    if not text:
        return ()
    entries = map(str.strip, text.split(",", 2)[:2])
    return tuple(address.shortest(entry) for entry in entries if address.host_family(entry))


def users(reader: Reader, eip: str, slot: str = ANY) -> list[User]:
    """Return the rules that request a slot of an OvnEip, oldest first."""
    return reader.by(_SLOTS, f"{eip} {slot}")


@memoised
def in_use(reader: Reader, eip: str, slot: str) -> bool:
    """Return whether a rule, or a pod that may use the address, requests a slot of an OvnEip."""
    return reader.any(_SLOTS, f"{eip} {slot}") or reader.query(_slot_winner, eip, "", slot) is not None


def eip_with(reader: Reader, host: str) -> str:
    """Return the OvnEip of the default external subnet that has an address, or ""."""
    return next(iter(reader.by(_EIPS, f"{options(reader).external_gateway_switch} {host}")), "")


def conflict(reader: Reader, me: User, vpc: str, slots: Iterable[str], *, eip: str = "", host: str = "") -> str:
    """Return why `me` may not use these slots in `vpc`, or "". Rules pass `eip`, and pods pass `host`."""
    eip = eip or eip_with(reader, host)
    address_name = host
    if eip:
        address_name = f"OvnEip {eip}"
        host = ""  # Pods and rules then share the memoised results.
    first, owner = reader.query(_owning_vpc, eip, host)
    # The oldest user decides the VPC. It counts for its previous VPC until its edit is applied.
    if owner not in ("", vpc) and first != me:
        who = f"{first} uses it" if first is not None else "it is the address of the router"
        return f"{address_name} belongs to Vpc {owner}, where {who}: use another address"
    for slot in slots:
        winner = reader.query(_slot_winner, eip, host, slot)
        if winner is None or winner >= me:
            continue
        if reason := refusal(me, slot, address_name, [winner]):
            return f"the older {reason}"
    return ""


def vpc_of_eip(reader: Reader, eip: str) -> str:
    """Return the VPC that uses an OvnEip, or ""."""
    _, vpc = reader.query(_owning_vpc, eip, "")
    return vpc


def _hosts(reader: Reader, eip: str) -> tuple[str, ...]:
    """Return the addresses by which pods can name an OvnEip."""
    lease = reader.query(eip_addresses, eip)
    if lease is None or lease.subnet != options(reader).external_gateway_switch:
        return ()
    return tuple(filter(None, (lease.v4, lease.v6)))


def _contenders(reader: Reader, eip: str, host: str, slot: str) -> Iterator[User]:
    """Return the users that request a slot of an OvnEip, or else of a plain address, oldest first."""
    host_by_user: dict[User, str] = {}
    hosts: tuple[str, ...] = (host,)
    if eip:
        host_by_user = dict.fromkeys(users(reader, eip, slot), "")
        hosts = _hosts(reader, eip)
    for named_host in hosts:
        host_by_user |= dict.fromkeys(reader.by(_SLOTS, f"{named_host} {slot}"), named_host)
    for user in sorted(host_by_user):
        if user.kind != "Pod" or may_use(reader, user.key, host_by_user[user]):
            yield user


def may_use(reader: Reader, key: str, host: str) -> bool:
    """Return whether a pod's annotation can take effect. Otherwise it must not block another user."""
    pod = reader.get(Pod, key)
    opts = options(reader)
    if pod is None or not opts.enable_eip_snat or not reader.query(granted, pod.metadata.namespace).may_take(host):
        return False
    subnet = reader.query(described, pod.metadata.annotation(_SUBNET))
    return subnet is None or subnet.spec.vpc in ("", opts.cluster_router)


@memoised
def _slot_winner(reader: Reader, eip: str, host: str, slot: str) -> User | None:
    """Return the oldest user of a slot. It wins if the slot is exclusive."""
    return next(_contenders(reader, eip, host, slot), None)


@memoised
def _owning_vpc(reader: Reader, eip: str, host: str) -> tuple[User | None, str]:
    """Return the oldest user whose VPC is known, or None for a router's address, and the VPC."""
    lease = reader.query(eip_addresses, eip) if eip else None
    router = eip.removesuffix(f"-{lease.subnet}") if lease is not None else eip
    if router != eip and reader.get(Vpc, router) is not None:
        return None, router
    for user in _contenders(reader, eip, host, ANY):
        if vpc := _vpc_of(reader, user, eip):
            return user, vpc
    return None, ""


def _vpc_of(reader: Reader, user: User, eip: str) -> str:
    """Return the VPC in which a user has an OvnEip. The spec that is in force comes before an edited one."""
    if user.kind == "Pod":
        return options(reader).cluster_router
    rule = reader.get(user.kind, user.key)
    if rule is None:
        return ""
    if isinstance(rule, RouterLBRule):
        applied = applied_balancer_spec(rule)
        return applied.vpc if applied is not None and applied.ovn_eip == eip else rule.spec.vpc
    previous = applied_spec(rule)
    spec = previous if previous is not None and previous.ovn_eip == eip else rule.spec
    internal = target(reader, spec)
    # A rule keeps its address while its pod is being recreated.
    return internal.vpc if isinstance(internal, Target) else str(rule.status.vpc)


def _slot_entries(user: User, name: str, slots: Iterable[str], kind: str) -> Iterator[tuple[str, User]]:
    kinds = (kind,) if kind == FLOATING else (kind, SHARED)
    return ((f"{name} {slot}", user) for slot in dict.fromkeys((ANY, *kinds, *slots)))


def _slots_of_rule(rule: Rule) -> Iterable[tuple[str, User]]:
    kind = {OvnFip: FLOATING, OvnSnatRule: "snat", OvnDnatRule: "dnat"}[type(rule)]
    if rule.metadata.deleting:
        return ()
    entries: set[tuple[str, User]] = set()
    for spec in (rule.spec, applied_spec(rule)):
        if spec is not None:
            entries.update(_slot_entries(user_of(rule), spec.ovn_eip, slots_of(spec), kind))
    return entries


def _slots_of_balancer(rule: RouterLBRule) -> Iterable[tuple[str, User]]:
    if rule.metadata.deleting:
        return ()
    entries: set[tuple[str, User]] = set()
    for spec in (rule.spec, applied_balancer_spec(rule)):
        if spec is not None:
            slots = (port_slot(port.protocol, port.port) for port in spec.ports)
            entries.update(_slot_entries(user_of(rule), spec.ovn_eip, slots, "lb"))
    return entries


def requests_nat(pod: Pod) -> bool:
    """Return whether a pod with a network has the annotation `eip` or `snat`."""
    given = pod.metadata.annotations or ()
    return (_EIP in given or _SNAT in given) and not pod.spec.host_network and alive(pod)


def _slots_of_pod(pod: Pod) -> Iterable[tuple[str, User]]:
    if not requests_nat(pod):
        return ()
    entries: set[tuple[str, User]] = set()
    for name, kind in ((_EIP, FLOATING), (_SNAT, "snat")):
        for host in pod_addresses(pod, name):
            entries.update(_slot_entries(user_of(pod), host, (), kind))
    return entries


def _by_address(eip: OvnEip) -> tuple[str, ...]:
    lease = eip_lease(eip)
    if lease is None:
        return ()
    return tuple(f"{lease.subnet} {host}" for host in (lease.v4, lease.v6) if host)


@memoised
def host_shared(reader: Reader, host: str) -> bool:
    """Return whether an address in a pod's annotation has a user besides its floating IP."""
    eip = eip_with(reader, host)
    return reader.query(in_use, eip, SHARED) if eip else reader.query(_slot_winner, "", host, SHARED) is not None


INDEXES: Final[tuple[Index | Catalogue, ...]] = (
    *(_SLOTS.catalogue(kind.__name__, _slots_of_rule) for kind in (OvnFip, OvnSnatRule, OvnDnatRule)),
    _SLOTS.catalogue("RouterLBRule", _slots_of_balancer),
    _SLOTS.catalogue("Pod", _slots_of_pod),
    Index(_EIPS, "OvnEip", _by_address),
)


former_names(
    __name__,
    FLOATING="ovnbridge.compile.addresses.slots:FLOATING",
    port_slot="ovnbridge.compile.addresses.slots:port_slot",
)
