"""`ovnbridge node`: what this node's agent wants of Open vSwitch and the kernel, why, and what it would write now.

It asks the running agent, which answers callers on its own machine only.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Callable, Coroutine, Iterator, Mapping
from contextlib import suppress
from typing import Any, TypeAlias

import aiohttp

from ovnbridge.operations.inputs import InputError
from ovnbridge.operations.words import as_json

Runner: TypeAlias = Callable[
    [Callable[[argparse.Namespace], Coroutine[Any, Any, int]]], Callable[[argparse.Namespace], int]
]
_AGENT_PORT = 10665
_DIFFERENT = 2


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `node`."""
    parser = subparsers.add_parser(
        "node",
        help="rows of Open vSwitch and the kernel that this node's agent wants, and why; exit status 2 if any differs",
    )
    parser.add_argument(
        "word", nargs="?", default="", help="only rows that have this in their name, with their content"
    )
    parser.add_argument("--agent-port", type=int, default=_AGENT_PORT, help="port of the node's agent")
    parser.add_argument("--output", choices=("text", "json"), default="text")
    parser.set_defaults(run=runner(_node))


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


async def _node(values: argparse.Namespace) -> int:
    report = json.loads(await ask_agent(values.agent_port, "POST", "/kernel"))
    report["rows"] = [row for row in report["rows"] if values.word in _name(row)]
    if values.output == "json":
        sys.stdout.buffer.write(as_json(report))
    else:
        print("\n".join(text(report, details=bool(values.word))))
    return _DIFFERENT if any(row["to_write"] for row in report["rows"]) else 0


def text(report: Mapping[str, Any], *, details: bool) -> Iterator[str]:
    """The report for people."""
    for row in report["rows"]:
        state = ", ".join(row["to_write"]) or "as wanted"
        elements = f" ({row['elements']} elements)" if row["elements"] else ""
        yield f"{_name(row)}{elements}: {state}; wanted by {', '.join(row['wanted_by']) or 'nobody'}"
        for name, value in row["columns"].items() if details else ():
            lines = str(value).splitlines() or [""]
            yield from (f"    {name}: {line}" for line in lines)
    for name, why in report["refused"].items():
        yield f"refused: {name}: {why}"


def _name(row: Mapping[str, Any]) -> str:
    key = row["key"] if isinstance(row["key"], str) else " ".join(map(str, row["key"]))
    return f"{row['table']} {key}"
