"""Compiles a NetworkPolicy into ACLs on the port group of the pods that it selects.

A rule becomes one ACL per protocol and address family, regardless of its number of ports and peers. Policies that
select the same pods share a port group and any identical ACLs. A policy that logs gets its own group, so that its name
appears in the log. `sets.py` adds the pods to the groups and address sets.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.compile import delays
from ovnbridge.compile.options import external_id, options, ours
from ovnbridge.compile.policies import denials, node_access, shared_services
from ovnbridge.compile.policies.matches import (
    EGRESS,
    INGRESS,
    Port,
    Way,
    block_cidrs,
    direction_name,
    port_matches,
    remote_match,
)
from ovnbridge.compile.policies.sets import (
    INDEXES,
    PEERS,
    TARGETS,
    Narrowed,
    Place,
    any_policy,
    has_wide_peer,
    other_side,
    peer_sets,
    places,
    pod_sets,
    port_numbers,
    selection,
    set_of,
    sets_of_failed_policy,
    sets_on_side,
    subnet_sets,
)
from ovnbridge.compile.policies.tiers import (
    LAST,
    MIDDLE,
    POLICY_ALLOW,
    POLICY_DROP,
    POLICY_LOGGED_DROP,
    TRIAL_ALLOW,
    TRIAL_LOG,
    tier,
)
from ovnbridge.compile.rows import acl, meter, port_group
from ovnbridge.compile.selector import NOTHING, Selection, catalogues, terms
from ovnbridge.compile.workloads.tenancy import most_log_lines
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Event, Fault, Item, Row, warning
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.kube import (
    NetworkPolicy,
    NetworkPolicyEgressRule,
    NetworkPolicyIngressRule,
    NetworkPolicyPeer,
    NetworkPolicyPort,
)
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.names import OVN_PROVIDER, acl_name, annotation
from ovnbridge.model.numbers import whole
from ovnbridge.model.ovn import Ref, Value
from ovnbridge.model.resource import NETWORK_POLICY

Rule = NetworkPolicyIngressRule | NetworkPolicyEgressRule

LOG: Final = annotation("enable_log")
LOG_ACTIONS: Final = annotation("log_acl_actions")
LOG_RATE: Final = annotation("acl_log_meter_rate")
ENFORCEMENT: Final = annotation("network_policy_enforcement")
NETWORKS: Final = annotation("network_policy_for")
TRIAL: Final = annotation("dry_run")
"""If `true`, the policy only logs what it would drop. Kube-OVN does not have this annotation."""
MAX_RATE: Final = 2**32 - 1
DEFAULT_RATE: Final = 100
"""Log lines per second for each ACL of a policy that sets no rate."""


# -- Selections


def directions(policy: NetworkPolicy) -> tuple[tuple[Way, tuple[Rule, ...]], ...]:
    """Return the directions that a policy applies to, with their rules."""
    spec = policy.spec
    types = spec.policy_types or (("Ingress", "Egress") if spec.egress else ("Ingress",))
    applied: list[tuple[Way, tuple[Rule, ...]]] = []
    if "Ingress" in types:
        applied.append((INGRESS, spec.ingress or ()))
    if "Egress" in types:
        applied.append((EGRESS, spec.egress or ()))
    return tuple(applied)


def target(policy: NetworkPolicy, port: str = "") -> Selection:
    """Return the pods that a policy applies to. With `port`, select only pods that have that named port."""
    annotations = policy.metadata.all_annotations()
    owner = ""
    if annotations.get(LOG) == "true" or annotations.get(TRIAL) == "true":
        owner = policy.metadata.key
    objects = terms(policy.spec.pod_selector) if policy.spec.pod_selector is not None else ()
    narrowed = Narrowed(_networks(annotations.get(NETWORKS)), port, owner)
    return selection(objects, policy.metadata.namespace, narrowed=narrowed)


def _networks(text: str | None) -> tuple[str, ...]:
    """Return the providers in `network_policy_for`. If it has no valid entry, return a name that matches no network."""
    if text is None:
        return ()
    providers = set()
    for part in map(str.strip, text.split(",")):
        namespace, slash, name = part.partition("/")
        if part in (OVN_PROVIDER, "default"):
            providers.add(OVN_PROVIDER)
        elif slash and namespace and name:
            providers.add(f"{name}.{namespace}.{OVN_PROVIDER}")
    return tuple(sorted(providers)) or ("-",)


def _selected_pods(policy: NetworkPolicy, peer: NetworkPolicyPeer, port: str = "") -> Selection | None:
    """Return the pods that a peer selects, or None for an ipBlock."""
    if peer.pod_selector is None and peer.namespace_selector is None:
        return None
    objects = terms(peer.pod_selector) if peer.pod_selector is not None else ()
    narrowed = Narrowed(port=port)
    if peer.namespace_selector is None:
        return selection(objects, policy.metadata.namespace, narrowed=narrowed)
    return selection(objects, namespaces=terms(peer.namespace_selector), narrowed=narrowed)


def _port_name(port: NetworkPolicyPort) -> str | None:
    """Return `PROTOCOL/name` for a named port."""
    return f"{port.protocol or 'TCP'}/{port.port}" if isinstance(port.port, str) else None


def _targets(policy: NetworkPolicy) -> Iterator[Selection]:
    yield target(policy)
    for rule in policy.spec.ingress or ():
        for name in filter(None, map(_port_name, rule.ports or ())):
            yield target(policy, name)


def _peers(policy: NetworkPolicy) -> Iterator[Selection]:
    for way, rules in directions(policy):
        for rule in rules:
            yield from _peers_of_rule(policy, way, rule)


def _peers_of_rule(policy: NetworkPolicy, way: Way, rule: Rule) -> Iterator[Selection]:
    """Yield the pods that a rule's peers select. An egress rule selects them separately for each named port."""
    names = [""]
    if way is EGRESS and rule.ports:
        names = [_port_name(port) or "" for port in rule.ports]
    for name in dict.fromkeys(names):
        for peer in rule.peers or ():
            selected = _selected_pods(policy, peer, name)
            if selected is not None:
                yield selected
        if name:
            yield selection((), narrowed=Narrowed(port=name))


# -- ACLs


class _Policy(msgspec.Struct, frozen=True):
    """A policy in one VPC, with the settings that all its ACLs share.

    `trial` is dry-run mode. `log` holds the logging columns. `allows` means that allow ACLs log too.
    """

    policy: NetworkPolicy
    place: Place
    lax: bool
    trial: bool
    log: dict[str, Value]
    rate: int
    allows: bool
    tier: int

    def row(self, way: Way, group: str, match: str, *, allow: bool) -> Item:
        """Return one allow or drop ACL of the policy."""
        logs = bool(self.log) and (self.allows or not allow)
        action = "allow-related" if allow or self.trial else "drop"
        if self.trial:
            priority = TRIAL_ALLOW if allow else TRIAL_LOG
        elif allow:
            priority = POLICY_ALLOW
        else:
            priority = POLICY_LOGGED_DROP if logs else POLICY_DROP
        columns = self.log
        if not logs:
            columns = {"name": self.log.get("name"), "log": False, "severity": None, "meter": None}
        return acl(
            Ref("Port_Group", group),
            way.direction,
            priority,
            f"{way.port} == @{group} && {match}",
            action,
            tier=self.tier,
            ids={"parent": group},
            options=way.options,
            **columns,
        )


def _policy(reader: Reader, key: str) -> Iterator[Item]:
    if (policy := reader.get(NetworkPolicy, key)) is not None:
        yield from log_rate_events(NETWORK_POLICY.kind, policy.metadata)
        if requested_log_rate(reader, policy) and delays.is_delayed(reader, NETWORK_POLICY.kind, key):
            message = f"the policy is in force, and its log is not yet; {delays.MESSAGE}"
            yield Event(NETWORK_POLICY.kind, key, "Normal", delays.REASON, message)
    for in_vpc in _in_each_vpc(reader, key):
        if in_vpc.log:
            yield from meter(str(in_vpc.log["meter"]), in_vpc.rate)
        yield from _items_in_vpc(reader, in_vpc)


def _in_each_vpc(reader: Reader, key: str) -> Iterator[_Policy]:
    """Yield the policy once for each VPC in which its namespace has pods."""
    policy = reader.get(NetworkPolicy, key)
    opts = options(reader)
    if policy is None or not opts.enable_np:
        return
    annotations = policy.metadata.all_annotations()
    trial = annotations.get(TRIAL) == "true"
    rate = requested_log_rate(reader, policy) or 0
    log: dict[str, Value] = {}
    if rate and not delays.is_delayed(reader, NETWORK_POLICY.kind, key):
        name = acl_name(f"dry-run {key}" if trial else key)
        log = {"name": name, "log": True, "severity": "warning", "meter": log_meter(rate)}
    for place in reader.query(places, policy.metadata.namespace):
        yield _Policy(
            policy=policy,
            place=place,
            lax=annotations.get(ENFORCEMENT, opts.np_enforcement) == "lax",
            trial=trial,
            log=log,
            rate=rate,
            allows="allow" in annotations.get(LOG_ACTIONS, "drop").split(",") and not trial,
            tier=tier(reader, LAST if trial else MIDDLE),
        )


def deciding_rule(reader: Reader, key: str, row: Row) -> str:
    """Return the rule that produced an ACL, such as `ingress[0]`, or a message that no rule allows the packet."""
    for in_vpc in _in_each_vpc(reader, key):
        for way, rules in directions(in_vpc.policy):
            for number, rule in enumerate(rules):
                if any(isinstance(item, Row) and item.key == row.key for item in rule_items(reader, in_vpc, way, rule)):
                    return f"{direction_name(way)}[{number}]"
    direction = "ingress" if row.columns["direction"] == INGRESS.direction else "egress"
    return f"no {direction} rule allows it"


def requested_log_rate(reader: Reader, policy: NetworkPolicy) -> int | None:
    """Return the rate of a policy's Meter, or None if the policy does not log."""
    if "true" not in (policy.metadata.annotation(TRIAL), policy.metadata.annotation(LOG)):
        return None
    return min(log_rate(policy.metadata), most_log_lines(reader, policy.metadata.namespace))


def log_meter(rate: int) -> str:
    """Return the name of the Meter that all policies with this log rate share."""
    return f"policy-log-{rate}"


def log_rate(metadata: ObjectMeta) -> int:
    """Return the log lines per second that a policy requests for each of its ACLs."""
    return whole(metadata.annotation(LOG_RATE), 1, MAX_RATE) or DEFAULT_RATE


def log_rate_events(kind: str, metadata: ObjectMeta) -> Iterator[Item]:
    """Report a log rate that `log_rate` ignores."""
    text = metadata.annotation(LOG_RATE)
    if text and whole(text, 0, MAX_RATE) is None:
        message = f"annotation {LOG_RATE} must be a number from 1 to {MAX_RATE}; until then the rate is {DEFAULT_RATE}"
        fault = Fault(f"metadata.annotations[{LOG_RATE}]", message, yields=True)
        yield warning(kind, metadata.key, "InvalidLogRate", fault)


def _items_in_vpc(reader: Reader, in_vpc: _Policy) -> Iterator[Item]:
    """Yield a policy's port group and ACLs in one VPC."""
    selected = target(in_vpc.policy)
    if selected.objects == NOTHING:
        return
    group = set_of(selected, in_vpc.place.vpc)
    yield _group(selected, group)
    for way, rules in directions(in_vpc.policy):
        for rule in rules:
            yield from rule_items(reader, in_vpc, way, rule)
        yield from _default_acls(in_vpc, way, group)


def _default_acls(in_vpc: _Policy, way: Way, group: str) -> Iterator[Item]:
    """Yield the ACLs for the packets that no rule allows."""
    if in_vpc.lax:
        yield in_vpc.row(way, group, "(tcp || udp || sctp)", allow=False)
        first, second = ("src", "dst") if way is INGRESS else ("dst", "src")
        for version, server, client in ((4, 67, 68), (6, 547, 546)):
            match = f"ip{version} && udp.{first} == {server} && udp.{second} == {client}"
            yield in_vpc.row(way, group, match, allow=True)
    else:
        yield in_vpc.row(way, group, "ip", allow=False)


def _isolation(reader: Reader, key: str, last: tuple[Item, ...]) -> Iterator[Item]:
    """Yield the items of a policy that cannot be compiled: it isolates its pods, and allows only what it allowed."""
    policy = reader.get(NetworkPolicy, key)
    opts = options(reader)
    if policy is not None and opts.enable_np and policy.metadata.annotation(TRIAL) != "true":
        namespace = policy.metadata.namespace
        is_lax = policy.metadata.annotation(ENFORCEMENT, opts.np_enforcement) == "lax"
        items = sets_of_failed_policy(reader, namespace, _targets(policy), _peers(policy))
        for place in reader.query(places, namespace):
            plain = _Policy(policy, place, is_lax, trial=False, log={}, rate=0, allows=False, tier=tier(reader, MIDDLE))
            for way, _ in directions(policy):
                items += _default_acls(plain, way, set_of(target(policy), place.vpc))
        yield from denials.with_companions(reader, items)
    yield from last


def _group(selected: Selection, name: str) -> Item:
    return port_group(name, {"selects": selected.description})


def rule_items(reader: Reader, me: _Policy, way: Way, rule: Rule) -> Iterator[Item]:
    """Yield the ACLs of one rule and the sets that they use."""
    selected = target(me.policy)
    group = set_of(selected, me.place.vpc)
    numbers = [port for port in rule.ports or () if not _port_name(port)]
    if way is EGRESS and (rule.peers or rule.ports):
        for match in shared_services.matches(
            reader, me.place.vpc, peers_and_ports(me.policy, rule), allows=True, namespace=selected.namespace
        ):
            yield me.row(way, group, match, allow=True)
    if numbers or not rule.ports:
        ports = port_matches(map(_port, numbers)) if rule.ports else [""]
        matches, sets = _peer_matches(reader, me, way, rule.peers)
        yield from sets
        for remote in matches:
            for port in ports:
                yield me.row(way, group, _conjunction(remote, port), allow=True)
    for name in dict.fromkeys(filter(None, map(_port_name, rule.ports or ()))):
        protocol = name.partition("/")[0].lower()
        if way is EGRESS:
            yield from _named_egress(reader, me, rule, name)
            continue
        narrowed = target(me.policy, name)
        for number in port_numbers(reader, narrowed):
            holders = set_of(narrowed, me.place.vpc, number)
            yield _group(narrowed, holders)
            matches, sets = _peer_matches(reader, me, way, rule.peers)
            yield from sets
            for remote in matches:
                port_match = _conjunction(remote, f"{protocol}.dst == {number}")
                yield me.row(way, holders, port_match, allow=True)


def peers_and_ports(policy: NetworkPolicy, rule: Rule) -> shared_services.Rule:
    """Return a rule in the form that the controller evaluates itself, for Services of other VPCs."""
    peers = rule.peers or ()
    ports = rule.ports or ()
    blocks = [peer.ip_block for peer in peers if peer.ip_block is not None]
    return shared_services.Rule(
        selections=tuple(filter(None, (_selected_pods(policy, peer) for peer in peers))),
        cidrs=(*block_cidrs(blocks, 4), *block_cidrs(blocks, 6)),
        ports=tuple(_port(port) for port in ports if not _port_name(port)),
        port_names=tuple(filter(None, map(_port_name, ports))),
        any_peer=not peers,
    )


def _port(port: NetworkPolicyPort) -> Port:
    first = port.port if isinstance(port.port, int) else 0
    return Port(port.protocol or "TCP", first, max(first, port.end_port or 0))


def _conjunction(*parts: str) -> str:
    return " && ".join(part for part in parts if part) or "ip"


def _peer_matches(
    reader: Reader, in_vpc: _Policy, way: Way, peers: Iterable[NetworkPolicyPeer] | None
) -> tuple[list[str], list[Item]]:
    """Return the peer matches and the sets that they use. There is one match per family, or "" for any peer."""
    if not peers:
        return [""], []
    items: list[Item] = []
    selected = (_selected_pods(in_vpc.policy, peer) for peer in peers)
    selections = [pods for pods in selected if pods is not None and pods.objects != NOTHING]
    blocks = [peer.ip_block for peer in peers if peer.ip_block is not None]
    matches = []
    for version in in_vpc.place.families:
        sets = peer_sets(selections, in_vpc.place.vpc, version, items)
        sets += sets_on_side(selections, other_side(reader, in_vpc.place.vpc, way), version, items)
        match, row = remote_match(way, version, sets, block_cidrs(blocks, version))
        if row is not None:
            items.append(row)
        if match:
            matches.append(match)
    return matches, items


def _named_egress(reader: Reader, in_vpc: _Policy, rule: Rule, name: str) -> Iterator[Item]:
    """Yield the egress ACLs for a named port: for each number that the name has, allow the pods that define it."""
    protocol = name.partition("/")[0].lower()
    group = set_of(target(in_vpc.policy), in_vpc.place.vpc)
    any_pod = selection((), narrowed=Narrowed(port=name))
    selections = [any_pod]
    if rule.peers:
        selected = (_selected_pods(in_vpc.policy, peer, name) for peer in rule.peers)
        selections = [pods for pods in selected if pods is not None and pods.objects != NOTHING]
    blocks = [peer.ip_block for peer in rule.peers or () if peer.ip_block is not None]
    items: list[Item] = []
    for number in port_numbers(reader, any_pod):
        port = f"{protocol}.dst == {number}"
        for version in in_vpc.place.families:
            sets = peer_sets(selections, in_vpc.place.vpc, version, items, number)
            sets += sets_on_side(selections, other_side(reader, in_vpc.place.vpc, EGRESS), version, items, number)
            match, _ = remote_match(EGRESS, version, sets, ())
            if match:
                items.append(in_vpc.row(EGRESS, group, _conjunction(match, port), allow=True))
            if cidrs := block_cidrs(blocks, version):
                within, row = remote_match(EGRESS, version, (), cidrs)
                if row is not None:
                    items.append(row)
                sets = peer_sets([any_pod], in_vpc.place.vpc, version, items, number)
                has_port, _ = remote_match(EGRESS, version, sets, ())
                port_match = _conjunction(within, has_port, port)
                items.append(in_vpc.row(EGRESS, group, port_match, allow=True))
    yield from items


# -- Ownership

_MARKS: Final = ("selects", "cidrs", "np", "anp", "banp", "cnp")


def _is_policy_set(row: ActualRow) -> bool:
    """Return whether a group or set belongs to a policy. Node and subnet groups also have `np`, and are excluded."""
    others = external_id(row, "node") or external_id(row, "subnet")
    return ours(row) and not others and any(external_id(row, mark) for mark in _MARKS)


def _is_group_acl(row: ActualRow) -> bool:
    """Return whether an ACL is on a port group and has the vendor mark: a policy, security group or node ACL."""
    return ours(row) and row.parent is not None and row.parent[0] == "Port_Group"


FEATURE = Feature(
    name="network-policy",
    kinds=(Kind(NETWORK_POLICY, NetworkPolicy),),
    units=(
        Unit("network-policy", NETWORK_POLICY.kind, _policy, fallback=_isolation),
        Unit("pod-policies", "Pod", pod_sets, needed=any_policy),
        Unit("subnet-policies", "Subnet", subnet_sets, has_wide_peer),
        Unit("node-access", "Node", node_access.node_access),
        Unit("node-access-group", "Options", node_access.shared_group),
        Unit("node-access-switch", "Subnet", node_access.switch_membership, node_access.shares_group),
    ),
    indexes=(
        *INDEXES,
        node_access.SUBNETS_WITH_ACLS,
        *catalogues(TARGETS, NETWORK_POLICY.kind, _targets),
        *catalogues(PEERS, NETWORK_POLICY.kind, _peers),
    ),
    facts=(node_access.EXISTING,),
    owns={"Port_Group": _is_policy_set, "Address_Set": _is_policy_set, "ACL": _is_group_acl, "Meter": ours},
    not_in_kube_ovn=(node_access.is_added_acl,),
)
