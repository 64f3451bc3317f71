"""The command lines of `ovnbridge plan` and `ovnbridge explain`."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from ovnbridge.controller import ControllerState
from ovnbridge.features import FEATURES
from ovnbridge.model import tenant_names
from ovnbridge.operations import loading, obstacles
from ovnbridge.operations.dry_run import dry_run
from ovnbridge.operations.formatting import key_text, not_examined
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
from ovnbridge.operations.sources.files import FLAGS_TOO, InputError
from ovnbridge.operations.sources.servers import ThroughPods
from ovnbridge.output import FAILED, NEGATIVE, Result, Runner, remark
from ovnbridge.roles.controller_flags import compile_options
from ovnbridge.summaries import SUMMARIES


def add_commands(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `explain` and `plan`."""
    explain = subparsers.add_parser("explain", help=SUMMARIES["explain"], description=FLAGS_TOO)
    explain.add_argument("what", metavar="TABLE|KIND")
    explain.add_argument(
        "name", metavar="NAME", help="an object's name, or a row's natural key or parts of it, separated by |"
    )
    plan = subparsers.add_parser("plan", help=SUMMARIES["plan"], description=FLAGS_TOO)
    for parser, run in ((explain, _explain), (plan, _plan)):
        loading.add_namespace(parser, of_objects=parser is explain)
        loading.add_options(parser)
        node.add_arguments(parser)
        parser.set_defaults(run=runner(run), takes_rest=True)


async def _node_rows(values: argparse.Namespace) -> list[node.NodeRow]:
    """Ask this host's agent, or else that of the named node through the API server."""
    if values.from_dir is not None:
        raise InputError("--node queries a running agent and cannot be used with --from-dir")
    if values.context and not values.node:
        raise InputError("--node without a name asks this host's agent: give a name, or remove --context")
    if not values.node:
        return await node.node_rows(values.agent_port)
    failure = InputError("this cluster has no pods of ovn-central: run the command on the node")
    try:
        if not values.context:
            return await node.node_rows(values.agent_port, values.node)
    except InputError as error:
        failure = error
    try:
        servers, _ = await loading.find_servers(values)
    except InputError as error:
        raise InputError(f"{failure}; {error}") from error
    if not isinstance(servers, ThroughPods):
        raise failure
    return await node.through_pod(servers, values.node, values.agent_port)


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
    loading.remark_on_failures(state)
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
    loading.remark_on_failures(state)
    kind = find_kind(values.what)
    table = find_table(values.what)
    if notes.unseen and of_southbound(table, kind):
        message = not_examined(notes.unseen)
        if table is not None:
            raise InputError(message)
        remark(message)
    if table is not None:
        return [explain_row(state, row) for row in rows_named(state, table, _row_name(state, values.name))]
    if kind is not None:
        return [explain_object(state, kind, object_key(state, kind, _object_name(values, state, kind)))]
    if state.unread_table(values.what) is None:
        node_table = node.node_table(values.what)
        if node_table:
            raise InputError(f"{node_table} is a node table: add --node NAME")
    raise unknown(state, values.what)


def _row_name(state: ControllerState, typed: str) -> str:
    """A part of a key can be a tenant's network or subnet, as `plan` prints it."""

    def real(part: str) -> str:
        name = tenant_names.generated(part.strip())
        return (
            part.replace(part.strip(), name)
            if state.world.get("Vpc", name) or state.world.get("Subnet", name)
            else part
        )

    return "|".join(map(real, typed.split("|")))


def _object_name(values: argparse.Namespace, state: ControllerState, kind: str) -> str:
    if any(one.resource.kind == kind and one.resource.namespaced for one in FEATURES.kinds):
        return loading.qualified(values, state.world, values.name, kind)
    return tenant_names.generated(values.name)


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
