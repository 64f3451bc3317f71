"""`ovnbridge doctor`: reports inconsistencies, and what the controller or the operator must do about each.

It reads the inputs of `plan` and, where possible, OVN SB, the Raft state of the databases and the local node. It never
writes, because the controller must be the only writer. `--fix` requests a full comparison from the leading controller
(`POST /self-check`).
"""

from __future__ import annotations

import argparse
import asyncio
import socket
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, TypeAlias

import msgspec

from ovnbridge.compile.vpcs.isolation import exposing_subnets
from ovnbridge.controller import SB_COLUMNS, ControllerState
from ovnbridge.engine.conflicts import conflicts
from ovnbridge.engine.items import Event
from ovnbridge.engine.reader import Reader
from ovnbridge.features import FEATURES
from ovnbridge.former import former_names
from ovnbridge.kube.connection import ApiError
from ovnbridge.model.address import host_family
from ovnbridge.model.kube import Node
from ovnbridge.model.names import abridged
from ovnbridge.model.ovn import NORTHBOUND, Key
from ovnbridge.operations import loading, obstacles
from ovnbridge.operations.checks import node, observers, repair
from ovnbridge.operations.checks.cluster import examine, examine_objects
from ovnbridge.operations.checks.denied_writes import denied_writes
from ovnbridge.operations.checks.matches import switches_of_ports
from ovnbridge.operations.checks.node_facts import collect
from ovnbridge.operations.dry_run import DryRun, dry_run
from ovnbridge.operations.findings import Binding, DatabaseState, Facts, Finding, Planned, Southbound
from ovnbridge.operations.formatting import as_text, change_text, key_text, not_examined, write_text
from ovnbridge.operations.gateways import gateways
from ovnbridge.operations.loading import controller_settings
from ovnbridge.operations.plans import corrections
from ovnbridge.operations.plans.foreign import foreign_entries
from ovnbridge.operations.plans.node import AGENT_PORT
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.files import FLAGS_TOO, InputError, Malformed, Notes
from ovnbridge.operations.sources.live import Unreadable, loaded
from ovnbridge.operations.sources.servers import Servers, ThroughPods
from ovnbridge.output import NEGATIVE, Result, Runner
from ovnbridge.roles.controller_flags import compile_options
from ovnbridge.summaries import SUMMARIES

_SEVERITIES: Final = ("error", "warning", "note")
_SB_COLUMNS: Final = {
    **SB_COLUMNS,
    "Port_Binding": ("logical_port", "chassis", "up", "type"),
    "Chassis_Private": ("name", "nb_cfg"),
    "SB_Global": ("nb_cfg",),
}
_STEP: Final = "doctor"

Read: TypeAlias = Callable[
    [argparse.Namespace, Mapping[str, Sequence[str]]],
    Awaitable[tuple[ControllerState, Notes, argparse.Namespace]],
]


def add_command(
    subparsers: argparse._SubParsersAction[argparse.ArgumentParser],
    add_inputs: Callable[[argparse.ArgumentParser], None],
    runner: Runner,
    read: Read,
) -> None:
    """Add `doctor`. `read` loads the controller's state, with the given SB columns, from the inputs of `add_inputs`."""
    parser = subparsers.add_parser(
        "doctor",
        help=SUMMARIES["doctor"],
        description=FLAGS_TOO,
    )
    add_inputs(parser)
    parser.add_argument("--node", nargs="?", const=socket.gethostname().lower(), default="", metavar="NAME",
                        help="also check this host, as node NAME (default: its host name)")  # fmt: skip
    parser.add_argument("--ovs", default="unix:/run/openvswitch/db.sock", help="database of the local Open vSwitch")
    add_agent_port(parser)
    parser.add_argument("--fix", action="store_true", help="make the leading controller run its self-check")
    parser.add_argument(
        "--controller", default="", metavar="URL", help="the leading controller (default: its Lease holder)"
    )

    async def run(values: argparse.Namespace) -> Result[Any]:
        return await _doctor(values, read)

    parser.set_defaults(run=runner(run))


def add_agent_port(parser: argparse.ArgumentParser) -> None:
    """Add `--agent-port`, which `look` reads."""
    about = "port of node agents whose pods specify none; 0 skips all agents and pingers"
    parser.add_argument("--agent-port", type=int, default=AGENT_PORT, help=about)


async def look(values: argparse.Namespace, read: Read) -> tuple[Facts, Notes, list[Finding]]:
    """Take a snapshot of the cluster and run the cluster-wide checks on it."""
    state, notes, settings = await read(values, _SB_COLUMNS)
    southbound = southbound_of(state.southbound.database.rows) if state.southbound is not None else None
    if values.from_dir is not None:
        facts = await gather(state, notes, settings, southbound)
        has_nb = bool(values.nb)
    else:
        servers = loading.servers_of(values, settings)
        facts = await gather(state, notes, settings, southbound, await _database_states(servers))
        async with api_server.of(values).connected() as connection:
            namespace = getattr(values, "namespace", "") or settings.pod_namespace
            agent_port = getattr(values, "agent_port", AGENT_PORT)
            through_api = isinstance(servers, ThroughPods)
            facts = await observers.observed(facts, connection, namespace, agent_port, through_api=through_api)
        has_nb = bool(servers.nb)
    findings = examine(facts) if has_nb and not notes.nb_problem else examine_objects(facts)
    return facts, notes, [_unreadable(problem) for problem in notes.problems] + findings


async def _doctor(values: argparse.Namespace, read: Read) -> Result[Any]:
    if values.fix and values.from_dir is not None:
        raise InputError("--fix needs a running cluster")
    repairs = await repair.fix(values) if values.fix else {}
    facts, notes, findings = await look(values, read)
    if values.from_dir is None:
        findings += await _findings_in_logs(values)
    if values.node:
        this_node = facts.all("Node").get(values.node)
        if this_node is None:
            known = ", ".join(sorted(facts.all("Node"))) or "none"
            raise InputError(f"there is no node called {values.node!r}: give --node NAME (nodes: {known})")
        _require_this_host(values, this_node)
        here = node.examine(facts, await collect(facts, this_node, values.ovs, values.agent_port))
        # The local findings replace the shorter ones that the agent reported.
        local = {(finding.check, (f"Node {values.node}",)) for finding in here}
        findings = [finding for finding in findings if (finding.check, finding.objects) not in local] + here
    findings.sort(key=lambda finding: _SEVERITIES.index(finding.severity))
    document = report(findings, southbound=facts.southbound is not None, node=values.node, fix=repairs)
    status = NEGATIVE if any(finding.severity != "note" for finding in findings) else 0
    return Result(document, lambda _: text(findings, unseen=notes.unseen, fix=repairs).split("\n"), status)


def _require_this_host(values: argparse.Namespace, wanted: Node) -> None:
    """A laptop would get the findings of a broken node. Raises InputError."""
    if not isinstance(getattr(values, "servers", None), ThroughPods):
        return
    for host in filter(host_family, (entry.address for entry in wanted.status.addresses or ())):
        with (
            suppress(OSError),
            socket.create_server((host, 0), family=socket.AF_INET6 if ":" in host else socket.AF_INET),
        ):
            return
    raise InputError(f"--node examines this host, which is not node {values.node}: run the command there, or remove it")


async def _findings_in_logs(values: argparse.Namespace) -> list[Finding]:
    """Read a log on every node. `look` leaves that out, because `status` and the console call it often."""
    namespace = getattr(values, "namespace", "") or controller_settings(values).pod_namespace
    async with api_server.of(values).connected() as connection:
        try:
            return await denied_writes(connection, namespace)
        except ApiError as error:
            raise InputError(f"the Kubernetes API: {error.message}") from error


def _unreadable(problem: Malformed) -> Finding:
    return Finding(
        "unreadable-object",
        "error",
        (problem.subject,),
        problem.message,
        f"correct it (`kubectl edit {problem.subject}`); until then the controller keeps its previous configuration",
    )


async def gather(
    state: ControllerState,
    notes: Notes,
    settings: argparse.Namespace,
    southbound: Southbound | None = None,
    servers: Sequence[DatabaseState] = (),
) -> Facts:
    """Run a loaded state dry, and return the snapshot that the checks examine."""
    options = compile_options(settings)
    # Copy the objects first: the dry run adds those that it would create.
    kinds = [kind.resource.kind for kind in FEATURES.kinds]
    objects = {kind: {key: state.world.get(kind, key) for key in state.world.keys(kind)} for kind in kinds}
    run = await dry_run(state, options)
    rows = {table: _columns_by_key(state, table) for table in NORTHBOUND}
    desired = state.engine.desired
    reader = Reader(state.engine)
    failures = state.world.failures
    usage = {name: state.world.get("SubnetUsage", name) for name in state.world.keys("SubnetUsage")}
    return Facts(
        options=state.world.get("Options", "") or options,  # The dry run decides `--nb-layout=auto`.
        objects=objects,
        rows=rows,
        wanted=frozenset(desired.row_keys()),
        held=frozenset(_held_rows(state)),
        planned=planned(state, run),
        usage={name: value for name, value in usage.items() if value is not None},
        southbound=southbound,
        databases=tuple(servers),
        warnings=_warnings_by_object(state),
        unread=notes.unread,
        entries=tuple(foreign_entries(state)),
        obstacles=failures.call("Obstacles", "", _STEP, lambda: tuple(obstacles.of_objects(state)), default=()),
        switches=switches_of_ports(state.replica),
        conflicts=tuple(conflicts(desired)),
        gateways=failures.call("Gateways", "", _STEP, lambda: tuple(gateways(reader)), default=()),
        exposures=failures.call("Exposures", "", _STEP, _exposures, reader, default={}),
        failures=tuple(failures),
    )


def _columns_by_key(state: ControllerState, table: str) -> dict[Key, Mapping[str, Any]]:
    columns = {}
    for key in state.replica.keys(table):
        if row := state.replica.find(table, key):
            columns[key] = row.columns
    return columns


def _exposures(reader: Reader) -> dict[str, tuple[str, ...]]:
    exposures = {}
    for vpc in reader.keys("Vpc"):
        if subnets := exposing_subnets(reader, vpc):
            exposures[vpc] = subnets
    return exposures


def planned(state: ControllerState, run: DryRun) -> tuple[Planned, ...]:
    """Return the writes of a dry run, one for each verb and row or object.

    One-time takeover corrections are left out. They are not defects, and `plan` lists them.
    """
    is_takeover = corrections.taken_over(state)
    details: dict[tuple[str, str, str], list[str]] = {}
    for (table, key), change in run.changes:
        if is_takeover and corrections.of_row(change):
            continue
        verb = type(change).__name__.lower()
        details.setdefault((verb, table, key_text(key)), []).append(change_text(state, change))
    for (kind, key), write in run.writes:
        if is_takeover and corrections.of_write(state, kind, key, write):
            continue
        details.setdefault((write.verb, kind, key), []).append(write_text(state, kind, key, write))
    return tuple(Planned(*named, detail="; ".join(filter(None, texts))) for named, texts in details.items())


def _held_rows(state: ControllerState) -> Iterator[tuple[str, Key]]:
    for table in NORTHBOUND:
        for key in state.replica.keys(table):
            row = state.replica.find(table, key)
            if row is not None and state.engine.desired.row(table, key) is None and state.holds(table, row):
                yield table, key


def _warnings_by_object(state: ControllerState) -> dict[tuple[str, str], tuple[str, ...]]:
    """Return the Warning events that the units desire, by kind and key."""
    warnings = {}
    for kind, key in state.engine.desired.object_keys():
        items = state.engine.desired.items(kind, key)
        events = [item for item in items if isinstance(item, Event) and item.type == "Warning"]
        if events:
            warnings[kind, key] = tuple(f"{event.reason}: {event.message}" for event in events)
    return warnings


def report(findings: Sequence[Finding], *, southbound: bool, node: str, fix: Mapping[str, Any]) -> dict[str, Any]:
    """Return the findings as a JSON document."""
    counts = Counter(finding.severity for finding in findings)
    return {
        "findings": [msgspec.to_builtins(finding) for finding in findings],
        "summary": {severity: counts[severity] for severity in _SEVERITIES},
        "examined": {"southbound": southbound, "node": node or None},
        "fix": dict(fix) or None,
    }


def text(findings: Sequence[Finding], *, unseen: str, fix: Mapping[str, Any]) -> str:
    """Format the findings as text. `unseen` is the reason why OVN SB was not examined, or ""."""
    lines = [_repair_summary(fix)] if fix else []
    lines += [finding.text() for finding in findings if finding.severity != "note"]
    for finding in findings:
        if finding.severity == "note":
            lines.append(f"note: {finding.check}: {abridged(finding.objects)}: {finding.message} ({finding.action})")
    if unseen:
        lines.append(not_examined(unseen))
    counts = Counter(finding.severity for finding in findings)
    lines.append(", ".join(_counted(counts[severity], severity) for severity in _SEVERITIES))
    return as_text(lines)


def _repair_summary(fix: Mapping[str, Any]) -> str:
    """Summarise the repairs of a self-check in one line."""
    repaired = sum(fix["drift"].values()) + sum(fix["differences"].values())
    done = f"{repaired} repaired" if repaired else "nothing to repair"
    return f"{fix['controller']} compared {_counted(fix['rows'], 'row')}: {done}"


def _counted(number: int, noun: str) -> str:
    return f"{number} {noun}" + ("" if number == 1 else "s")


# -- OVN SB and the servers


async def _database_states(servers: Servers) -> list[DatabaseState]:
    """Query the state of each NB and SB server."""
    named = {"OVN_Northbound": servers.nb, "OVN_Southbound": servers.sb}
    return await asyncio.gather(*(_database_state(servers, name, remote) for name in named for remote in named[name]))


def southbound_of(rows: Mapping[str, Mapping[str, Mapping[str, Any]]]) -> Southbound:
    """Extract the chassis and port bindings from replicated SB rows."""
    names = {uuid: row["name"] for uuid, row in rows["Chassis"].items()}
    bindings = {
        row["logical_port"]: Binding(names.get(row["chassis"] or "", ""), bool(row.get("up")))
        for row in rows["Port_Binding"].values()
        if row["type"] in ("", "chassisredirect")
    }
    return Southbound(
        {row["name"]: row["hostname"] for row in rows["Chassis"].values()},
        bindings,
        next((row["nb_cfg"] for row in rows.get("SB_Global", {}).values()), None),
        {row["name"]: row["nb_cfg"] for row in rows.get("Chassis_Private", {}).values() if "nb_cfg" in row},
    )


async def _database_state(servers: Servers, name: str, remote: str) -> DatabaseState:
    """Read a server's state from its `_Server` database, which is available even without a Raft leader."""
    columns = {"Database": ("name", "model", "connected", "leader")}
    database = servers.client("_Server", [remote], columns)
    try:
        async with loaded(database, [remote]):
            row = next((row for row in database.rows["Database"].values() if row["name"] == name), None)
    except Unreadable as error:
        failure = str(error).removeprefix(f"{remote}: ")
        return DatabaseState(name, remote, reached=False, reason=failure)
    if row is None:
        return DatabaseState(name, remote, reached=False, reason=f"the server has no database {name}")
    clustered = row["model"] == "clustered"
    return DatabaseState(name, remote, True, clustered, bool(row["connected"]), bool(row["leader"]))


former_names(__name__, fix="ovnbridge.operations.checks.repair:fix")
