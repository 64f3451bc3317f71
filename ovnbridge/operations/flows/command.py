"""`ovnbridge flows`: prints the recent flow records of a cluster or of a sysdump, and optionally the coming ones."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from ovnbridge.model.flows.wire import MOST_RECORDS
from ovnbridge.operations import loading
from ovnbridge.operations.flows.agents import AGENT_PORT
from ovnbridge.operations.flows.flow import VERDICTS, Flow, FlowFilter, FlowPage, FlowReader
from ovnbridge.operations.flows.reader import Scope, archived_flows, cluster_flows
from ovnbridge.operations.flows.text import clock, flow_line, shortcomings
from ovnbridge.operations.sources.files import FLAGS_TOO, InputError
from ovnbridge.operations.sources.live import open_connection
from ovnbridge.output import Runner, Stream, remark
from ovnbridge.roles.controller_flags import compile_options

_POLL_SECONDS: Final = 0.5


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `flows`."""
    parser = subparsers.add_parser(
        "flows",
        help="show recent connections and drops, each with the policy that decided it",
        description=f"--output json prints one flow on each line. {FLAGS_TOO}",
        allow_abbrev=False,
    )
    parser.add_argument("-n", "--namespace", default="", help="show only flows with an end in this namespace")
    parser.add_argument("--pod", default="", metavar="[NAMESPACE/]NAME", help="a pod or workload at either end")
    parser.add_argument("--vpc", default="", help="show only flows in this VPC")
    parser.add_argument("--verdict", choices=VERDICTS, default="", help="show only flows with this verdict")
    parser.add_argument("--port", type=_number(1, 65535), default=0, help="show only flows to this port")
    parser.add_argument(
        "--last", type=_number(0, MOST_RECORDS), default=100, help="number of recent flows (default: %(default)s)"
    )
    parser.add_argument("-f", "--follow", action="store_true", help="also print new flows, until interrupted")
    add_agent_port(parser)
    loading.add_options(parser)

    async def run(values: argparse.Namespace) -> Stream[Flow]:
        if values.follow and values.from_dir is not None:
            raise InputError("--follow needs a running cluster: remove it, or --from-dir")
        return Stream(_flows(values, _filter(values)), flow_line)

    parser.set_defaults(run=runner(run), takes_rest=True)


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


def _filter(values: argparse.Namespace) -> FlowFilter:
    namespace, slash, pod = values.pod.rpartition("/")
    if slash and (not namespace or not pod or "/" in namespace):
        raise InputError(f"--pod {values.pod}: give NAME or NAMESPACE/NAME")
    if slash and values.namespace not in ("", namespace):
        raise InputError(f"--pod {values.pod} is not in --namespace {values.namespace}: remove one of them")
    namespace = namespace or values.namespace
    return FlowFilter(namespace=namespace, pod=pod, vpc=values.vpc, verdict=values.verdict, port=values.port)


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


async def _flows(values: argparse.Namespace, wanted: FlowFilter) -> AsyncGenerator[Flow, None]:
    # An agent filters by address, so some of its records may be of other pods that had the address.
    backlog = 10 * values.last if wanted.namespace or wanted.pod else values.last
    async with opened(values, Scope(only=wanted, backlog=backlog, keep=MOST_RECORDS)) as reader:
        page = await reader.read(0, wanted, values.last)
        require_records(page)
        if not page.flows and not values.follow:
            since = max(node.since for node in page.nodes if node.since is not None)
            remark(f"no flow matches; the records reach back to {clock(since)} UTC")
        said: set[str] = set()
        while True:
            for flow in page.flows:
                yield flow
            said, before = set(messages := list(shortcomings(page.nodes))), said
            for message in messages:
                if message not in before:
                    remark(message)
            if not values.follow:
                return
            await asyncio.sleep(_POLL_SECONDS)
            page = await reader.read(page.cursor, wanted, MOST_RECORDS)
