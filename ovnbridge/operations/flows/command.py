"""`ovnbridge flows`: prints the recent flow records of a cluster, of a sysdump or of an export."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import AsyncGenerator, Callable
from datetime import UTC, date
from typing import Final

from ovnbridge.former import former_names
from ovnbridge.model.flows.flow import Flow
from ovnbridge.model.flows.wire import MAX_RECORDS
from ovnbridge.model.numbers import is_whole
from ovnbridge.operations import loading
from ovnbridge.operations.flows.agents import AGENT_PORT
from ovnbridge.operations.flows.coverage import statements
from ovnbridge.operations.flows.filters import FILTERS, parse_filter
from ovnbridge.operations.flows.flow import FlowFilter
from ovnbridge.operations.flows.reader import Scope
from ovnbridge.operations.flows.source import (
    Extent,
    add_option,
    open_source,
    require_recording,
)
from ovnbridge.operations.flows.text import flow_line, is_today, shortcomings
from ovnbridge.operations.sources.files import FLAGS_TOO, InputError
from ovnbridge.output import Runner, Stream, remark
from ovnbridge.summaries import SUMMARIES

_POLL_SECONDS: Final = 0.5
_NO_MATCH: Final = "no flow matches"


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `flows`."""
    parser = subparsers.add_parser(
        "flows",
        help=SUMMARIES["flows"],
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
        if values.output != "text" and not values.traffic:
            values.traffic = "all"  # Programs for 0.2.0 expect every record, and each line names its class.
        wanted = parse_filter(vars(values), "--")
        if values.follow and (values.from_dir is not None or values.flows):
            raise InputError("--follow needs a running cluster: remove it, or --from-dir and --flows")
        if values.follow and wanted.until is not None:
            raise InputError("--follow prints new flows: remove it, or --until")
        if values.flows and values.from_dir is not None:
            raise InputError("--flows and --from-dir both name flows: remove one of them")
        return Stream(_flows(values, wanted), _Lines().line)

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
    """Add `--agent-port`, which `open_source` reads."""
    about = "port of node agents whose pods specify none"
    parser.add_argument("--agent-port", type=_number(1, 65535), default=AGENT_PORT, help=about)


def _number(least: int, most: int) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not is_whole(text, least, most):
            raise argparse.ArgumentTypeError(f"{text!r} must be a number from {least} to {most}")
        return int(text)

    return parse


def _describe(extent: Extent, wanted: FlowFilter) -> list[str]:
    """Return the messages that say what the printed flows cover. Raises InputError if they cover nothing."""
    nodes = tuple(node for node in extent.nodes if wanted.node in ("", node.node))
    if wanted.node and not nodes:
        raise InputError(f"--node {wanted.node}: there are no records of a node of this name")
    require_recording(nodes)
    messages = list(statements(nodes, wanted))
    if extent.omitted:
        messages.append("older flows are left out: raise --last, or narrow the filter")
    return [*messages, *extent.warnings]


def _scope(wanted: FlowFilter, last: int) -> Scope:
    """Return how many records to get from the agents, so that `last` flows remain after the reader's own filters."""
    # An agent knows no names. It filters by address, so some of its records may be of other pods that had the address.
    backlog = 10 * last if wanted.namespace or wanted.pod else last
    reader_filters = bool(wanted.policy or wanted.service or wanted.family)
    shared_backlog = MAX_RECORDS if reader_filters else 0
    return Scope(only=wanted, backlog=backlog, keep=MAX_RECORDS, shared_backlog=shared_backlog)


async def _flows(values: argparse.Namespace, wanted: FlowFilter) -> AsyncGenerator[Flow, None]:
    """Yield the recent flows, and new ones with `--follow`. A node's problem is printed when it begins."""
    async with open_source(values, _scope(wanted, values.last)) as source:
        flows: list[Flow] = []
        extent = await source.read_new(flows.append, wanted, values.last)
        if source.is_export and not extent.nodes:
            raise InputError("--flows: the files are empty")
        messages = _describe(extent, wanted)
        printed = set[str]()
        if not (flows or extent.omitted or values.follow):
            remark(_NO_MATCH)
        while True:
            for flow in flows:
                yield flow
            for message in messages:
                if message not in printed:
                    remark(message)
            if not values.follow:
                return
            await asyncio.sleep(_POLL_SECONDS)
            flows.clear()
            extent = await source.read_new(flows.append, wanted, MAX_RECORDS)
            printed = set(messages)
            messages = list(shortcomings(extent.nodes))


former_names(
    __name__,
    opened="ovnbridge.operations.flows.source:open_reader",
    require_records="ovnbridge.compat.unused:require_records",
)
