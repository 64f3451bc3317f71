"""Reads and validates the rules of cluster-wide policies. `admin_policy.py` compiles them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple, TypeAlias

from ovnbridge.compile.options import options
from ovnbridge.compile.policies import shared_services
from ovnbridge.compile.policies.matches import EGRESS, INGRESS, Port, Way, direction_name
from ovnbridge.compile.policies.sets import (
    Narrowed,
    selection,
)
from ovnbridge.compile.policies.tiers import has_tiers
from ovnbridge.compile.selector import Selection, terms
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader
from ovnbridge.model.cluster_policy import (
    AdminNetworkPolicy,
    BaselineAdminNetworkPolicy,
    ClusterNetworkPolicy,
    Peer,
    Rule,
)

Policy: TypeAlias = AdminNetworkPolicy | BaselineAdminNetworkPolicy | ClusterNetworkPolicy

_FIRST: Final = 30000
_BASELINE: Final = 1800
ACTIONS: Final = {"Allow": "allow-related", "Accept": "allow-related", "Deny": "drop", "Pass": "pass"}
_PROTOCOLS: Final = ("TCP", "UDP", "SCTP")
_AFTER_GROUPS: Final = 18485
"""Without ACL tiers, an admin-tier ACL needs a higher priority than those of security groups."""


def baseline(policy: Policy) -> bool:
    """Return whether a policy is in the baseline tier, which applies only where no NetworkPolicy does."""
    return isinstance(policy, BaselineAdminNetworkPolicy) or policy.spec.tier == "Baseline"


def priority(policy: Policy, number: int) -> int:
    """Return the ACL priority of a policy's rule."""
    if isinstance(policy, BaselineAdminNetworkPolicy):
        return _BASELINE - number
    most_rules = 100 if isinstance(policy, AdminNetworkPolicy) else 25
    return _FIRST - policy.spec.priority * most_rules - number


def numbered_rules(policy: Policy) -> Iterator[tuple[Way, int, Rule]]:
    """Yield each rule with its direction and its position."""
    for way, rules in ((INGRESS, policy.spec.ingress), (EGRESS, policy.spec.egress)):
        for number, rule in enumerate(rules or ()):
            yield way, number, rule


def selected_pods(peer: Peer, port: str = "") -> Selection | None:
    """Return the pods that a subject or peer selects, or None if it does not select pods."""
    narrowed = Narrowed(port=port)
    if peer.namespaces is not None:
        return selection((), namespaces=terms(peer.namespaces), narrowed=narrowed)
    if peer.pods is not None:
        objects = terms(peer.pods.pod_selector)
        namespaces = terms(peer.pods.namespace_selector)
        return selection(objects, namespaces=namespaces, narrowed=narrowed)
    return None


def port_names(rule: Rule) -> list[str]:
    """Return a rule's named ports as `PROTOCOL/name`. A port name matches every protocol."""
    given = [port.named_port for port in rule.ports or () if port.named_port]
    given += [match.destination_named_port for match in rule.protocols or () if match.destination_named_port]
    return [f"{protocol}/{name}" for name in dict.fromkeys(given) for protocol in _PROTOCOLS]


def numbered_ports(rule: Rule) -> Iterator[Port]:
    """Yield the ports that a rule gives by number."""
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


def target_selections(policy: Policy) -> Iterator[Selection]:
    """Yield the selections that need port groups."""
    names = [""]
    for rule in policy.spec.ingress or ():
        names += port_names(rule)
    for name in dict.fromkeys(names):
        selected = selected_pods(policy.spec.subject, name)
        if selected is not None:
            yield selected


def peer_selections(policy: Policy) -> Iterator[Selection]:
    """Yield the selections that need address sets."""
    for way, _, rule in numbered_rules(policy):
        names = [""]
        if way is EGRESS:
            names += port_names(rule)
        for name in names:
            for peer in (*(rule.sources or ()), *(rule.targets or ())):
                selected = selected_pods(peer, name)
                if selected is not None:
                    yield selected


def fault_of(reader: Reader, policy: Policy) -> Fault | None:
    """Return why a policy cannot be enforced, or None."""
    spec = policy.spec
    if selected_pods(spec.subject) is None:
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
    for way, number, rule in numbered_rules(policy):
        name = f"{direction_name(way)}[{number}]"
        peers = rule.sources if way is INGRESS else rule.targets
        if error := _rule_problem(reader, rule, peers):
            return Fault(f"spec.{name}", f"{name}: {error}")
    return None


def _rule_problem(reader: Reader, rule: Rule, peers: Iterable[Peer] | None) -> str | None:
    if rule.action not in ACTIONS:
        return f"action {rule.action!r} is not known"
    if rule.action == "Pass" and not has_tiers(reader):
        return "action Pass needs an OVN with ACL tiers"
    if not peers:
        return "peers are missing"
    if any(peer.domain_names for peer in peers):
        if ACTIONS[rule.action] != "allow-related":
            return "domain names can only be allowed"
        if not options(reader).enable_dns_name_resolver:
            return "domain names need --enable-dns-name-resolver"
    return None


def unknown_peer(policy: Policy) -> str | None:
    """Return a message about the first peer of an unknown type, which a newer CRD may define."""
    for way, number, rule in numbered_rules(policy):
        if Peer() in (*(rule.sources or ()), *(rule.targets or ())):
            matched = "no traffic" if ACTIONS[rule.action] == "allow-related" else "all traffic and denies it"
            return f"{direction_name(way)}[{number}]: unknown peer type; it matches {matched}"
    return None


class IngressRule(NamedTuple):
    """An ingress rule in the form that the controller evaluates itself, for clients in other VPCs."""

    is_baseline: bool
    priority: int
    subject: Selection
    action: str
    peers: shared_services.Rule


def ingress_rules(reader: Reader, policy: Policy) -> Iterator[IngressRule]:
    """Yield the ingress rules of a policy that is enforced."""
    subject = selected_pods(policy.spec.subject)
    if subject is None or fault_of(reader, policy) is not None:
        return
    for number, rule in enumerate(policy.spec.ingress or ()):
        sources = rule.sources or ()
        action = rule.action
        selections = tuple(filter(None, map(selected_pods, sources)))
        peers = shared_services.Rule(selections, (), tuple(numbered_ports(rule)), tuple(port_names(rule)))
        if Peer() in sources and ACTIONS[action] != "allow-related":  # The API requires failing closed.
            action = "Deny"
            peers = shared_services.Rule((), (), (), (), any_peer=True)
        yield IngressRule(baseline(policy), priority(policy, number), subject, action, peers)
