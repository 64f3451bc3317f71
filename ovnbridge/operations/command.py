"""Registers the operator commands, and implements `plan`, `explain`, `status` and `trace`."""

from __future__ import annotations

import argparse
import asyncio
import functools
import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from ovnbridge import output
from ovnbridge.controller import ControllerState
from ovnbridge.engine.failures import DECODING, is_contained
from ovnbridge.observe.log import configure
from ovnbridge.operations import doctor, loading, obstacles, status, sysdump, uninstall
from ovnbridge.operations.dry_run import dry_run
from ovnbridge.operations.flows import command as flows_command
from ovnbridge.operations.formatting import key_text, not_examined
from ovnbridge.operations.migration import command as migration_command
from ovnbridge.operations.paths.evaluate import Unreadable
from ovnbridge.operations.plans import node
from ovnbridge.operations.plans.explain import (
    explain_object,
    explain_row,
    find_kind,
    find_table,
    object_key,
    of_southbound,
    rows_named,
    unknown,
)
from ovnbridge.operations.plans.report import PlanReport
from ovnbridge.operations.policy import command as policy_command
from ovnbridge.operations.policy import stand_ins
from ovnbridge.operations.sources import archive
from ovnbridge.operations.sources.files import FLAGS_TOO, InputError
from ovnbridge.operations.sources.live import open_connection
from ovnbridge.operations.tracing import command as trace_command
from ovnbridge.operations.tracing import ovn_trace
from ovnbridge.operations.upgrade import command as upgrade_command
from ovnbridge.output import FAILED, NEGATIVE, Command, Result, Stream, remark
from ovnbridge.ovn.remotes import northbound_remotes, southbound_remotes, tls_files
from ovnbridge.roles.controller_flags import compile_options
from ovnbridge.shell import INTERRUPTED
from ovnbridge.summaries import SUMMARIES

_RETRY_SECONDS = 2.0
_CLUSTER_POLICIES = ("AdminNetworkPolicy", "BaselineAdminNetworkPolicy", "ClusterNetworkPolicy")


def add_commands(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add all commands of this package."""
    plan = subparsers.add_parser(
        "plan",
        help=SUMMARIES["plan"],
        description=FLAGS_TOO,
    )
    loading.add_options(plan)
    node.add_arguments(plan)
    plan.set_defaults(run=_runner(_plan))
    explain = subparsers.add_parser(
        "explain",
        help=SUMMARIES["explain"],
        description=FLAGS_TOO,
    )
    explain.add_argument("what", metavar="TABLE|KIND")
    explain.add_argument(
        "name", metavar="NAME", help="an object's name, or a row's natural key or parts of it, separated by |"
    )
    loading.add_options(explain)
    node.add_arguments(explain)
    explain.set_defaults(run=_runner(_explain))
    health = subparsers.add_parser(
        "status",
        help=SUMMARIES["status"],
    )
    loading.add_options(health)
    health.add_argument(
        "--wait", type=float, default=0, metavar="SECONDS", help="repeat the check until it finds no problem"
    )
    doctor.add_agent_port(health)
    health.set_defaults(run=_runner(_status))
    path = subparsers.add_parser(
        "trace",
        help=SUMMARIES["trace"],
        description=FLAGS_TOO,
    )
    trace_command.add_arguments(path)
    loading.add_options(path)
    path.set_defaults(run=_runner(_trace))
    doctor.add_command(subparsers, loading.add_options, _runner, loading.read_state)
    policy_command.add_command(subparsers, loading.add_options, _runner, _compiled)
    flows_command.add_command(subparsers, _runner)
    sysdump.add_command(subparsers, _runner, _sources)
    for name in ("plan", "explain", "status", "trace", "doctor", "policy", "sysdump"):
        subparsers.choices[name].set_defaults(takes_rest=True)  # the controller's flags
    for name in ("plan", "explain", "status", "trace", "doctor", "sysdump"):
        loading.add_namespace(subparsers.choices[name])
    uninstall.add_command(subparsers)
    migration_command.add_command(subparsers, _runner)
    upgrade_command.add_command(subparsers, _runner)


def _runner(command: Command) -> Callable[[argparse.Namespace], int]:
    def run(values: argparse.Namespace) -> int:
        configure(verbosity=-2)  # the command itself reports unreadable inputs
        try:
            with archive.opened(values):
                result = asyncio.run(command(values))
                if isinstance(result, Stream):
                    return asyncio.run(output.show_stream(result, values.output))
                return output.show(result, values.output)
        except KeyboardInterrupt:
            return INTERRUPTED
        except InputError as error:
            remark(str(error))
            return FAILED
        except Unreadable as error:
            remark(f"cannot evaluate {error}")
            return FAILED
        except SystemExit as error:  # an invalid flag value; status 2 would mean a negative result
            return FAILED if error.code else 0
        except Exception as error:
            if not is_contained(error):
                raise
            remark("the answer depends on an object that is not compiled")
            return FAILED

    return run


def _sources(values: argparse.Namespace) -> sysdump.Sources:
    """Return the database remotes and flags for `sysdump`. Raises InputError."""
    settings = loading.controller_settings(values)
    return sysdump.Sources(
        nb=northbound_remotes(values.nb or settings.ovn_nb_addr),
        sb=southbound_remotes(values.sb or settings.ovn_sb_addr),
        tls=tls_files(settings),
        flags=tuple(loading.given_flags(values)),
        options=compile_options(settings),
    )


async def _compiled(values: argparse.Namespace) -> ControllerState:
    """Return the state after a dry run, for queries about desired rows. No NB database is needed."""
    state, notes, settings = await loading.read_state(values, nb_needed=False)
    if notes.rejected or (notes.problems and notes.manifests):
        raise InputError("cannot evaluate policies until the unreadable objects are corrected")
    if not settings.enable_anp:
        for kind in _CLUSTER_POLICIES:
            if count := state.world.size(kind):
                remark(f"ignored: {count} {kind}: the controller enforces them only with --enable-anp")
    has_stand_ins = notes.manifests and stand_ins.are_needed(state)
    if has_stand_ins:
        stand_ins.schedule(state)
    await dry_run(state, compile_options(settings))
    if has_stand_ins:
        stand_ins.start(state)
    _remark_on_failures(state)
    return state


def _remark_on_failures(state: ControllerState) -> None:
    for failure in state.world.failures:
        if failure.step != DECODING:
            remark(f"not compiled: {failure.subject}: {failure.message}")


async def _node_rows(values: argparse.Namespace) -> list[node.NodeRow]:
    if values.from_dir is not None:
        raise InputError("--node queries a running agent and cannot be used with --from-dir")
    loading.controller_settings(values)  # rejects unknown arguments
    return await node.node_rows(values.agent_port, values.node)


async def _plan_node(values: argparse.Namespace) -> Result[Any]:
    rows = await _node_rows(values)
    differing = [row for row in rows if row.changes]
    document = {"operations": differing, "summary": {"rows": len(rows)}}
    return Result(document, lambda _: node.plan_lines(rows), NEGATIVE if differing else 0)


async def _plan(values: argparse.Namespace) -> Result[Any]:
    if values.node is not None:
        return await _plan_node(values)
    state, notes, settings = await loading.read_state(values)
    run = await dry_run(state, compile_options(settings))
    report = PlanReport(state, run, notes, obstacles.of_flags(settings))
    _remark_on_failures(state)
    if notes.problems or state.world.failures.by_object:  # A plan that lacks objects cannot be trusted.
        status = FAILED
    elif report.empty:
        status = 0
    else:
        status = NEGATIVE
    return Result(report.document(), lambda _: report.text().split("\n"), status)


async def _explain(values: argparse.Namespace) -> Result[Any]:
    if values.node is not None:
        node_rows = await _node_rows(values)
        return Result(node.explained(node_rows, values.what, values.name), _explanation_lines)
    return Result(await _explanations(values), _explanation_lines)


async def _explanations(values: argparse.Namespace) -> list[dict[str, Any]]:
    state, notes, settings = await loading.read_state(values)
    await dry_run(state, compile_options(settings))
    _remark_on_failures(state)
    kind = find_kind(values.what)
    table = find_table(values.what)
    if notes.unseen and of_southbound(table, kind):
        message = not_examined(notes.unseen)
        if table is not None:
            raise InputError(message)
        remark(message)
    if table is not None:
        return [explain_row(state, row) for row in rows_named(state, table, values.name)]
    if kind is not None:
        return [explain_object(state, kind, object_key(state, kind, values.name))]
    if state.unread_table(values.what) is None:
        node_table = node.node_table(values.what)
        if node_table:
            raise InputError(f"{node_table} is a node table: add --node NAME")
    raise unknown(state, values.what)


async def _status(values: argparse.Namespace) -> Result[Any]:
    if values.from_dir is not None:
        raise InputError("status needs a running cluster; use `ovnbridge doctor` for files")
    deadline = asyncio.get_running_loop().time() + values.wait
    while True:
        facts, _, findings = await doctor.look(values, loading.read_state)
        connection = await open_connection(values.kubeconfig)
        try:
            daemons, warnings = await status.read(connection, facts.options.namespace)
        finally:
            await connection.close()
        summary = status.summary(facts, daemons, warnings, findings)
        if summary.well or asyncio.get_running_loop().time() >= deadline:
            return Result(summary, status.lines, 0 if summary.well else NEGATIVE)
        await asyncio.sleep(_RETRY_SECONDS)


async def _trace(values: argparse.Namespace) -> Result[Any]:
    if values.from_dir is not None:
        raise InputError("trace needs a running OVN SB; use `ovnbridge policy` for files")
    # argparse leaves over the words that follow an option.
    words = list(itertools.takewhile(lambda word: not word.startswith("-"), values.rest))
    values.rest = values.rest[len(words) :]
    request = trace_command.parse(values.source, values.target, [*values.words, *words])
    state, _, settings = await loading.read_state(values)
    await dry_run(state, compile_options(settings))
    _remark_on_failures(state)
    sb_remotes = southbound_remotes(values.sb or settings.ovn_sb_addr)
    run = functools.partial(ovn_trace.run, sb_remotes, tls_files(settings))
    return trace_command.trace(state, request, run, texts=values.ovn_trace, openflow=values.openflow)


def _explanation_lines(entries: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    for number, entry in enumerate(entries):
        if number > 0:
            yield ""
        yield from _entry_lines(entry)


def _entry_lines(entry: Mapping[str, Any], indent: str = "") -> list[str]:
    """Format an explanation as indented lines. List entries begin with a dash."""
    lines = []
    for name, value in entry.items():
        if name == "key" and isinstance(value, list | tuple):
            value = key_text(value)
        elif name == "rules" and isinstance(value, str):  # the rules of an nftables chain
            value = value.splitlines()
        if not value and value is not False and value != 0:
            lines.append(f"{indent}{name}: none")
        elif isinstance(value, dict):
            lines += [f"{indent}{name}:", *_entry_lines(value, indent + "  ")]
        elif isinstance(value, list | tuple):
            lines.append(f"{indent}{name}:")
            for part in value:
                first, *more = _entry_lines(part) if isinstance(part, dict) else [str(part)]
                lines += [f"{indent}  - {first}", *(f"{indent}    {line}" for line in more)]
        else:
            lines.append(f"{indent}{name}: {value}")
    return lines
