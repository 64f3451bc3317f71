"""Decides which object translates an internal address on one external network.

OVN uses only one of two NAT rows with the same internal address, and which one can change at any restart. So the
controller writes one: a floating IP comes before SNAT, and then the older object wins. The contenders are OvnFips,
OvnSnatRules, and pods with the annotation `eip` or `snat`.

An index cannot resolve the name of an IP object or subnet. It therefore lists a rule under the names and addresses in
its spec, and under the addresses in its status, which a winner always has. An address is listed with its VPC where the
object names one, because many VPCs use the same addresses.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.compile.addresses.slots import FLOATING
from ovnbridge.compile.lease import eip_addresses
from ovnbridge.compile.nat import contention, uplinks
from ovnbridge.compile.nat.contention import User, user_of
from ovnbridge.compile.nat.targets import RuleSpec, Target, target
from ovnbridge.compile.options import options
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import IndexName
from ovnbridge.model import address
from ovnbridge.model.crd.ovn_nat import OvnFip, OvnFipSpec, OvnSnatRule, OvnSnatRuleSpec
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import annotation

_CONTENDERS: Final[IndexName[User]] = IndexName("nat-by-source")
_UNKNOWN_VPC: Final = ""
_POD_ADDRESSES: Final = annotation("ip_address")


class Source(NamedTuple):
    """An internal address or CIDR of a VPC, on the way to one external subnet."""

    vpc: str
    external_subnet: str
    internal: str


class Rank(NamedTuple):
    """A contender's place. The lowest wins."""

    is_snat: bool
    user: User


def source_of(vpc: str, external_subnet: str, internal: str) -> Source:
    """Return a source in the form in which all spellings of an address are equal."""
    return Source(vpc, external_subnet, _canonical(internal))


def _canonical(internal: str) -> str:
    if address.family(internal) is None:
        return ""
    if "/" not in internal:
        internal += "/32" if "." in internal else "/128"
    return address.normalise(internal)


def _handle(vpc: str, internal: str) -> str:
    return f"address {vpc} {_canonical(internal)}"


def names_in(spec: RuleSpec) -> tuple[str, ...]:
    """Return the names by which a spec refers to its internal addresses."""
    subnet = spec.vpc_subnet if isinstance(spec, OvnSnatRuleSpec) else ""
    return tuple(f"name {name}" for name in (spec.ip_name, subnet) if name)


def conflict(reader: Reader, rank: Rank, source: Source, names: tuple[str, ...]) -> str | None:
    """Return a message that names the object which translates a source in place of the one with `rank`."""
    contenders: set[User] = set()
    for handle in (_handle(source.vpc, source.internal), _handle(_UNKNOWN_VPC, source.internal), *names):
        contenders.update(reader.by(_CONTENDERS, handle))
    ranks = []
    for user in contenders:
        if (user.kind, user.key) != (rank.user.kind, rank.user.key):
            claims = reader.query(_claimed_sources, user)
            ranks += [Rank(is_snat, user) for claimed, is_snat in claims if claimed == source]
    winner = min(ranks, default=rank)
    if winner >= rank:
        return None
    internal = source.internal.removesuffix("/32").removesuffix("/128")
    advice = "this applies when that one is deleted" if rank.is_snat else "delete one of the two"
    if rank.is_snat and not winner.is_snat:
        return f"{winner.user} translates {internal}, because a floating IP comes before SNAT: {advice}"
    return f"the older {winner.user} translates the same source {internal}: {advice}"


@memoised
def _claimed_sources(reader: Reader, user: User) -> frozenset[tuple[Source, bool]]:
    """Return the sources that an object translates unless it loses them, and whether by SNAT."""
    owner = reader.get(user.kind, user.key)
    if owner is None:
        return frozenset()
    if isinstance(owner, Pod):
        return frozenset(_claims_of_pod(reader, owner))
    claims = set(_claims_of_spec(reader, user, owner.spec))
    applied = contention.applied_spec(owner)
    if applied is not None:
        claims.update(_claims_of_spec(reader, user, applied))
    return frozenset(claims)


def _claims_of_spec(reader: Reader, user: User, spec: RuleSpec) -> Iterator[tuple[Source, bool]]:
    inside = target(reader, spec)
    eip = reader.query(eip_addresses, spec.ovn_eip)
    if not isinstance(inside, Target) or eip is None:
        return
    if contention.conflict(reader, user, inside.vpc, contention.slots_of(spec), eip=spec.ovn_eip):
        return
    link = reader.query(uplinks.uplink, inside.vpc, eip.subnet)
    external_subnet = link.subnet if link is not None else eip.subnet
    for external, internal in ((eip.v4, inside.v4), (eip.v6, inside.v6)):
        if external and internal:
            yield source_of(inside.vpc, external_subnet, internal), not isinstance(spec, OvnFipSpec)


def _claims_of_pod(reader: Reader, pod: Pod) -> Iterator[tuple[Source, bool]]:
    opts = options(reader)
    for internal in _pod_hosts(pod):
        for suffix in ("eip", "snat"):
            hosts = contention.pod_addresses(pod, annotation(suffix))
            host = next((host for host in hosts if address.family(host) == address.family(internal)), "")
            slots = (FLOATING,) if suffix == "eip" else ()
            if not host or not contention.may_use(reader, pod.metadata.key, host):
                continue
            if not contention.conflict(reader, user_of(pod), opts.cluster_router, slots, host=host):
                yield source_of(opts.cluster_router, opts.external_gateway_switch, internal), suffix == "snat"


def _pod_hosts(pod: Pod) -> list[str]:
    return [host for host in pod.metadata.annotation(_POD_ADDRESSES).split(",", 2) if address.host_family(host)]


def _handles_of_rule(rule: OvnFip | OvnSnatRule) -> set[tuple[str, User]]:
    if rule.metadata.deleting:
        return set()
    if isinstance(rule, OvnFip):
        in_spec = (rule.spec.v4_ip, rule.spec.v6_ip)
        in_status = (rule.status.v4_ip, rule.status.v6_ip)
    else:
        in_spec = (rule.spec.v4_ip_cidr, rule.spec.v6_ip_cidr)
        in_status = (rule.status.v4_ip_cidr, rule.status.v6_ip_cidr)
    handles = [*names_in(rule.spec)]
    handles += [_handle(rule.spec.vpc, text) for text in in_spec if address.family(text)]
    handles += [_handle(rule.status.vpc, text) for text in in_status if address.family(text)]
    return {(handle, user_of(rule)) for handle in handles}


def _handles_of_pod(pod: Pod) -> list[tuple[str, User]]:
    if not contention.requests_nat(pod):
        return []
    return [(_handle(_UNKNOWN_VPC, host), user_of(pod)) for host in _pod_hosts(pod)]


INDEXES: Final = (
    _CONTENDERS.catalogue("OvnFip", _handles_of_rule),
    _CONTENDERS.catalogue("OvnSnatRule", _handles_of_rule),
    _CONTENDERS.catalogue("Pod", _handles_of_pod),
)
