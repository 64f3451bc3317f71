"""Traces a connection for the console, and removes from the result what a tenant may not see.

An operator's trace runs ovn-trace where that is possible. Every other trace evaluates the controller's desired rows, as
`ovnbridge policy check` does. So a tenant cannot make the console read OVN SB again and again.
"""

from __future__ import annotations

import re
import shlex
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from ovnbridge.console.access import Rejected
from ovnbridge.console.graph import visible
from ovnbridge.console.snapshot import Snapshot
from ovnbridge.console.viewer import Viewer
from ovnbridge.model.address import host_family
from ovnbridge.model.flows.workload import workload_of
from ovnbridge.model.kube import Pod
from ovnbridge.operations.paths.evaluate import Unreadable
from ovnbridge.operations.paths.path import Path, Place, Verdict
from ovnbridge.operations.paths.reachability import End
from ovnbridge.operations.paths.topology import Topology
from ovnbridge.operations.paths.walk import Walker
from ovnbridge.operations.policy.endpoints import Ends
from ovnbridge.operations.policy.network import WantedNetwork
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.tracing.endpoints import first_flow
from ovnbridge.operations.tracing.trace import Tracer

_POLICY_NOTE: Final = re.compile(r"(?:leaving|entering) \S+(?:, after load balancing)?: NetworkPolicy ([^/\s]+)/")
_FOREIGN_RULE: Final = "a rule outside your namespaces applies"
_ENDINGS: Final = {"delivered": "to {}", "dropped": "on its way to {}", "unanswered": "{} does not answer"}
_SIMULATED: Final = "This trace evaluates the rows that the controller wants in OVN. It does not apply NAT rules."


class Question(msgspec.Struct, frozen=True):
    """A connection as `policy check` takes it. `vpc` tells apart pods that have the same source address.

    `family` is 4 or 6, or 0 for the first that both ends have. If a pod is gone, one of its workload takes its place.
    """

    source: str
    target: str
    port: str
    vpc: str = ""
    family: Literal[0, 4, 6] = 0
    source_workload: str = ""
    target_workload: str = ""


class Trace(msgspec.Struct, frozen=True, kw_only=True):
    """The answer of `/api/trace`: the path of the first packet, or a failing one if a Service has several.

    `sender` and `receiver` are pods as `namespace/name`, or "".
    """

    source: str
    target: str
    port: str
    verdict: Verdict
    text: str
    hops: tuple[Place, ...]
    sender: str
    receiver: str
    notes: tuple[str, ...]
    command: str


def trace(snapshot: Snapshot, question: Question, viewer: Viewer, *, seen: bool) -> Trace:
    """Trace a connection. `seen` says that the viewer has it among their flows. Raises InputError and Rejected."""
    if viewer.is_tenant:
        _check_tenant(question, viewer, seen=seen)
    run = None if viewer.is_tenant else snapshot.ovn_trace
    tracer = Tracer(snapshot.state, run) if run is not None else None
    topology = tracer.topology if tracer is not None else Topology(snapshot.state)
    network = tracer or WantedNetwork(topology)
    walker = Walker(topology, network, network.eip_entry)
    ends = Ends(snapshot.state, topology.reach, "", topology)
    asked = question
    question = _with_present_pods(topology, question)
    replaced = [f"{gone} is gone, so {pod} takes its place." for gone, pod in _replacements(asked, question)]
    try:
        source = _in_family(_source(topology, ends, question), question.family)
        paths = []
        for target in ends.targets(question.target, question.port, source):
            flow = first_flow(source, target.end, target.protocol, target.port)
            paths += [(path, target) for path in walker.paths(source, target.end, flow)]
    except Unreadable as error:
        match = "a rule" if viewer.is_tenant else f"the match {error}"
        raise InputError(f"cannot evaluate {match}: use `kubectl ko trace`, which queries OVN") from error
    except InputError as error:
        if not viewer.is_tenant:
            raise
        raise InputError("cannot trace this: check that the pods or the Service exist and have the port") from error
    path, target = min(paths, key=lambda pair: pair[0].arrives)
    port = [target.protocol, str(target.port)] if target.port else [target.protocol]
    notes = [*path.limits, *(tracer.limits if tracer else [_SIMULATED])]
    if len(paths) > 1:
        reached = sum(backend_path.arrives for backend_path, _ in paths)
        notes.insert(0, f"{reached} of {len(paths)} backends can be reached.")
    if tracer and source.port:
        # The command traces IPv4 between dual-stack pods, unless it gets an address.
        destination = target.end.address(6) if question.family == 6 else question.target
        words = ["trace", source.name, destination, *port]
    else:
        words = ["policy", "check", question.source, question.target, question.port]
    result = Trace(
        source=source.name,
        target=target.end.name,
        port="/".join(port),
        verdict=path.verdict,
        text=path.text,
        hops=path.places,
        sender=source.name if source.port else "",
        receiver=_receiver(topology, path, source, target.end) or "",
        notes=tuple(notes),
        command=shlex.join(["kubectl", "ko", *words]),
    )
    if viewer.is_tenant:
        result = _for_tenant(result, path, question, snapshot, viewer)
    return replace(result, notes=(*replaced, *result.notes))


def _with_present_pods(topology: Topology, question: Question) -> Question:
    def present(key: str, workload: str) -> str:
        if key in topology.pods or not workload:
            return key
        namespace = key.partition("/")[0]
        pods = (topology.reader.get(Pod, name) for name in sorted(topology.pods) if name.startswith(f"{namespace}/"))
        return next((pod.metadata.key for pod in pods if pod is not None and workload_of(pod)[1] == workload), key)

    source = present(question.source, question.source_workload)
    present_target = present(question.target, question.target_workload)
    return replace(question, source=source, target=present_target)


def _replacements(asked: Question, traced: Question) -> list[tuple[str, str]]:
    pairs = (asked.source, traced.source), (asked.target, traced.target)
    return [(gone, pod) for gone, pod in pairs if gone != pod]


def _in_family(source: End, family: int) -> End:
    """Raises InputError."""
    if not family:
        return source
    if not source.address(family):
        raise InputError(f"{source.name} has no IPv{family} address")
    return replace(source, addresses=(source.address(family),))


def _source(topology: Topology, ends: Ends, question: Question) -> End:
    port = topology.holder(question.source, question.vpc) if question.vpc else None
    if port is not None and port.kind == "pod":
        return End(port.owner, (question.source,), port.name, port.switch, node=port.node)
    return ends.end(question.source)


def _receiver(topology: Topology, path: Path, source: End, target: End) -> str | None:
    """Return the pod that gets the packet or was meant to, or None."""
    if path.receiver.startswith("pod "):
        return path.receiver.removeprefix("pod ")
    port = topology.ports.get(target.port) or topology.holder(path.flow.target, topology.vpc(source.switch))
    return port.owner if port is not None and port.kind == "pod" else None


def _check_tenant(question: Question, viewer: Viewer, *, seen: bool) -> None:
    """Allow a tenant's own names and plain addresses. A connection from an address must be one of their flows."""
    for text in (question.source, question.target):
        if host_family(text) is None and (text.count("/") != 1 or not viewer.sees_key(text)):
            raise Rejected(403, f"{text}: give NAMESPACE/NAME in one of your namespaces, or an address.")
    if host_family(question.source) is not None and not seen:
        raise Rejected(403, "A trace starts at one of your pods, or repeats one of your recent flows.")


def _for_tenant(result: Trace, path: Path, question: Question, snapshot: Snapshot, viewer: Viewer) -> Trace:
    """Rebuild a trace from the parts that are known to be the tenant's. Free text may name anything, and is dropped."""
    networks = {(item.kind.lower(), item.name) for item in visible(snapshot.graph, viewer).items}

    def hop(place: Place) -> Place:
        name = place.name if (place.kind, place.name) in networks else ""
        if place.kind != "subnet":
            return Place(place.kind, name, ())
        notes = (note if _is_own(note, viewer) else _FOREIGN_RULE for note in place.notes)
        return Place(place.kind, name, tuple(dict.fromkeys(notes)))

    return replace(
        result,
        source=question.source,
        target=question.target,
        text=_ENDINGS[path.verdict].format(question.target),
        hops=tuple(map(hop, result.hops)),
        sender=result.sender if viewer.sees_key(result.sender) else "",
        receiver=result.receiver if viewer.sees_key(result.receiver) else "",
        notes=(_SIMULATED,),
    )


def _is_own(note: str, viewer: Viewer) -> bool:
    named = _POLICY_NOTE.match(note)
    return named is not None and viewer.sees(named[1])
