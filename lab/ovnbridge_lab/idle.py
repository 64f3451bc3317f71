"""Waits until a lab's controller and agents have no work left. Each reports that itself (`ovnbridge/activity.py`)."""

from __future__ import annotations

import asyncio
import functools
import time
from collections.abc import Mapping
from http import HTTPStatus
from typing import Final, NamedTuple

import aiohttp
import msgspec

from ovnbridge.activity import Report
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.machine import CENTRAL
from ovnbridge_lab.namespaces import socket_in
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.processes import SLOWDOWN, Component

_TIMEOUT: Final = 60.0 * SLOWDOWN
_PAUSE: Final = 0.03 * SLOWDOWN
_WITHOUT_REPORT: Final = 1.5 * SLOWDOWN
"""The time for a role of release 0.5.0 or earlier, which has no such route."""


class _Server(NamedTuple):
    machine: str
    url: str


def _url(flags: tuple[str, ...], default_port: int) -> str:
    values = dict(flag.partition("=")[::2] for flag in flags)
    scheme = "http" if values.get("--secure-serving", "false") == "false" else "https"
    return f"{scheme}://127.0.0.1:{values.get('--pprof-port', default_port)}/activity"


def _servers(options: LabOptions) -> dict[str, _Server]:
    """Return the health server of each role, by the name of its component."""
    agents = {f"cni-{node}": _Server(node, _url(options.cni_args, 10665)) for node in options.node_names}
    return {"controller": _Server(CENTRAL, _url(options.controller_args, 10660)), **agents}


async def _report(server: _Server) -> Report:
    connector = aiohttp.TCPConnector(socket_factory=functools.partial(socket_in, server.machine), ssl=False)
    timeout = aiohttp.ClientTimeout(total=_TIMEOUT)
    try:
        async with aiohttp.ClientSession(connector=connector, timeout=timeout) as session:
            response = await session.get(server.url)
            if response.status in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED):
                await asyncio.sleep(_WITHOUT_REPORT)
                return Report([], 0)
            response.raise_for_status()
            return msgspec.json.decode(await response.read(), type=Report)
    except (aiohttp.ClientError, TimeoutError) as error:
        return Report([f"no answer ({error!r})"], 0)


async def wait_until_idle(options: LabOptions, components: Mapping[str, Component]) -> dict[str, int]:
    """Return the number of each running role's transactions, once all are idle.

    Raises LabError after a time-out, and for a role that has ended by itself, because its work stays undone.
    """
    deadline = time.monotonic() + _TIMEOUT
    all_servers = _servers(options)
    while True:
        roles = [component for name, component in components.items() if name in all_servers]
        for role in roles:
            if role.has_failed:
                raise role.exit_error()
        servers = {role.name: all_servers[role.name] for role in roles if role.pid is not None}
        reports = dict(zip(servers, await asyncio.gather(*map(_report, servers.values())), strict=True))
        busy = [f"{name}: {', '.join(report.busy)}" for name, report in reports.items() if report.busy]
        if not busy:
            return {name: report.transactions for name, report in reports.items()}
        if time.monotonic() > deadline:
            raise LabError(f"not idle after {_TIMEOUT:g} s: {'; '.join(busy)}")
        await asyncio.sleep(_PAUSE)
