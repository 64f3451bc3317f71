"""The usage of the VPCs that a viewer may see, summed over the metrics of all agents."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

import aiohttp
import msgspec

from ovnbridge.console.viewer import Viewer
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.operations.checks.observers import page_by_proxy
from ovnbridge.operations.findings import Observer
from ovnbridge.operations.sources.servers import Servers, ThroughPods

_SAMPLE: Final = re.compile(r"^ovnbridge_network_(\w+)\{(.*)\} (\d+)$", re.MULTILINE)
_LABEL: Final = re.compile(r'(\w+)="([^"]*)"')
_FRESH_SECONDS: Final = 15.0
_TIMEOUT: Final = aiohttp.ClientTimeout(total=8, sock_connect=2)
_AT_ONCE: Final = 64


@dataclass
class Exit:
    """The traffic through one exit. `sent` and `received` are bytes."""

    name: str
    sent: int = 0
    received: int = 0
    packets: int = 0
    refused: int = 0


@dataclass
class NetworkUsage:
    """One VPC. `network` is its TenantNetwork, and `fullest` the largest share of its connections' limit on a node."""

    vpc: str
    network: str
    exits: dict[str, Exit] = field(default_factory=dict)
    fullest: float | None = None
    limits_reached: set[str] = field(default_factory=set)


class Usage(msgspec.Struct, frozen=True):
    """The answer of `/api/usage`. The sums lack the traffic of `unread_nodes` nodes."""

    networks: list[NetworkUsage]
    unread_nodes: int

    def visible(self, viewer: Viewer) -> Usage:
        """Return the networks whose owner a viewer may see."""
        return Usage([one for one in self.networks if viewer.sees_key(one.network)], self.unread_nodes)


def summed(pages: Iterable[str]) -> list[NetworkUsage]:
    """Add up the agents' pages of metrics. The network with the most bytes comes first."""
    networks: dict[str, NetworkUsage] = {}
    for page in pages:
        entries: dict[str, int] = {}
        for name, text, number in _SAMPLE.findall(page):
            labels, value = dict(_LABEL.findall(text)), int(number)
            network = networks.setdefault(labels["vpc"], NetworkUsage(labels["vpc"], labels["network"]))
            if name == "connections":
                entries[network.vpc] = value
            elif name == "connections_limit":
                network.fullest = max(network.fullest or 0, entries.get(network.vpc, 0) / value)
            elif name == "limit_reached_total" and value:
                network.limits_reached.add(labels["limit"])
            elif "exit" in labels and value:
                _add(network.exits.setdefault(labels["exit"], Exit(labels["exit"])), name, labels, value)
    return sorted(networks.values(), key=lambda one: -sum(way.sent + way.received for way in one.exits.values()))


def _add(way: Exit, name: str, labels: Mapping[str, str], value: int) -> None:
    if name == "packets_total":
        way.packets += value
    elif name == "refused_connections_total":
        way.refused += value
    elif labels["direction"] == "egress":
        way.sent += value
    else:
        way.received += value


class UsageReader:
    """Reads the agents, at most once for all requests of a few seconds."""

    def __init__(self) -> None:
        self._latest = Usage([], 0)
        self._fresh_until = 0.0
        self._lock = asyncio.Lock()

    async def get(self, agents: Iterable[Observer], servers: Servers | None = None) -> Usage:
        """Return the usage of all VPCs. The agents are read on the same way as the databases."""
        async with self._lock:
            if time.monotonic() >= self._fresh_until:
                room = asyncio.Semaphore(_AT_ONCE)
                if isinstance(servers, ThroughPods):
                    async with servers.api.connected() as connection:
                        proxied = (_page_by_proxy(connection, servers.namespace, room, agent) for agent in agents)
                        pages = await asyncio.gather(*proxied)
                else:
                    async with aiohttp.ClientSession(timeout=_TIMEOUT) as session:
                        pages = await asyncio.gather(*(_page(session, room, agent) for agent in agents))
                self._latest = Usage(summed(filter(None, pages)), pages.count(None))
                self._fresh_until = time.monotonic() + _FRESH_SECONDS
        return self._latest


async def _page_by_proxy(
    connection: Connection, namespace: str, room: asyncio.Semaphore, agent: Observer
) -> str | None:
    try:
        async with room:
            return (await page_by_proxy(connection, namespace, agent, "metrics")).decode(errors="replace")
    except ApiError:
        return None


async def _page(session: aiohttp.ClientSession, room: asyncio.Semaphore, agent: Observer) -> str | None:
    """Return None for an agent that is out of reach, or that wants a token for its metrics."""
    try:
        async with room, session.get(f"http://{agent.address}/metrics", allow_redirects=False) as reply:
            return await reply.text(errors="replace") if reply.status == 200 else None
    except (aiohttp.ClientError, TimeoutError):
        return None
