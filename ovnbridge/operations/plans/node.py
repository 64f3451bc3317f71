"""`plan --node` and `explain --node`: a node's routes, rules, links and rows of Open vSwitch.

They ask the running agent (`node/dataplane/machine.py`), which answers callers on its own machine only.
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

AGENT_PORT: Final = 10665
_TABLES: Final = {table.lower(): table for table in (*KERNEL, *OPEN_VSWITCH)}


class NodeRow(msgspec.Struct, frozen=True):
    """One row of a node. `because`: the objects that its units read. `refused`: why it cannot be written, or ""."""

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
        "--node", nargs="?", const="", metavar="NAME", help="query this host's agent about its kernel and Open vSwitch"
    )
    parser.add_argument("--agent-port", type=int, default=AGENT_PORT, help="port of the node's agent")


async def ask_agent(port: int, method: str, path: str, seconds: float = 30) -> str:
    """The answer of this machine's agent, which may speak TLS (`--secure-serving`).

    Raises InputError when there is none, or with the text of one that is not 200.
    """
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=seconds)) as session:
        for scheme in ("http", "https"):
            with suppress(aiohttp.ClientError, TimeoutError):
                # Nobody can verify a certificate that the process has made for itself; nothing secret is sent.
                async with session.request(method, f"{scheme}://127.0.0.1:{port}{path}", ssl=False) as reply:
                    said = (await reply.text()).strip()
                    if reply.status != 200:
                        raise InputError(said or f"status {reply.status}")
                    return said
    raise InputError(f"no agent answers on port {port} of 127.0.0.1")


async def node_rows(port: int, node: str = "", seconds: float = 30) -> list[NodeRow]:
    """All rows that this machine's agent wants or would remove. Raises InputError, also if it is not on `node`."""
    report = msgspec.json.decode(await ask_agent(port, "POST", "/rows", seconds), type=_Report)
    if node and node != report.node:
        raise InputError(f"this machine is node {report.node}: run the command on {node}, or use kubectl ko")
    return report.rows


def node_table(name: str) -> str | None:
    """The node's table of this name, in any case; None when there is none."""
    return _TABLES.get(name.lower())


def plan_lines(rows: Sequence[NodeRow]) -> Iterator[str]:
    """What the agent would write, and a summary."""
    differing = [row for row in rows if row.changes]
    for row in differing:
        yield f"{change_line(row.changes[-1], row.table, row.key)}; wanted by {', '.join(row.wanted_by) or 'nobody'}"
        if row.refused:
            yield f"  refused: {row.refused}"
    yield f"Node: {len(differing)} to write, {len(rows) - len(differing)} as wanted"


def change_line(verb: str, table: str, key: Key) -> str:
    """A change in a few words: `insert Route 254 | 10.16.0.0/16`."""
    return f"{verb} {table} {key_text(key)}".rstrip()


def explained(rows: Sequence[NodeRow], what: str, name: str) -> list[dict[str, Any]]:
    """The rows of the table `what` that `name` finds (`explain.matching`). Raises InputError when there is none."""
    table = node_table(what)
    if table is None:
        raise InputError(f"a node has no table {what}\ntables: {', '.join(sorted(_TABLES.values()))}")
    by_key = {row.key: row for row in rows if row.table == table}
    return [msgspec.to_builtins(by_key[key]) for key in matching(table, by_key, name)]
