"""The commands for people: `plan`, `explain`, `status`, `trace`, and those that other modules bring."""

from __future__ import annotations

import argparse
import asyncio
import os
import shlex
import sys
from collections.abc import Callable, Coroutine, Mapping, Sequence
from pathlib import Path
from typing import Any, NoReturn

from ovnbridge.controller import SB_COLUMNS, ControllerState
from ovnbridge.model.text import printable
from ovnbridge.observe.log import configure
from ovnbridge.operations import (
    archive,
    doctor,
    node_report,
    obstacles,
    policy_command,
    status,
    sysdump,
    trace,
    uninstall,
)
from ovnbridge.operations.dry_run import dry_run
from ovnbridge.operations.explain import (
    explain_object,
    explain_row,
    find_kind,
    find_table,
    object_key,
    of_southbound,
    rows_named,
    unknown,
)
from ovnbridge.operations.inputs import FLAGS_TOO, InputError, Notes, from_files
from ovnbridge.operations.live import from_cluster, open_connection
from ovnbridge.operations.report import PlanReport
from ovnbridge.operations.words import as_json, as_text, key_text, not_examined
from ovnbridge.roles.controller_flags import FLAGS, compile_options, flag_problems, flags_of
from ovnbridge.roles.ovn import northbound_remotes, southbound_remotes, tls_files
from ovnbridge.settings import FLAGS_VARIABLE, KLOG_FLAGS, parse

_FAILED = 1
_DIFFERENT = 2
_AGAIN_SECONDS = 2.0


def add_commands(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add all commands of this package."""
    plan = subparsers.add_parser(
        "plan",
        help="what the controller, or with --node a node's agent, would write; exit status 2 when that is not nothing",
        description=FLAGS_TOO,
    )
    _add_inputs(plan)
    node_report.add_arguments(plan)
    plan.set_defaults(run=_runner(_plan))
    explain = subparsers.add_parser(
        "explain",
        help="why a row is there (TABLE NAME), or what comes of an object (KIND [NAMESPACE/]NAME)",
        description=FLAGS_TOO,
    )
    explain.add_argument("what", metavar="TABLE|KIND")
    explain.add_argument(
        "name", metavar="NAME", help="a row's natural key or parts of it, with | between; an object's name"
    )
    _add_inputs(explain)
    node_report.add_arguments(explain)
    explain.set_defaults(run=_runner(_explain))
    seen = subparsers.add_parser(
        "status",
        help="one screen: what runs, what does not and why, addresses left; exit status 2 for trouble",
    )
    _add_inputs(seen)
    seen.add_argument("--wait", type=float, default=0, metavar="SECONDS", help="look again until all is well")
    seen.add_argument("-n", "--namespace", default="kube-system", help="where ovnbridge is installed")
    seen.set_defaults(run=_runner(_status))
    path = subparsers.add_parser(
        "trace",
        help="where a pod's packet goes, hop by hop, and what stops it",
        description="FROM is [NAMESPACE/]POD or node//NODE; TO is an address, a pod or a node. " + FLAGS_TOO,
    )
    path.add_argument("source", metavar="FROM")
    path.add_argument("target", metavar="TO")
    path.add_argument("protocol", nargs="?", default="icmp", choices=("icmp", "tcp", "udp", "arp"))
    path.add_argument("port", nargs="?", type=int, default=0)
    path.add_argument("--ovn-trace", action="store_true", help="ovn-trace's own text as well")
    _add_inputs(path)
    path.set_defaults(run=_runner(_trace))
    doctor.add_command(subparsers, _add_inputs, _runner, _state)
    policy_command.add_command(subparsers, _add_inputs, _runner, _compiled)
    sysdump.add_command(subparsers, _runner, _sources)
    uninstall.add_command(subparsers)


def _add_inputs(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--from-dir", type=Path, help="read the YAML and JSON files of this directory, or a sysdump")
    parser.add_argument("--nb", help="NB database: with --from-dir a file (or its JSON dump), else remotes")
    parser.add_argument("--sb", default="", help="SB database: with --from-dir a file (or its JSON dump), else remotes")
    parser.add_argument("--kubeconfig", default="", help="cluster to read when there is no --from-dir")
    parser.add_argument("--output", choices=("text", "json"), default="text")

    def error(message: str) -> NoReturn:
        parser.print_usage(sys.stderr)
        parser.exit(_FAILED, f"{parser.prog}: error: {message}\n")  # argparse's status 2 would say "not empty"

    parser.error = error  # type: ignore[method-assign]


def _runner(command: Callable[[argparse.Namespace], Coroutine[Any, Any, int]]) -> Callable[[argparse.Namespace], int]:
    def run(values: argparse.Namespace) -> int:
        configure(verbosity=-2)  # what cannot be read is told by the command itself
        try:
            with archive.opened(values):
                return asyncio.run(command(values))
        except InputError as error:
            print(printable(f"ovnbridge: {error}"), file=sys.stderr)
            return _FAILED
        except SystemExit as error:  # a flag's bad value: status 2 would say "not empty"
            return _FAILED if error.code else 0

    return run


def _given(values: argparse.Namespace) -> list[str]:
    """The controller's flags: those of the environment, else of the controller whose container this is, and what is
    given here. Raises InputError."""
    try:
        around = shlex.split(os.environ.get(FLAGS_VARIABLE, ""))
    except ValueError as error:
        raise InputError(f"{FLAGS_VARIABLE}: {error}") from error
    if not around and getattr(values, "from_dir", None) is None:
        around = _beside()
    return [*around, *values.rest]


def _beside(path: Path = Path("/proc/1/cmdline")) -> list[str]:
    """Flags of the container's first process, if that is the controller: `kubectl ko` runs commands there."""
    try:
        return flags_of(path.read_text(errors="replace").split("\0")[:-1])
    except OSError:
        return []


def _sources(values: argparse.Namespace) -> sysdump.Sources:
    """Where `sysdump` finds what it packs. Raises InputError."""
    settings = _settings(values)
    return sysdump.Sources(
        nb=northbound_remotes(values.nb or settings.ovn_nb_addr),
        sb=southbound_remotes(values.sb or settings.ovn_sb_addr),
        tls=tls_files(settings),
        flags=tuple(_given(values)),
    )


def _settings(values: argparse.Namespace) -> argparse.Namespace:
    """The controller's flags as values. Raises InputError."""
    settings, rest = parse((*FLAGS, *KLOG_FLAGS), _given(values), prog=f"ovnbridge {values.command}")
    if rest:
        raise InputError(f"unknown arguments: {' '.join(rest)}")
    if problems := "; ".join(flag_problems(settings)):
        raise InputError(problems)
    return settings


async def _state(
    values: argparse.Namespace, sb_columns: Mapping[str, Sequence[str]] = SB_COLUMNS, *, nb_needed: bool = True
) -> tuple[ControllerState, Notes, argparse.Namespace]:
    settings = _settings(values)
    if values.from_dir is not None:
        if not values.nb:
            raise InputError("--from-dir needs --nb FILE")
        sb = Path(values.sb) if values.sb else None
        state, notes = await from_files(values.from_dir, Path(values.nb), sb, sb_columns)
    else:
        state, notes = await from_cluster(
            values.kubeconfig,
            northbound_remotes(values.nb or settings.ovn_nb_addr),
            southbound_remotes(values.sb or settings.ovn_sb_addr),
            sb_columns,
            tls_files(settings),
            nb_needed=nb_needed,
            namespace=settings.pod_namespace,
        )
    for warning in notes.warnings:
        print(printable(f"ovnbridge: ignored: {warning}"), file=sys.stderr)
    for problem in notes.problems:
        print(printable(f"ovnbridge: cannot be read: {problem}"), file=sys.stderr)
    return state, notes, settings


async def _compiled(values: argparse.Namespace) -> ControllerState:
    """The state for questions about what the controller wants; no NB database is needed."""
    if values.from_dir is None or values.nb:
        state, _, settings = await _state(values, nb_needed=False)
    else:
        settings = _settings(values)
        state, notes = await from_files(values.from_dir, None, also=policy_command.with_workloads)
        for problem in notes.problems:
            print(f"ovnbridge: cannot be read: {problem}", file=sys.stderr)
    await dry_run(state, compile_options(settings))
    return state


async def _node_rows(values: argparse.Namespace) -> list[node_report.NodeRow]:
    if values.from_dir is not None:
        raise InputError("--node asks a running agent, and cannot read files")
    _settings(values)  # refuses unknown arguments
    return await node_report.node_rows(values.agent_port, values.node)


async def _plan_node(values: argparse.Namespace) -> int:
    rows = await _node_rows(values)
    differing = [row for row in rows if row.changes]
    if values.output == "json":
        sys.stdout.buffer.write(as_json({"operations": differing, "summary": {"rows": len(rows)}}))
    else:
        print(as_text(node_report.plan_lines(rows)))
    return _DIFFERENT if differing else 0


async def _plan(values: argparse.Namespace) -> int:
    if values.node is not None:
        return await _plan_node(values)
    state, notes, settings = await _state(values)
    report = PlanReport(state, await dry_run(state, compile_options(settings)), notes, obstacles.of_flags(settings))
    if values.output == "json":
        sys.stdout.buffer.write(as_json(report.document()))
    else:
        print(report.text())
    if notes.problems:
        return _FAILED  # without these objects the plan cannot be trusted
    return 0 if report.empty else _DIFFERENT


async def _explain(values: argparse.Namespace) -> int:
    if values.node is not None:
        found = node_report.explained(await _node_rows(values), values.what, values.name)
    else:
        found = await _explained(values)
    if values.output == "json":
        sys.stdout.buffer.write(as_json(found))
    else:
        print("\n\n".join(as_text(_text(entry)) for entry in found))
    return 0


async def _explained(values: argparse.Namespace) -> list[dict[str, Any]]:
    state, notes, settings = await _state(values)
    await dry_run(state, compile_options(settings))
    kind, table = find_kind(values.what), find_table(values.what)
    if notes.unseen and of_southbound(table, kind):
        said = not_examined(notes.unseen)
        if table is not None:
            raise InputError(said)
        print(f"ovnbridge: {said}", file=sys.stderr)
    if table is not None:
        return [explain_row(state, row) for row in rows_named(state, table, values.name)]
    if kind is not None:
        return [explain_object(state, kind, object_key(state, kind, values.name))]
    if state.unread_table(values.what) is None and (table := node_report.node_table(values.what)):
        raise InputError(f"{table} is a table of nodes: add --node NAME")
    raise unknown(state, values.what)


async def _status(values: argparse.Namespace) -> int:
    if values.from_dir is not None:
        raise InputError("status is about a running cluster; `ovnbridge doctor` reads files")
    deadline = asyncio.get_running_loop().time() + values.wait
    while True:
        facts, _, findings = await doctor.look(values, _state)
        connection = await open_connection(values.kubeconfig)
        try:
            daemons, happened = await status.read(connection, values.namespace)
        finally:
            await connection.close()
        lines, well = status.screen(facts, daemons, happened, findings)
        if well or asyncio.get_running_loop().time() >= deadline:
            print("\n".join(lines))
            return 0 if well else _DIFFERENT
        await asyncio.sleep(_AGAIN_SECONDS)


async def _trace(values: argparse.Namespace) -> int:
    if values.from_dir is not None:
        raise InputError("trace asks a running OVN SB; for objects in files there is `ovnbridge policy`")
    state, _, settings = await _state(values)
    await dry_run(state, compile_options(settings))
    tracer = trace.Tracer(state)
    packet = tracer.packet(values.source, values.target, values.protocol, values.port)
    text = await trace.ask(southbound_remotes(values.sb or settings.ovn_sb_addr), tls_files(settings), packet)
    lines, arrives = tracer.lines(packet, trace.read(text))
    print(as_text(lines))
    if values.ovn_trace:
        print(f"\n{text}")
    return 0 if arrives else _DIFFERENT


def _text(entry: Mapping[str, Any], indent: str = "") -> list[str]:
    """An explanation for people; entries of a list begin with a dash."""
    lines = []
    for name, value in entry.items():
        if name == "key" and isinstance(value, list | tuple):
            value = key_text(value)
        elif name == "rules" and isinstance(value, str):  # of a chain
            value = value.splitlines()
        if not value and value is not False and value != 0:
            lines.append(f"{indent}{name}: none")
        elif isinstance(value, dict):
            lines += [f"{indent}{name}:", *_text(value, indent + "  ")]
        elif isinstance(value, list | tuple):
            lines.append(f"{indent}{name}:")
            for part in value:
                first, *more = _text(part) if isinstance(part, dict) else [str(part)]
                lines += [f"{indent}  - {first}", *(f"{indent}    {line}" for line in more)]
        else:
            lines.append(f"{indent}{name}: {value}")
    return lines
