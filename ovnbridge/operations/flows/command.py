"""`ovnbridge flows`: prints the recent flow records of a cluster, of a sysdump or of an export."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import UTC, date
from typing import Final

from ovnbridge.model.flows.flow import Flow
from ovnbridge.model.flows.wire import MAX_RECORDS
from ovnbridge.operations import loading
from ovnbridge.operations.flows.agents import AGENT_PORT
from ovnbridge.operations.flows.coverage import statements
from ovnbridge.operations.flows.files import ExportedFiles, add_option, given
from ovnbridge.operations.flows.filters import FILTERS, parse_filter
from ovnbridge.operations.flows.flow import FlowFilter, FlowPage, FlowReader
from ovnbridge.operations.flows.reader import Scope, archived_flows, cluster_flows
from ovnbridge.operations.flows.text import flow_line, is_today, shortcomings
from ovnbridge.operations.sources.files import FLAGS_TOO, InputError
from ovnbridge.operations.sources.live import open_connection
from ovnbridge.output import Runner, Stream, remark
from ovnbridge.roles.controller_flags import compile_options

_POLL_SECONDS: Final = 0.5
_NO_MATCH: Final = "no flow matches"


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `flows`."""
    parser = subparsers.add_parser(
        "flows",
        help="show recent connections and drops, each with the policy that decided it",
        description=f"--output json prints one flow on each line. {FLAGS_TOO}",
        allow_abbrev=False,
    )
    for entry in FILTERS:
        names = ("-n", "--namespace") if entry.name == "namespace" else (f"--{entry.name}",)
        parser.add_argument(*names, default="", metavar=entry.metavar, choices=entry.choices, help=f"only {entry.help}")
    parser.add_argument(
        "--last", type=_number(0, MAX_RECORDS), default=100, help="number of recent flows (default: %(default)s)"
    )
    parser.add_argument("-f", "--follow", action="store_true", help="also print new flows, until interrupted")
    add_option(parser)
    add_agent_port(parser)
    loading.add_options(parser)

    async def run(values: argparse.Namespace) -> Stream[Flow]:
        if values.output == "json" and not values.traffic:
            values.traffic = "all"  # Programs for 0.2.0 expect every record, and each line names its class.
        wanted = parse_filter(vars(values), "--")
        if values.follow and (values.from_dir is not None or values.flows):
            raise InputError("--follow needs a running cluster: remove it, or --from-dir and --flows")
        if values.follow and wanted.until is not None:
            raise InputError("--follow prints new flows: remove it, or --until")
        if values.flows and values.from_dir is not None:
            raise InputError("--flows and --from-dir both name flows: remove one of them")
        loading.controller_settings(values)  # rejects unknown arguments
        flow_source = _exported_flows(values, wanted) if values.flows else _flows(values, wanted)
        return Stream(flow_source, _Lines().line)

    parser.set_defaults(run=runner(run), takes_rest=True)


class _Lines:
    """Formats flows, oldest first. They have dates unless all so far are of today."""

    def __init__(self) -> None:
        self._days: set[date] = set()
        self._dated = False

    def line(self, flow: Flow) -> str:
        self._days.add(flow.time.astimezone(UTC).date())
        self._dated = self._dated or len(self._days) > 1 or not is_today(flow.time)
        return flow_line(flow, dated=self._dated)


def add_agent_port(parser: argparse.ArgumentParser) -> None:
    """Add `--agent-port`, which `opened` reads."""
    about = "port of node agents whose pods specify none"
    parser.add_argument("--agent-port", type=_number(1, 65535), default=AGENT_PORT, help=about)


def _number(least: int, most: int) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not (text.isdecimal() and least <= int(text) <= most):
            raise argparse.ArgumentTypeError(f"{text!r} must be a number from {least} to {most}")
        return int(text)

    return parse


@asynccontextmanager
async def opened(values: argparse.Namespace, scope: Scope) -> AsyncIterator[FlowReader]:
    """Open the flows of the sysdump or of the cluster that a command line names. Raises InputError."""
    options = compile_options(loading.controller_settings(values))
    if values.from_dir is not None:
        yield archived_flows(values.from_dir)
        return
    connection = await open_connection(values.kubeconfig)
    try:
        port = getattr(values, "agent_port", AGENT_PORT)
        async with cluster_flows(connection, options, scope=scope, agent_port=port) as reader:
            yield reader
    finally:
        await connection.close()


def require_records(page: FlowPage) -> None:
    """Raise InputError if no node records flows."""
    if not any(node.state in ("recording", "paused") for node in page.nodes):
        reasons = {node.reason for node in page.nodes} or {"No node has an agent."}
        raise InputError(reasons.pop() if len(reasons) == 1 else " ".join(shortcomings(page.nodes)))


def _describe(page: FlowPage, wanted: FlowFilter) -> list[str]:
    """Return the messages that say what a page covers. Raises InputError if it covers nothing."""
    nodes = tuple(node for node in page.nodes if wanted.node in ("", node.node))
    if wanted.node and not nodes:
        raise InputError(f"--node {wanted.node}: there are no records of a node of this name")
    require_records(replace(page, nodes=nodes))
    messages = list(statements(nodes, wanted))
    if page.omitted:
        messages.append("older flows are left out: raise --last, or narrow the filter")
    return messages


async def _exported_flows(values: argparse.Namespace, wanted: FlowFilter) -> AsyncGenerator[Flow, None]:
    files = ExportedFiles(given(values))
    page = files.newest(wanted, values.last)
    if not page.nodes:
        raise InputError("--flows: the files are empty")
    messages = _describe(page, wanted)
    for flow in page.flows:
        yield flow
    if not page.flows and not page.omitted:
        remark(_NO_MATCH)
    for message in (*messages, *files.warnings()):
        remark(message)


async def _flows(values: argparse.Namespace, wanted: FlowFilter) -> AsyncGenerator[Flow, None]:
    """Yield the recent flows, and new ones with `--follow`. A node's problem is printed when it begins."""
    # An agent knows no names. It filters by address, so some of its records may be of other pods that had the address.
    backlog = 10 * values.last if wanted.namespace or wanted.pod else values.last
    reader_filters = bool(wanted.policy or wanted.service or wanted.family)
    shared_backlog = MAX_RECORDS if reader_filters else 0
    scope = Scope(only=wanted, backlog=backlog, keep=MAX_RECORDS, shared_backlog=shared_backlog)
    async with opened(values, scope) as reader:
        page = await reader.read(0, wanted, values.last)
        messages = _describe(page, wanted)
        printed = set[str]()
        if not (page.flows or page.omitted or values.follow):
            remark(_NO_MATCH)
        while True:
            for flow in page.flows:
                yield flow
            for message in messages:
                if message not in printed:
                    remark(message)
            if not values.follow:
                return
            await asyncio.sleep(_POLL_SECONDS)
            page = await reader.read(page.cursor, wanted, MAX_RECORDS)
            printed = set(messages)
            messages = list(shortcomings(page.nodes))
