"""Shows which connections a pasted policy would open or close, within limits of size and time.

The policies are put into the snapshot, the connections are checked, and the policies are taken out again. They create
no other object, so that restores the snapshot. Pods with the same workload, labels and subnet are checked once.
"""

from __future__ import annotations

import contextlib
import itertools
import time
from collections.abc import Iterable, Iterator, Sequence, Set
from typing import Any, Final

import msgspec
import yaml

from ovnbridge.console.access import Rejected
from ovnbridge.console.charts import workload_text
from ovnbridge.console.snapshot import Snapshot
from ovnbridge.console.viewer import Viewer
from ovnbridge.controller import ControllerState
from ovnbridge.engine.feature import Kind
from ovnbridge.engine.items import Event
from ovnbridge.features import FEATURES
from ovnbridge.former import former_names
from ovnbridge.kube import kubectl_yaml
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.flows.flow import Flow
from ovnbridge.model.flows.traffic import APPLICATION
from ovnbridge.model.flows.workload import workload_of
from ovnbridge.model.kube import Pod
from ovnbridge.operations.flows.coverage import Covered
from ovnbridge.operations.flows.flow import NodeRecords
from ovnbridge.operations.flows.tally import Seen
from ovnbridge.operations.paths.reachability import End, Reach
from ovnbridge.operations.paths.topology import Topology
from ovnbridge.operations.policy.check import Checker
from ovnbridge.operations.policy.endpoints import Target
from ovnbridge.operations.policy.recent import Replay
from ovnbridge.operations.sources import manifests, validation
from ovnbridge.operations.sources.files import InputError, why

MAX_BYTES: Final = 64 << 10
MAX_POLICIES: Final = 20
MAX_DEPTH: Final = 32
MAX_CHECKS: Final = 20_000
MAX_SHOWN: Final = 500
SECONDS: Final = 5.0
"""The time for checking connections with the new policies. Checking the same ones without them takes about as long."""
_HIDDEN_PODS: Final = (
    "Not checked: {} recent flows with pods outside your namespaces. "
    "The policy selects by their labels or port names, which you may not see."
)
_CLUSTER_KINDS: Final = ("AdminNetworkPolicy", "BaselineAdminNetworkPolicy", "ClusterNetworkPolicy")
_KINDS: Final = {
    kind.resource.kind: kind
    for kind in FEATURES.kinds
    if kind.resource.kind in ("NetworkPolicy", "SecurityGroup", *_CLUSTER_KINDS)
}


class Question(msgspec.Struct, frozen=True):
    """Policies as YAML or JSON. `namespace` is for those that name none, and `delete` asks about their removal.

    `since` and `until` limit the recent flows.
    """

    manifest: str
    namespace: str = ""
    delete: bool = False
    since: str = ""
    until: str = ""


class Change(msgspec.Struct, frozen=True):
    """A connection whose verdict changes. `packets` is 0 unless it is a recent flow."""

    source: str
    target: str
    port: str
    opens: bool
    packets: int = 0


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """The answer of `/api/what-if`. `complete` is false if a limit ended the checks or shortened a list.

    `covered` and `nodes` describe the records from which the recent flows come.
    """

    flows: tuple[Change, ...]
    pairs: tuple[Change, ...]
    checked: int
    complete: bool
    warnings: tuple[str, ...]
    covered: Covered = Covered()
    nodes: tuple[NodeRecords, ...] = ()


class _Policy(msgspec.Struct, frozen=True):
    kind: Kind
    key: str
    value: Any


class _Check(msgspec.Struct, frozen=True):
    change: Change
    connection: Seen | tuple[End, Target]


class _Workload(msgspec.Struct, frozen=True):
    """One pod that stands for all with the same workload, labels and subnet."""

    name: str
    namespace: str
    end: End


def what_if(snapshot: Snapshot, question: Question, viewer: Viewer, recent: Sequence[Flow]) -> Outcome:
    """Compare the connections with and without the policies. Raises InputError and Rejected."""
    state = snapshot.state
    policies = list(_policies(question, viewer, snapshot.cluster_policies))
    for policy in policies:
        if question.delete and state.world.get(policy.kind.resource.kind, policy.key) is None:
            raise InputError(f"the cluster has no {policy.kind.resource.kind} {policy.key} to delete")
    keys = {policy.key for policy in policies}
    subjects = _subjects(state, keys)
    with _with_policies(state, policies, delete=question.delete):
        replay = Replay(state)
        warnings = list(_warnings(state, policies))
        subjects |= _subjects(state, keys)
        near = _flows_near(subjects, recent, replay.checker.topology)
        if viewer.is_tenant and not question.delete and any(map(_reads_other_pods, policies)):
            checkable = [flow for flow in near if not _has_hidden_pod(flow, replay.checker.topology)]
            if len(checkable) < len(near):
                warnings.append(_HIDDEN_PODS.format(len(near) - len(checkable)))
            near = checkable
        checks = itertools.chain(_of_flows(near), _of_pairs(replay.checker, viewer, subjects))
        deadline = time.monotonic() + SECONDS
        after = []
        for check in itertools.islice(checks, MAX_CHECKS):
            after.append((check, _allows(replay, check)))
            if time.monotonic() > deadline:
                break
        complete = next(checks, None) is None
    if unknown := sum(allowed is None for _, allowed in after):
        warnings.append(f"Not checked: {unknown} recent flows of workloads that are gone, or of other protocols.")
    changes = _changes(Replay(state), after)
    flows = [change for change in changes if change.packets]
    pairs = [change for change in changes if not change.packets]
    return Outcome(
        flows=tuple(flows[:MAX_SHOWN]),
        pairs=tuple(pairs[:MAX_SHOWN]),
        checked=len(after),
        complete=complete and max(len(flows), len(pairs)) <= MAX_SHOWN,
        warnings=tuple(warnings),
    )


def _flows_near(subjects: Set[str], recent: Sequence[Flow], topology: Topology) -> list[Flow]:
    """Return the applications' new connections from or to the namespaces of these ports."""
    namespaces = {key.partition("/")[0] for key, end in topology.pods.items() if end.port in subjects}
    near = (flow for flow in recent if flow.source.namespace in namespaces or flow.destination.namespace in namespaces)
    return [flow for flow in near if flow.traffic == APPLICATION and flow.handshake != "midstream"]


def _changes(before: Replay, after: Iterable[tuple[_Check, bool | None]]) -> list[Change]:
    """Return the connections whose verdict differs. Equal flows are added up, apart from the pairs of pods."""
    packets: dict[tuple[bool, str, str, str, bool], int] = {}
    for check, allowed in after:
        if allowed is not None and _allows(before, check) == (not allowed):
            change = check.change
            is_recorded = bool(change.packets)
            key = (is_recorded, change.source, change.target, change.port, allowed)
            packets[key] = packets.get(key, 0) + change.packets
    return sorted((Change(*key[1:], count) for key, count in packets.items()), key=_order)


def _order(change: Change) -> tuple[bool, str, str, str]:
    return change.opens, change.target, change.source, change.port


# -- the manifest


def _documents(text: str) -> list[Any]:
    """Parse YAML. Aliases and deep nesting are rejected, because a short text can expand without bound through them."""
    if len(text.encode(errors="replace")) > MAX_BYTES:
        raise InputError(f"the manifest exceeds {MAX_BYTES >> 10} KiB: use `kubectl ko policy diff`")
    try:
        depth = 0
        for event in yaml.parse(text, yaml.SafeLoader):
            if isinstance(event, yaml.CollectionStartEvent):
                depth += 1
            elif isinstance(event, yaml.CollectionEndEvent):
                depth -= 1
            if isinstance(event, yaml.AliasEvent) or depth > MAX_DEPTH:
                raise InputError(f"the manifest has a YAML alias or over {MAX_DEPTH} levels: write it out plainly")
        return [document for document in kubectl_yaml.load_all(text) if document is not None]
    except (yaml.YAMLError, ValueError) as error:
        raise InputError(f"the manifest is not YAML: {why(error)}") from error


def _policies(question: Question, viewer: Viewer, cluster_policies: bool) -> Iterator[_Policy]:
    """Parse and check the submitted policies. Raises InputError, or Rejected for another's namespace."""
    documents = _documents(question.manifest)
    if not 0 < len(documents) <= MAX_POLICIES:
        raise InputError(f"the manifest has {len(documents)} objects: give 1 to {MAX_POLICIES} policies")
    for document in documents:
        if not isinstance(document, dict) or str(document.get("kind")) not in _KINDS or not manifests.is_read(document):
            raise InputError(f"each document must be one of {', '.join(_KINDS)}")
        name = document["kind"]
        kind = _KINDS[document["kind"]]
        metadata = document.get("metadata")
        if not isinstance(metadata, dict) or not metadata.get("name"):
            raise InputError(f"a {name} lacks metadata.name")
        if name in _CLUSTER_KINDS and not cluster_policies:
            raise InputError(f"the controller enforces {name} only with --enable-anp")
        if reason := validation.rejection(document):
            raise InputError(f"{name} {metadata['name']}: {reason}")
        namespace = metadata.get("namespace") or question.namespace or "default"
        metadata = {key: metadata[key] for key in ("name", "labels", "annotations") if key in metadata}
        metadata["namespace"] = namespace if kind.resource.namespaced else ""
        try:
            value = convert({**document, "metadata": metadata}, kind.type)
        except msgspec.ValidationError as error:
            raise InputError(f"{name} {metadata['name']}: {error}") from error
        if "/" in value.metadata.name + value.metadata.namespace:
            raise InputError(f"{name} {value.metadata.key}: a name or namespace cannot contain a slash")
        if not viewer.sees(value.metadata.namespace):
            raise Rejected(403, f"{name} {value.metadata.key} is not in one of your namespaces.")
        yield _Policy(kind, value.metadata.key, value)


@contextlib.contextmanager
def _with_policies(state: ControllerState, policies: Sequence[_Policy], *, delete: bool) -> Iterator[None]:
    before = [state.world.get(policy.kind.resource.kind, policy.key) for policy in policies]
    try:
        for policy in policies:
            state.source.apply(policy.kind.resource, policy.key, None if delete else policy.value)
        state.reactor.settle()
        yield
    finally:
        for policy, value in zip(policies, before):
            state.source.apply(policy.kind.resource, policy.key, value)
        state.reactor.settle()


def _warnings(state: ControllerState, policies: Iterable[_Policy]) -> Iterator[str]:
    """Yield the warnings that the controller would put on the policies."""
    for policy in policies:
        kind = policy.kind.resource.kind
        events = (item for item in state.engine.desired.items(kind, policy.key) if isinstance(item, Event))
        yield from (f"{kind} {policy.key}: {event.message}" for event in events if event.type == "Warning")


# -- the connections


def _subjects(state: ControllerState, keys: Set[str]) -> set[str]:
    """Return the ports that have an ACL of one of these policies. No other port's verdicts can change."""
    desired = state.engine.desired
    reach = Reach(state.engine)
    groups = set()
    for table, key in desired.row_keys():
        if table == "ACL" and any(unit.key in keys for unit in desired.units_of_row(table, key)):
            row = desired.row(table, key)
            if row is not None and row.parent is not None:
                groups.add(str(row.parent.key))
    return {port for group in groups for port in reach.ports(group)}


def _reads_other_pods(policy: _Policy) -> bool:
    """Return whether a NetworkPolicy's verdict can depend on the labels or port names in another namespace."""
    spec = policy.value.spec
    selectors = []
    for rule in (*(spec.ingress or ()), *(spec.egress or ())):
        for peer in rule.peers or ():
            if peer.namespace_selector is not None:
                selectors += [peer.namespace_selector, peer.pod_selector]
    has_terms = any(selector.match_labels or selector.match_expressions for selector in selectors if selector)
    ports = (port.port for rule in spec.egress or () for port in rule.ports or ())
    return has_terms or any(isinstance(port, str) for port in ports)


def _has_hidden_pod(flow: Flow, topology: Topology) -> bool:
    """Return whether an end that a tenant sees as a plain address belongs to a pod."""
    addresses = (end.address for end in (flow.source, flow.destination) if not end.pod)
    return any(port.kind == "pod" for address in addresses for port in topology.holders(address))


def _of_flows(recent: Iterable[Flow]) -> Iterator[_Check]:
    for flow in recent:
        source = flow.source
        target = flow.destination
        seen = Seen(
            source=source, destination=target, protocol=flow.protocol, nodes=frozenset(), count=1, last=flow.time
        )
        ends = (workload_text(source), workload_text(target))
        yield _Check(Change(*ends, seen.port, False, max(flow.packets, 1)), seen)


def _of_pairs(checker: Checker, viewer: Viewer, subjects: Set[str]) -> Iterator[_Check]:
    """Yield the connections to and from the subjects, those inside a namespace first.

    A tenant gets only pairs of their own pods. With others, selectors would reveal the labels of other tenants' pods.
    """
    alike: dict[object, _Workload] = {}
    for key, end in checker.topology.pods.items():
        pod = checker.topology.reader.get(Pod, key)
        if pod is not None and viewer.sees(pod.metadata.namespace):
            name = f"{pod.metadata.namespace}/{workload_of(pod)[1]}"
            labels = frozenset(pod.metadata.all_labels().items())
            key_of_alike = (name, labels, end.switch, end.ports, end.port in subjects)
            alike.setdefault(key_of_alike, _Workload(name, pod.metadata.namespace, end))
    workloads = list(alike.values())
    selected = [workload for workload in workloads if workload.end.port in subjects]
    for same_namespace in (True, False):
        for subject, other in itertools.product(selected, workloads):
            if subject is other or (subject.namespace == other.namespace) != same_namespace:
                continue
            yield from _checks_between(other, subject)
            if other.end.port not in subjects:  # otherwise the reverse is yielded for that pod
                yield from _checks_between(subject, other)


def _checks_between(source: _Workload, target: _Workload) -> Iterator[_Check]:
    for protocol, port in target.end.ports or (("icmp", 0),):
        text = f"{protocol}/{port}" if port else protocol
        yield _Check(Change(source.name, target.name, text, False), (source.end, Target(target.end, protocol, port)))


def _allows(replay: Replay, check: _Check) -> bool | None:
    """Return whether a state allows a connection, or None for a flow whose pod is gone."""
    if isinstance(check.connection, Seen):
        return replay.allows(check.connection)
    return all(path.arrives for path in replay.checker.paths(*check.connection))


former_names(
    __name__,
    MOST_BYTES="MAX_BYTES",
    MOST_POLICIES="MAX_POLICIES",
    MOST_DEPTH="MAX_DEPTH",
    MOST_CHECKS="MAX_CHECKS",
    MOST_SHOWN="MAX_SHOWN",
)
