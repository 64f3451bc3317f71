"""`plan --node` and `explain --node`: report on a node's routes, rules, links and Open vSwitch rows.

Both query the running agent, which serves this data only to clients on its own host or in its pod.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

import aiohttp
import msgspec

from ovnbridge.model.kernel import KERNEL
from ovnbridge.model.ovn import OPEN_VSWITCH, Key
from ovnbridge.operations.formatting import key_text
from ovnbridge.operations.plans.explain import matching
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.sources.servers import ThroughPods, probe_port

AGENT_PORT: Final = 10665
_TABLES: Final = {table.lower(): table for table in (*KERNEL, *OPEN_VSWITCH)}


class NodeRow(msgspec.Struct, frozen=True):
    """One row of a node.

    `because` lists the objects that its units read; `refused` is the error of its write, or "".
    """

    table: str
    key: Key
    desired: dict[str, Any] | None
    actual: dict[str, Any] | None
    wanted_by: list[str]
    because: list[str]
    changes: list[str]
    refused: str


class _Report(msgspec.Struct):
    node: str
    rows: list[NodeRow]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add `--node`; its value is None without it, and "" without a name."""
    parser.add_argument(
        "--node", nargs="?", const="", metavar="NAME", help="ask a node's agent about its kernel and Open vSwitch"
    )
    parser.add_argument("--agent-port", type=int, default=AGENT_PORT, help="port of the node's agent")


async def ask_agent(port: int, method: str, path: str, seconds: float = 30) -> str:
    """Send a request to this host's agent, over HTTP or else HTTPS (`--secure-serving`), and return the response body.

    Raises InputError if the agent does not answer, or with the body if the status is not 200.
    """
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=seconds)) as session:
        for scheme in ("http", "https"):
            with suppress(aiohttp.ClientError, TimeoutError):
                # The certificate is self-signed and cannot be verified. The request contains no secret.
                async with session.request(method, f"{scheme}://127.0.0.1:{port}{path}", ssl=False) as reply:
                    body = (await reply.text()).strip()
                    if reply.status != 200:
                        raise InputError(body or f"status {reply.status}")
                    return body
    raise InputError(f"no agent answers on port {port} of 127.0.0.1")


async def node_rows(port: int, node: str = "", seconds: float = 30) -> list[NodeRow]:
    """Fetch the rows that the local agent desires or would remove.

    Raises InputError, also if this host is not `node`.
    """
    report = msgspec.json.decode(await ask_agent(port, "POST", "/rows", seconds), type=_Report)
    if node and node != report.node:
        raise InputError(f"this host is node {report.node}: run the command on {node}, or use kubectl ko")
    return report.rows


async def through_pod(servers: ThroughPods, node: str, usual_port: int) -> list[NodeRow]:
    """Fetch the rows of any node's agent, with a command in its pod. Raises InputError."""
    for pod in await servers.pods("kube-ovn-cni", node):
        return msgspec.json.decode(await servers.post(pod, probe_port(pod) or usual_port, "/rows"), type=_Report).rows
    raise InputError(f"no pod of kube-ovn-cni runs on a node {node}: `kubectl get nodes` lists the names")


def node_table(name: str) -> str | None:
    """Return the node table that has this name, ignoring case, or None."""
    return _TABLES.get(name.lower())


def plan_lines(rows: Sequence[NodeRow]) -> Iterator[str]:
    """Yield the agent's pending writes and a summary."""
    differing = [row for row in rows if row.changes]
    for row in differing:
        yield f"{change_line(row.changes[-1], row.table, row.key)}; wanted by {', '.join(row.wanted_by) or 'no unit'}"
        if row.refused:
            yield f"  rejected: {row.refused}"
    yield f"Node: {len(differing)} to write, {len(rows) - len(differing)} as wanted"


def change_line(verb: str, table: str, key: Key) -> str:
    """Format a change, for example `insert Route 254 | 10.16.0.0/16`."""
    return f"{verb} {table} {key_text(key)}".rstrip()


def explained(rows: Sequence[NodeRow], what: str, name: str) -> list[dict[str, Any]]:
    """Return the rows of the table `what` that match `name` (see `explain.matching`).

    Raises InputError if none does.
    """
    table = node_table(what)
    if table is None:
        raise InputError(f"a node has no table {what}\ntables: {', '.join(sorted(_TABLES.values()))}")
    by_key = {row.key: row for row in rows if row.table == table}
    return [msgspec.to_builtins(by_key[key]) for key in matching(table, by_key, name)]
