"""`ovnbridge policy`: shows which connections are allowed, why, and what a manifest would change.

It reads a running cluster or YAML files, compiles them as the controller does, and traces connections through the
resulting rows (`network.py`). It writes nothing.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any, TypeAlias

import msgspec

from ovnbridge.compile.workloads.holder import alive
from ovnbridge.controller import ControllerState
from ovnbridge.engine.items import Event
from ovnbridge.engine.reader import Reader
from ovnbridge.features import FEATURES
from ovnbridge.former import former_names
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import abridged
from ovnbridge.operations.flows.command import add_agent_port
from ovnbridge.operations.flows.tally import Seen, Tally
from ovnbridge.operations.flows.text import name_of, time_text
from ovnbridge.operations.paths.reachability import Reach
from ovnbridge.operations.policy import recent
from ovnbridge.operations.policy.check import Checker, check
from ovnbridge.operations.policy.endpoints import Target
from ovnbridge.operations.policy.selectors import read_selectors
from ovnbridge.operations.policy.suggest import manifest
from ovnbridge.operations.policy.suggestion import Suggestion, parse_cidrs
from ovnbridge.operations.sources import manifests
from ovnbridge.operations.sources.files import InputError, Json, read_manifests
from ovnbridge.output import NEGATIVE, Result, Runner, remark
from ovnbridge.summaries import SUMMARIES

State: TypeAlias = Callable[[argparse.Namespace], Coroutine[Any, Any, ControllerState]]
Flow: TypeAlias = tuple[str, str, str]
"""The source, the destination, and the port in the form `tcp/80`."""


class Cell(msgspec.Struct, frozen=True, rename={"source": "from", "target": "to"}):
    """One connection of `policy matrix`."""

    source: str
    target: str
    port: str
    allowed: bool


class Changed(msgspec.Struct, frozen=True, omit_defaults=True, rename={"source": "from", "target": "to"}):
    """One connection of `policy diff`. `seen` counts the recent connections of this kind that the change would cut."""

    source: str
    target: str
    port: str
    opens: bool
    seen: int = 0
    last_seen: datetime | None = None


def add_command(
    subparsers: argparse._SubParsersAction[argparse.ArgumentParser],
    add_inputs: Callable[[argparse.ArgumentParser], None],
    runner: Runner,
    compiled: State,
) -> None:
    """Add `policy check`, `policy matrix`, `policy diff` and `policy suggest`."""
    parser = subparsers.add_parser("policy", help=SUMMARIES["policy"])
    commands = parser.add_subparsers(dest="policy_command", metavar="COMMAND", required=True)
    single = commands.add_parser("check", help="check one connection; exit status 2 if it is denied")
    single.add_argument("source", metavar="FROM", help="[namespace/]pod or workload, node or address")
    single.add_argument("target", metavar="TO", help="as FROM, or a Service or its address")
    single.add_argument("port", metavar="PORT", help="80, http, udp/53, udp 53 or icmp")
    single.add_argument("-n", "--namespace", default="", help="namespace for unqualified names (default: default)")
    matrix = commands.add_parser("matrix", help="check all pairs of pods, on the ports that their containers declare")
    change = commands.add_parser(
        "diff", help="list the connections that would open or close if a manifest were applied, or deleted"
    )
    change.add_argument("manifest", type=Path, metavar="FILE")
    change.add_argument("--delete", action="store_true", help="simulate deleting the manifest's objects")
    for command in (matrix, change):
        command.add_argument(
            "-n", "--namespace", default="", help="show only connections from or to pods of this namespace"
        )
        command.add_argument("--port", default="", help="check this port of all pods instead")

    suggest = commands.add_parser("suggest", help="write the NetworkPolicies that allow exactly the recorded flows")
    suggest.add_argument("-n", "--namespace", required=True, help="the namespace to write policies for")
    suggest.add_argument("--dry-run", action="store_true", help="annotate the policies, so that they drop nothing")
    about = "allow this whole CIDR in place of the recorded addresses in it; can be repeated"
    suggest.add_argument("--cidr", action="append", default=[], help=about)

    async def run_diff(values: argparse.Namespace) -> Result[Any]:
        state = await compiled(values)
        return _diff(values, state, await _recent_flows(values, state))

    async def run_suggest(values: argparse.Namespace) -> Result[Any]:
        return await _suggest(values, compiled)

    for command, run in ((change, run_diff), (suggest, run_suggest)):
        recent.add_arguments(command)
        add_agent_port(command)
        add_inputs(command)
        command.set_defaults(run=runner(run))
    suggest.set_defaults(prints_manifests=True)

    def with_state(work: Callable[[argparse.Namespace, ControllerState], Result[Any]]) -> Callable[..., int]:
        async def run(values: argparse.Namespace) -> Result[Any]:
            return work(values, await compiled(values))

        return runner(run)

    for command, work in ((single, _check), (matrix, _matrix)):
        add_inputs(command)
        command.set_defaults(run=with_state(work))


def _check(values: argparse.Namespace, state: ControllerState) -> Result[Any]:
    return check(Checker(state, values.namespace), values.source, values.target, values.port)


def _check_pairs(values: argparse.Namespace, state: ControllerState) -> dict[Flow, bool]:
    """Check the connections between all pairs of pods."""
    checker = Checker(state, values.namespace)
    pods = list(checker.topology.pods.values())
    allowed: dict[Flow, bool] = {}
    for target in pods:
        declared = target.ports or (("icmp", 0),)
        ports = checker.ends.ports(target, values.port) if values.port else declared
        for source in pods:
            in_namespace = any(end.name.startswith(f"{values.namespace}/") for end in (source, target))
            if source is target or (values.namespace and not in_namespace):
                continue
            for protocol, port in ports:
                flow = (source.name, target.name, f"{protocol}/{port}" if port else protocol)
                allowed[flow] = all(path.arrives for path in checker.paths(source, Target(target, protocol, port)))
    return allowed


def _check_pairs_or_explain(values: argparse.Namespace, state: ControllerState) -> dict[Flow, bool]:
    """Report the pods that are skipped, then check all pairs of the others. Raises InputError if there is no pair."""
    reach = Reach(state.engine)
    all_pods = Reader(state.engine).all(Pod)
    pods = {
        pod.metadata.key: pod for pod in all_pods if alive(pod) and values.namespace in ("", pod.metadata.namespace)
    }
    if hosts := [key for key, pod in pods.items() if pod.spec.host_network]:
        remark(f"ignored: pods on the host network, which policies do not select: {abridged(hosts, 10)}")
    for key in pods:
        if key not in hosts and reach.pod(key) is None:
            events = (item for item in state.engine.desired.items("Pod", key) if isinstance(item, Event))
            why = "; ".join(event.message for event in events if event.type == "Warning")
            remark(f"ignored: pod {key}, which gets no port in OVN" + (f": {why}" if why else ""))
    if flows := _check_pairs(values, state):
        return flows
    names = [end.name for end in reach.pods()]
    where = f" in namespace {values.namespace}" if values.namespace else ""
    if len(names) < 2 or not pods.keys() & names:
        listed = abridged(names) or "none"
        raise InputError(
            f"no connection to check{where}: two pods or workloads with a port are required (found: {listed})"
        )
    raise InputError(f"no container{where} has a port called {values.port}: give --port a number")


def _matrix(values: argparse.Namespace, state: ControllerState) -> Result[Any]:
    return Result(
        [Cell(*flow, allowed) for flow, allowed in _check_pairs_or_explain(values, state).items()], _matrix_lines
    )


def _matrix_lines(matrix: Sequence[Cell]) -> Iterator[str]:
    """Format the matrix, with a row per source and a column per target.

    A cell is `.` if all ports are open, `X` if none is, and otherwise lists the open ports.
    """
    sources = sorted({cell.source for cell in matrix})
    targets = sorted({cell.target for cell in matrix})
    cells: dict[tuple[str, str], list[Cell]] = {}
    for cell in matrix:
        cells.setdefault((cell.source, cell.target), []).append(cell)
    rows = [["from \\ to", *targets]]
    for source in sources:
        rows.append([source, *(_cell(cells.get((source, target), [])) for target in targets)])
    widths = [max(map(len, column)) for column in zip(*rows)]
    for row in rows:
        yield "  ".join(text.ljust(width) for text, width in zip(row, widths)).rstrip()


def _cell(ports: Sequence[Cell]) -> str:
    opened = [cell.port for cell in ports if cell.allowed]
    if not ports:
        return "-"
    return "." if len(opened) == len(ports) else ",".join(opened) or "X"


async def _suggest(values: argparse.Namespace, compiled: State) -> Result[Any]:
    if not values.namespace:
        raise InputError("--namespace must not be empty")
    cidrs = parse_cidrs(values.cidr)
    tally = Tally()
    state = await compiled(values)
    for message in (*await recent.read_into(tally.add, values, state.world), *tally.warnings()):
        remark(message)
    suggestion = Suggestion(tally, values.namespace)
    selectors = await read_selectors(values, suggestion.pods())
    policies, warnings = suggestion.policies(state, selectors, cidrs, dry_run=values.dry_run)
    for warning in ("connections outside the records get no rule", *warnings):
        remark(warning)
    return Result({"apiVersion": "v1", "kind": "List", "items": policies}, manifest)


async def _recent_flows(values: argparse.Namespace, state: ControllerState) -> Tally:
    """Return the recorded connections that `policy diff` checks. It also works without them, unless asked for some."""
    tally = Tally(apart=lambda end: state.world.get("Pod", f"{end.namespace}/{end.pod}") is not None)
    is_required = bool(values.flows or values.since or values.until)
    try:
        wanted = is_required or recent.exist(values, state)
        messages = await recent.read_into(tally.add, values, state.world) if wanted else []
    except InputError as error:
        if is_required:
            raise
        messages = [str(error)]
    for message in (*messages, *tally.warnings()):
        remark(f"flow records: {message}")
    if midstream := sum(seen.count for seen in tally.midstream()):
        remark(f"not checked: {midstream} connections that were open before the records began")
    return tally


def _replayed_verdicts(state: ControllerState, connections: Sequence[Seen]) -> list[bool | None]:
    return list(map(recent.Replay(state).allows, connections)) if connections else []


def _with_cut(changed: Iterable[Changed], cut: Iterable[Seen]) -> list[Changed]:
    """Add the recorded connections that close. They can have other ends and ports than the pairs of pods."""
    by_connection = {(change.source, change.target, change.port): change for change in changed}
    for seen in cut:
        key = (name_of(seen.source), name_of(seen.destination), seen.port)
        known = by_connection.get(key) or Changed(*key, opens=False)
        last = max(seen.last, known.last_seen or seen.last)
        by_connection[key] = Changed(*key, opens=False, seen=known.seen + seen.count, last_seen=last)
    return [by_connection[key] for key in sorted(by_connection)]


def _diff(values: argparse.Namespace, state: ControllerState, tally: Tally) -> Result[Any]:
    """Apply the manifest to the offline state, and return the connections whose verdict changes."""
    connections = tally.passed()
    before = _check_pairs_or_explain(values, state)
    allowed_before = _replayed_verdicts(state, connections)
    kinds = {kind.resource.kind: kind for kind in FEATURES.kinds}
    changes = list(_applicable(read_manifests(values.manifest), state, values.namespace or "default"))
    if not changes:
        raise InputError(f"{values.manifest}: no object in it affects the network")
    for document in changes:
        kind = kinds[document["kind"]]
        if kind.resource.namespaced:
            document["metadata"].setdefault("namespace", values.namespace or "default")
        try:
            value = convert(document, kind.type)
        except msgspec.ValidationError as error:
            name = document["metadata"]["name"]
            raise InputError(f"{values.manifest}: {kind.resource.kind} {name}: {error}") from error
        state.source.apply(kind.resource, value.metadata.key, None if values.delete else value)
    state.reactor.settle()
    after = sorted(_check_pairs(values, state).items())
    changed = [Changed(*flow, allowed) for flow, allowed in after if before.get(flow, allowed) != allowed]
    verdicts = list(zip(connections, allowed_before, _replayed_verdicts(state, connections), strict=True))
    if unknown := sum(seen.count for seen, was, now in verdicts if was is None or now is None):
        reasons = "workloads that are gone, of other protocols, or of very many outside addresses"
        remark(f"not checked: {unknown} recent connections of {reasons}")
    changed = _with_cut(changed, (seen for seen, was, now in verdicts if was and now is False))
    return Result(changed, partial(_change_lines, dated=len(tally.days) > 1), NEGATIVE if changed else 0)


def _applicable(objects: Iterable[Json], state: ControllerState, namespace: str) -> Iterator[Json]:
    """Yield the objects of a manifest that affect the state. A workload is replaced by the pod that represents it."""
    for document in objects:
        if "metadata" not in document:
            continue
        name = document["metadata"]["name"]
        pod = manifests.pod_of(document, namespace)
        if pod is not None and state.world.get("Pod", f"{pod['metadata']['namespace']}/{name}") is not None:
            yield pod
        elif pod is not None:
            remark(f"ignored: {document['kind']} {name}: only connections between the present pods are compared")
        elif manifests.is_read(document):
            yield document
        else:
            remark(f"ignored: {manifests.kind_text(document)} {name}: ovnbridge does not read this kind")


def _change_lines(changed: Sequence[Changed], *, dated: bool) -> list[str]:
    lines = [
        f"{'opens ' if change.opens else 'closes'} {change.source} → {change.target} {change.port}"
        for change in changed
    ]
    if cut := [(change, change.last_seen) for change in changed if change.last_seen is not None]:
        lines += ["", "recent flows that it would cut:"]
        for change, last in cut:
            count = f"{change.seen} connections, the last" if change.seen > 1 else "1 connection"
            lines.append(
                f"  {change.source} → {change.target} {change.port}: {count} at {time_text(last, dated=dated)}"
            )
    return lines or ["no connection opens or closes"]


former_names(__name__, with_workloads="ovnbridge.compat.unused:with_workloads")
