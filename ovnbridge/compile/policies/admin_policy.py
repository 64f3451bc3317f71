"""Compiles AdminNetworkPolicy, BaselineAdminNetworkPolicy and ClusterNetworkPolicy (network-policy-api) into ACLs.

Admin-tier policies are evaluated before NetworkPolicies, unless their action is Pass. Baseline policies apply where no
NetworkPolicy selects the pod. A policy that cannot be enforced as written is not enforced at all, and its condition
gives the reason.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Final

import msgspec

from ovnbridge.compile.nodes.node import node_names, node_view
from ovnbridge.compile.options import options
from ovnbridge.compile.policies import arrivals, shared_services
from ovnbridge.compile.policies.admin_rules import (
    ACTIONS,
    Policy,
    baseline,
    fault_of,
    numbered_ports,
    numbered_rules,
    peer_selections,
    port_names,
    priority,
    selected_pods,
    target_selections,
    unknown_peer,
)
from ovnbridge.compile.policies.matches import EGRESS, INGRESS, Way, direction_name, port_matches, remote_match
from ovnbridge.compile.policies.network_policy import LOG_ACTIONS, log_meter, log_rate, log_rate_events
from ovnbridge.compile.policies.sets import (
    PEERS,
    TARGETS,
    Place,
    other_side,
    peer_sets,
    places,
    port_numbers,
    set_of,
    sets_of_failed_policy,
    sets_on_side,
)
from ovnbridge.compile.policies.tiers import ADMIN, LAST, has_tiers, last_priorities, last_priority, tier
from ovnbridge.compile.rows import acl, meter, port_group
from ovnbridge.compile.selector import NOTHING, Terms, catalogues, satisfied, terms
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Event, Fault, Item, Object, Row, Status, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Catalogue, Index
from ovnbridge.model import address
from ovnbridge.model.cluster_policy import (
    AdminNetworkPolicy,
    BaselineAdminNetworkPolicy,
    ClusterNetworkPolicy,
    Peer,
    PolicyStatus,
    Rule,
)
from ovnbridge.model.crd.core import MetaCondition
from ovnbridge.model.crd.dns import DNSNameResolver
from ovnbridge.model.kube import Node
from ovnbridge.model.names import acl_name
from ovnbridge.model.ovn import Ref
from ovnbridge.model.resource import (
    ADMIN_NETWORK_POLICY,
    BASELINE_ADMIN_NETWORK_POLICY,
    CLUSTER_NETWORK_POLICY,
    DNS_NAME_RESOLVER,
    Resource,
)

_LOG_WORDS: Final = {
    **{name.lower(): action for name, action in ACTIONS.items()},
    **{action: action for action in ACTIONS.values()},
}
"""The ACL action for each word of `log_acl_actions`, which can name the actions of rules or those of OVN."""


def _unit(kind: type[Policy]) -> Unit:
    """Return the unit that compiles one kind of admin policy."""
    return Unit(f"policy-{kind.__name__}", kind.__name__, partial(_policy, kind), fallback=partial(_fallback, kind))


def _policy(kind: type[Policy], reader: Reader, name: str) -> Iterator[Item]:
    """Compile a policy's ACLs in each VPC, or report why it is invalid."""
    policy = reader.get(kind, name)
    if policy is None or not options(reader).enable_anp:
        return
    fault = fault_of(reader, policy)
    if fault is not None:
        yield warning(kind.__name__, name, "InvalidPolicy", fault)
    else:
        yield from _priority_ties(reader, kind.__name__, policy)
        yield from log_rate_events(kind.__name__, policy.metadata)
        yield from _log_items(kind.__name__, policy)
        for place in reader.query(places, ""):
            for way, number, rule in numbered_rules(policy):
                yield from _rule_items(reader, policy, place, way, number, rule)
    error = fault.message if fault is not None else unknown_peer(policy)
    condition = MetaCondition(
        type="Ready",
        status="False" if error else "True",
        reason="InvalidPolicy" if error else "Enforced",
        message=error or "all its rules are in OVN",
        observed_generation=policy.metadata.generation,
    )
    yield Status(kind.__name__, name, PolicyStatus(conditions=(condition,)))


def _fallback(kind: type[Policy], reader: Reader, name: str, last: tuple[Item, ...]) -> Iterator[Item]:
    """Keep the last ACLs and add none. A set that the policy no longer selects keeps its members."""
    policy = reader.get(kind, name)
    current = (
        sets_of_failed_policy(reader, "", target_selections(policy), peer_selections(policy))
        if policy is not None
        else []
    )
    yield from current
    for item in last:
        if isinstance(item, Row) and item.members and item not in current:
            yield msgspec.structs.replace(item, members=())
        else:
            yield item


def _priority_ties(reader: Reader, kind: str, policy: Policy) -> Iterator[Item]:
    """Warn about policies with equal priority. All are enforced, but their order is undefined."""
    others = [name for name in reader.by(f"{kind}-rank", _rank(policy)[0]) if name != policy.metadata.name]
    if others and not isinstance(policy, BaselineAdminNetworkPolicy):
        text = f"{', '.join(others)} has the same priority {policy.spec.priority}: their order is undefined"
        yield Event(kind, policy.metadata.name, "Warning", "SamePriority", text)


def _log_words(policy: Policy) -> list[str]:
    parts = policy.metadata.annotation(LOG_ACTIONS).split(",")
    return [part.strip().lower() for part in parts if part.strip()]


def _log_items(kind: str, policy: Policy) -> Iterator[Item]:
    """Yield the meter of a policy that logs, and a warning for an unknown action. The policy is enforced regardless."""
    words = _log_words(policy)
    if any(word in _LOG_WORDS for word in words):
        rate = log_rate(policy.metadata)
        yield from meter(log_meter(rate), rate)
    unknown_words = [word for word in words if word not in _LOG_WORDS]
    if unknown_words:
        message = f"annotation {LOG_ACTIONS} has the unknown action {unknown_words[0][:40]!r}: use allow, drop or pass"
        fault = Fault("metadata.annotations", message)
        yield warning(kind, policy.metadata.name, "InvalidLogAction", fault)


def _rank(policy: Policy) -> tuple[str]:
    return (f"{policy.spec.tier}/{policy.spec.priority}",)


def _rule_items(reader: Reader, policy: Policy, place: Place, way: Way, number: int, rule: Rule) -> Iterator[Item]:
    """Yield the ACLs and sets of one rule in one VPC."""
    subject = selected_pods(policy.spec.subject)
    assert subject is not None
    if NOTHING in (subject.objects, subject.namespaces):
        return
    peers = (rule.sources if way is INGRESS else rule.targets) or ()
    names = port_names(rule)
    numbers = list(numbered_ports(rule))
    group = set_of(subject, place.vpc)
    yield port_group(group, {"selects": subject.description})
    if Peer() in peers and ACTIONS[rule.action] != "allow-related":  # The API requires failing closed.
        deny_rule = msgspec.structs.replace(rule, action="Deny")
        yield _rule_acl(reader, policy, way, number, deny_rule, group, "ip")
        return
    items: list[Item] = []
    unidentified = _from_other_vpcs(reader, policy, place, way, rule)
    for match in _shared_service_matches(reader, policy, place, way, rule):
        items.append(_rule_acl(reader, policy, way, number, rule, group, match))
    if numbers or not names:
        ports = port_matches(numbers) or [""]
        for remote in _peer_matches(reader, policy, place, way, peers, items) + unidentified:
            for port in ports:
                port_match = _conjunction(remote, port)
                items.append(_rule_acl(reader, policy, way, number, rule, group, port_match))
    for name in names:
        field = f"{name.partition('/')[0].lower()}.dst"
        narrowed = selected_pods(policy.spec.subject, name)
        assert narrowed is not None
        for port_number in port_numbers(reader, narrowed):
            port = f"{field} == {port_number}"
            holders = group
            if way is INGRESS:
                holders = set_of(narrowed, place.vpc, port_number)
                items.append(port_group(holders, {"selects": narrowed.description}))
                remotes = _peer_matches(reader, policy, place, way, peers, items) + unidentified
            else:
                remotes = _peer_matches(reader, policy, place, way, peers, items, name, port_number)
            items += [
                _rule_acl(reader, policy, way, number, rule, holders, _conjunction(remote, port)) for remote in remotes
            ]
    yield from items


def _from_other_vpcs(reader: Reader, policy: Policy, place: Place, way: Way, rule: Rule) -> list[str]:
    """Return the matches with which a Deny stops all pods of other VPCs, unless `arrivals.UNIT` exempts them."""
    is_final = way is INGRESS and rule.action == "Deny" and not baseline(policy)
    return list(arrivals.matches(reader, place.vpc)) if is_final and has_tiers(reader) else []


def _shared_service_matches(reader: Reader, policy: Policy, place: Place, way: Way, rule: Rule) -> Iterator[str]:
    if way is EGRESS and place.vpc:
        peers = rule.targets or ()
        selections = tuple(filter(None, map(selected_pods, peers)))
        cidrs = tuple(cidr for peer in peers for cidr in _peer_cidrs(reader, policy, peer, []))
        destinations = shared_services.Rule(selections, cidrs, tuple(numbered_ports(rule)), tuple(port_names(rule)))
        yield from shared_services.matches(reader, place.vpc, destinations, allows=rule.action != "Deny")


def _conjunction(*parts: str) -> str:
    return " && ".join(part for part in parts if part)


def _rule_acl(reader: Reader, policy: Policy, way: Way, number: int, rule: Rule, group: str, match: str) -> Item:
    rank = priority(policy, number)
    place = LAST if baseline(policy) else ADMIN
    logs = ACTIONS[rule.action] in map(_LOG_WORDS.get, _log_words(policy))
    return acl(
        Ref("Port_Group", group),
        way.direction,
        last_priority(reader, rank) if place == LAST else rank,
        f"{way.port} == @{group} && {match}",
        ACTIONS[rule.action],
        tier=tier(reader, place),
        ids={"parent": group},
        options=way.options,
        name=acl_name(f"{policy.metadata.name}/{direction_name(way)}/{rule.name or number}"),
        log=logs,
        severity="warning" if logs else None,
        meter=log_meter(log_rate(policy.metadata)) if logs else None,
    )


def _peer_matches(
    reader: Reader,
    policy: Policy,
    place: Place,
    way: Way,
    peers: Iterable[Peer],
    items: list[Item],
    port: str = "",
    number: int = 0,
) -> list[str]:
    """Return one peer match per address family, and append the address sets that they use to `items`."""
    selections = []
    fixed: list[str] = []
    for peer in peers:
        selected = selected_pods(peer, port)
        if selected is not None and selected.objects != NOTHING:
            selections.append(selected)
        if not port:  # Only pods have named ports.
            fixed += _peer_cidrs(reader, policy, peer, items)
    remotes = []
    for version in place.families:
        sets = peer_sets(selections, place.vpc, version, items, number)
        sets += sets_on_side(selections, other_side(reader, place.vpc, way), version, items, number)
        family_cidrs = [cidr for cidr in fixed if address.family(cidr) == version]
        match, row = remote_match(way, version, sets, family_cidrs)
        if row is not None:
            items.append(row)
        if match:
            remotes.append(match)
    return remotes


def _peer_cidrs(reader: Reader, policy: Policy, peer: Peer, items: list[Item]) -> Iterator[str]:
    """Yield the addresses of a peer's networks, nodes and domain names."""
    yield from (cidr for cidr in peer.networks or () if address.family(cidr) is not None)
    if peer.nodes is not None:
        yield from reader.query(_node_addresses, terms(peer.nodes))
    for domain in peer.domain_names or ():
        name, wanted = _resolver(policy, domain)
        items.append(wanted)
        resolver = reader.get(DNSNameResolver, name)
        if resolver is None:
            continue
        for resolved in resolver.status.resolved_names:
            if not resolved.resolution_failures:
                yield from (entry.ip for entry in resolved.resolved_addresses if address.host_family(entry.ip))


@memoised
def _node_addresses(reader: Reader, wanted: Terms) -> tuple[str, ...]:
    """Return the addresses of the nodes that match a selector."""
    hosts: list[str] = []
    for name in reader.query(node_names):
        node = reader.get(Node, name)
        view = reader.query(node_view, name)
        if node is not None and view is not None and satisfied(wanted, node.metadata.all_labels()):
            hosts += view.addresses
    return tuple(hosts)


def _resolver(policy: Policy, domain: str) -> tuple[str, Item]:
    """Return the name and item of a domain's DNSNameResolver. The policy owns it, so it is deleted with the policy."""
    policy_name = policy.metadata.name
    name = f"anp-{policy_name}-{hashlib.sha256(domain.encode()).hexdigest()[:8]}"
    # The garbage collector needs a version that the cluster serves.
    version = policy.api_version if isinstance(policy, ClusterNetworkPolicy) else _RESOURCES[type(policy)].api_version
    owner = {"apiVersion": version, "kind": type(policy).__name__, "name": policy_name, "uid": policy.metadata.uid}
    body = {
        "apiVersion": DNS_NAME_RESOLVER.api_version,
        "kind": DNS_NAME_RESOLVER.kind,
        "metadata": {"name": name, "labels": {"anp": policy_name}, "ownerReferences": [owner]},
        "spec": {"name": f"{domain.lower().removesuffix('.')}."},
    }
    return name, Object(DNS_NAME_RESOLVER.kind, name, body)


def _last_tier_priorities(policy: Policy) -> Iterator[int]:
    if baseline(policy):
        yield from (priority(policy, number) for _, number, _ in numbered_rules(policy))


_RESOURCES: Final[Mapping[type[Policy], Resource]] = {
    AdminNetworkPolicy: ADMIN_NETWORK_POLICY,
    BaselineAdminNetworkPolicy: BASELINE_ADMIN_NETWORK_POLICY,
    ClusterNetworkPolicy: CLUSTER_NETWORK_POLICY,
}


def _indexes(kind: type[Policy]) -> Iterator[Index | Catalogue]:
    name = kind.__name__
    yield from catalogues(TARGETS, name, target_selections)
    yield from catalogues(PEERS, name, peer_selections)
    yield last_priorities(name, _last_tier_priorities)
    yield Index(f"{name}-rank", name, _rank)


FEATURE = Feature(
    name="admin-policy",
    kinds=(
        *(Kind(resource, kind, optional=True) for kind, resource in _RESOURCES.items()),
        Kind(DNS_NAME_RESOLVER, DNSNameResolver, optional=True),
    ),
    units=tuple(map(_unit, _RESOURCES)),
    indexes=tuple(index for kind in _RESOURCES for index in _indexes(kind)),
    writes=tuple(Write(resource, status=True) for resource in _RESOURCES.values()),
    not_in_kube_ovn=(),
)
