"""Compiles AdminNetworkPolicy, BaselineAdminNetworkPolicy and ClusterNetworkPolicy (network-policy-api) into ACLs.

Admin-tier policies are evaluated before NetworkPolicies, unless their action is Pass. Baseline policies apply where no
NetworkPolicy selects the pod. A policy that cannot be enforced as written is not enforced at all, and its condition
gives the reason.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, TypeAlias

import msgspec

from ovnbridge.compile.nodes.node import node_names, node_view
from ovnbridge.compile.options import options
from ovnbridge.compile.policies import shared_services
from ovnbridge.compile.policies.matches import EGRESS, INGRESS, Port, Way, direction_name, port_matches, remote_match
from ovnbridge.compile.policies.network_policy import LOG_ACTIONS, log_meter, log_rate, log_rate_events
from ovnbridge.compile.policies.sets import (
    PEERS,
    TARGETS,
    Narrowed,
    Place,
    peer_sets,
    places,
    port_numbers,
    selection,
    set_of,
    sets_of_failed_policy,
)
from ovnbridge.compile.policies.tiers import ADMIN, LAST, has_tiers, last_priorities, last_priority, tier
from ovnbridge.compile.rows import acl, meter, port_group
from ovnbridge.compile.selector import NOTHING, Selection, Terms, catalogues, satisfied, terms
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Event, Fault, Item, Object, Row, Status, warning
from ovnbridge.engine.reader import Reader, Unit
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

Policy: TypeAlias = AdminNetworkPolicy | BaselineAdminNetworkPolicy | ClusterNetworkPolicy

_FIRST: Final = 30000
_BASELINE: Final = 1800
_ACTIONS: Final = {"Allow": "allow-related", "Accept": "allow-related", "Deny": "drop", "Pass": "pass"}
_LOG_WORDS: Final = {
    **{name.lower(): action for name, action in _ACTIONS.items()},
    **{action: action for action in _ACTIONS.values()},
}
"""The ACL action for each word of `log_acl_actions`, which can name the actions of rules or those of OVN."""
_PROTOCOLS: Final = ("TCP", "UDP", "SCTP")
_AFTER_GROUPS: Final = 18485
"""Without ACL tiers, an admin-tier ACL needs a higher priority than those of security groups."""


# -- Selections and validation


def baseline(policy: Policy) -> bool:
    """Return whether a policy is in the baseline tier, which applies only where no NetworkPolicy does."""
    return isinstance(policy, BaselineAdminNetworkPolicy) or policy.spec.tier == "Baseline"


def priority(policy: Policy, number: int) -> int:
    """Return the ACL priority of a policy's rule."""
    if isinstance(policy, BaselineAdminNetworkPolicy):
        return _BASELINE - number
    most_rules = 100 if isinstance(policy, AdminNetworkPolicy) else 25
    return _FIRST - policy.spec.priority * most_rules - number


def _rules(policy: Policy) -> Iterator[tuple[Way, int, Rule]]:
    for way, rules in ((INGRESS, policy.spec.ingress), (EGRESS, policy.spec.egress)):
        for number, rule in enumerate(rules or ()):
            yield way, number, rule


def _selected_pods(peer: Peer, port: str = "") -> Selection | None:
    """Return the pods that a subject or peer selects, or None if it does not select pods."""
    narrowed = Narrowed(port=port)
    if peer.namespaces is not None:
        return selection((), namespaces=terms(peer.namespaces), narrowed=narrowed)
    if peer.pods is not None:
        objects = terms(peer.pods.pod_selector)
        namespaces = terms(peer.pods.namespace_selector)
        return selection(objects, namespaces=namespaces, narrowed=narrowed)
    return None


def _named_ports(rule: Rule) -> list[str]:
    """Return a rule's named ports as `PROTOCOL/name`. A port name matches every protocol."""
    given = [port.named_port for port in rule.ports or () if port.named_port]
    given += [match.destination_named_port for match in rule.protocols or () if match.destination_named_port]
    return [f"{protocol}/{name}" for name in dict.fromkeys(given) for protocol in _PROTOCOLS]


def _ports(rule: Rule) -> Iterator[Port]:
    for port in rule.ports or ():
        if port.port_number is not None:
            yield Port(port.port_number.protocol, port.port_number.port, port.port_number.port)
        elif port.port_range is not None:
            yield Port(port.port_range.protocol, port.port_range.start, port.port_range.end)
    for match in rule.protocols or ():
        for protocol, transport in (("TCP", match.tcp), ("UDP", match.udp), ("SCTP", match.sctp)):
            if transport is None:
                continue
            wanted = transport.destination_port
            if wanted is None:
                yield Port(protocol)
            elif wanted.range is not None:
                yield Port(protocol, wanted.range.start, wanted.range.end)
            else:
                yield Port(protocol, wanted.number, wanted.number)


def _targets(policy: Policy) -> Iterator[Selection]:
    names = [""]
    for rule in policy.spec.ingress or ():
        names += _named_ports(rule)
    for name in dict.fromkeys(names):
        selected = _selected_pods(policy.spec.subject, name)
        if selected is not None:
            yield selected


def _peers(policy: Policy) -> Iterator[Selection]:
    for way, _, rule in _rules(policy):
        names = [""]
        if way is EGRESS:
            names += _named_ports(rule)
        for name in names:
            for peer in (*(rule.sources or ()), *(rule.targets or ())):
                selected = _selected_pods(peer, name)
                if selected is not None:
                    yield selected


def _fault(reader: Reader, policy: Policy) -> Fault | None:
    """Return why a policy cannot be enforced, or None."""
    spec = policy.spec
    if _selected_pods(spec.subject) is None:
        return Fault("spec.subject", "subject selects neither namespaces nor pods")
    most = {AdminNetworkPolicy: 99, ClusterNetworkPolicy: 1000}.get(type(policy), 0)
    if not isinstance(policy, BaselineAdminNetworkPolicy) and not 0 <= spec.priority <= most:
        return Fault("spec.priority", f"priority {spec.priority} must be 0 to {most}")
    if isinstance(policy, BaselineAdminNetworkPolicy) and policy.metadata.name != "default":
        return Fault("metadata.name", "the baseline policy must be named default")
    longest = 25 if isinstance(policy, ClusterNetworkPolicy) else 100
    if max(len(spec.ingress or ()), len(spec.egress or ())) > longest:
        return Fault("spec", f"more than {longest} rules for one direction")
    if not has_tiers(reader) and not baseline(policy) and priority(policy, longest) < _AFTER_GROUPS:
        return Fault("spec.priority", f"priority {spec.priority} needs an OVN with ACL tiers")
    for way, number, rule in _rules(policy):
        name = f"{direction_name(way)}[{number}]"
        peers = rule.sources if way is INGRESS else rule.targets
        if error := _rule_problem(reader, rule, peers):
            return Fault(f"spec.{name}", f"{name}: {error}")
    return None


def _rule_problem(reader: Reader, rule: Rule, peers: Iterable[Peer] | None) -> str | None:
    if rule.action not in _ACTIONS:
        return f"action {rule.action!r} is not known"
    if rule.action == "Pass" and not has_tiers(reader):
        return "action Pass needs an OVN with ACL tiers"
    if not peers:
        return "peers are missing"
    if any(peer.domain_names for peer in peers):
        if _ACTIONS[rule.action] != "allow-related":
            return "domain names can only be allowed"
        if not options(reader).enable_dns_name_resolver:
            return "domain names need --enable-dns-name-resolver"
    return None


def _unknown_peer(policy: Policy) -> str | None:
    """Return a message about the first peer of an unknown type, which a newer CRD may define."""
    for way, number, rule in _rules(policy):
        if Peer() in (*(rule.sources or ()), *(rule.targets or ())):
            matched = "no traffic" if _ACTIONS[rule.action] == "allow-related" else "all traffic and denies it"
            return f"{direction_name(way)}[{number}]: unknown peer type; it matches {matched}"
    return None


# -- ACLs


def _unit(kind: type[Policy]) -> Unit:
    """Return the unit that compiles one kind of admin policy."""

    def run(reader: Reader, name: str) -> Iterator[Item]:
        """Compile a policy's ACLs in each VPC, or report why it is invalid."""
        policy = reader.get(kind, name)
        if policy is None or not options(reader).enable_anp:
            return
        fault = _fault(reader, policy)
        if fault is not None:
            yield warning(kind.__name__, name, "InvalidPolicy", fault)
        else:
            yield from _priority_ties(reader, kind.__name__, policy)
            yield from log_rate_events(kind.__name__, policy.metadata)
            yield from _log_items(kind.__name__, policy)
            for place in reader.query(places, ""):
                for way, number, rule in _rules(policy):
                    yield from _rule_items(reader, policy, place, way, number, rule)
        error = fault.message if fault is not None else _unknown_peer(policy)
        condition = MetaCondition(
            type="Ready",
            status="False" if error else "True",
            reason="InvalidPolicy" if error else "Enforced",
            message=error or "all its rules are in OVN",
            observed_generation=policy.metadata.generation,
        )
        yield Status(kind.__name__, name, PolicyStatus(conditions=(condition,)))

    def fallback(reader: Reader, name: str, last: tuple[Item, ...]) -> Iterator[Item]:
        """Keep the last ACLs and add none. A set that the policy no longer selects keeps its members."""
        policy = reader.get(kind, name)
        current = sets_of_failed_policy(reader, "", _targets(policy), _peers(policy)) if policy is not None else []
        yield from current
        for item in last:
            if isinstance(item, Row) and item.members and item not in current:
                yield msgspec.structs.replace(item, members=())
            else:
                yield item

    return Unit(f"policy-{kind.__name__}", kind.__name__, run, fallback=fallback)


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
    subject = _selected_pods(policy.spec.subject)
    assert subject is not None
    if NOTHING in (subject.objects, subject.namespaces):
        return
    peers = (rule.sources if way is INGRESS else rule.targets) or ()
    names = _named_ports(rule)
    numbers = list(_ports(rule))
    group = set_of(subject, place.vpc)
    yield port_group(group, {"selects": subject.description})
    if Peer() in peers and _ACTIONS[rule.action] != "allow-related":  # The API requires failing closed.
        deny_rule = msgspec.structs.replace(rule, action="Deny")
        yield _rule_acl(reader, policy, way, number, deny_rule, group, "ip")
        return
    items: list[Item] = []
    for match in _shared_service_matches(reader, policy, place, way, rule):
        items.append(_rule_acl(reader, policy, way, number, rule, group, match))
    if numbers or not names:
        ports = port_matches(numbers) or [""]
        for remote in _peer_matches(reader, policy, place, way, peers, items):
            for port in ports:
                port_match = _conjunction(remote, port)
                items.append(_rule_acl(reader, policy, way, number, rule, group, port_match))
    for name in names:
        field = f"{name.partition('/')[0].lower()}.dst"
        narrowed = _selected_pods(policy.spec.subject, name)
        assert narrowed is not None
        for port_number in port_numbers(reader, narrowed):
            port = f"{field} == {port_number}"
            holders = group
            if way is INGRESS:
                holders = set_of(narrowed, place.vpc, port_number)
                items.append(port_group(holders, {"selects": narrowed.description}))
                remotes = _peer_matches(reader, policy, place, way, peers, items)
            else:
                remotes = _peer_matches(reader, policy, place, way, peers, items, name, port_number)
            items += [
                _rule_acl(reader, policy, way, number, rule, holders, _conjunction(remote, port)) for remote in remotes
            ]
    yield from items


def _shared_service_matches(reader: Reader, policy: Policy, place: Place, way: Way, rule: Rule) -> Iterator[str]:
    if way is EGRESS and place.vpc:
        peers = rule.targets or ()
        selections = tuple(filter(None, map(_selected_pods, peers)))
        cidrs = tuple(cidr for peer in peers for cidr in _peer_cidrs(reader, policy, peer, []))
        destinations = shared_services.Rule(selections, cidrs, tuple(_ports(rule)), tuple(_named_ports(rule)))
        yield from shared_services.matches(reader, place.vpc, destinations, allows=rule.action != "Deny")


def _conjunction(*parts: str) -> str:
    return " && ".join(part for part in parts if part)


def _rule_acl(reader: Reader, policy: Policy, way: Way, number: int, rule: Rule, group: str, match: str) -> Item:
    rank = priority(policy, number)
    place = LAST if baseline(policy) else ADMIN
    logs = _ACTIONS[rule.action] in map(_LOG_WORDS.get, _log_words(policy))
    return acl(
        Ref("Port_Group", group),
        way.direction,
        last_priority(reader, rank) if place == LAST else rank,
        f"{way.port} == @{group} && {match}",
        _ACTIONS[rule.action],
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
        selected = _selected_pods(peer, port)
        if selected is not None and selected.objects != NOTHING:
            selections.append(selected)
        if not port:  # Only pods have named ports.
            fixed += _peer_cidrs(reader, policy, peer, items)
    remotes = []
    for version in place.families:
        sets = peer_sets(selections, place.vpc, version, items, number)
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


def _node_addresses(reader: Reader, wanted: Terms) -> tuple[str, ...]:
    """Return the addresses of the nodes that match a selector. Memoised query."""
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
        yield from (priority(policy, number) for _, number, _ in _rules(policy))


_RESOURCES: Final[Mapping[type[Policy], Resource]] = {
    AdminNetworkPolicy: ADMIN_NETWORK_POLICY,
    BaselineAdminNetworkPolicy: BASELINE_ADMIN_NETWORK_POLICY,
    ClusterNetworkPolicy: CLUSTER_NETWORK_POLICY,
}


def _indexes(kind: type[Policy]) -> Iterator[Index | Catalogue]:
    name = kind.__name__
    yield from catalogues(TARGETS, name, _targets)
    yield from catalogues(PEERS, name, _peers)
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
