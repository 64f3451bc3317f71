"""One round of all probes, with their metrics, and what failed in words."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final, TypeVar

import msgspec

from ovnbridge.observe.metrics import Metrics
from ovnbridge.probe import answers
from ovnbridge.probe.echo import echoes
from ovnbridge.probe.targets import Port, Target

T = TypeVar("T")

AT_ONCE: Final = 64
"""Targets that are asked at the same time: a thousand nodes neither start together nor wait for each other."""
_SPREAD: Final = 1.0
"""Seconds over which a round's first questions are spread."""
_LATENCY: Final = (2.0, 5.0, 10.0, 15.0, 20.0, 25.0, 30.0, 35.0, 40.0, 45.0, 50.0)
_PING: Final = (0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0)
_FAR: Final = (*_PING, 50.0, 100.0)


class Here(msgspec.Struct, frozen=True, kw_only=True):
    """Who asks."""

    node: str
    node_ip: str = ""
    pod_ip: str = ""
    pod_name: str = ""


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """What is asked in a round."""

    pods: tuple[Target, ...] = ()
    nodes: tuple[Target, ...] = ()
    external: tuple[str, ...] = ()
    ports: tuple[Port, ...] = ()
    check_ports: tuple[Port, ...] = ()
    """TCP and UDP servers of the other probers (`--enable-verbose-conn-check`)."""
    internal_name: str = ""
    external_name: str = ""


class Prober:
    """Asks, counts, and tells what failed."""

    def __init__(self, here: Here, metrics: Metrics, api_server: Callable[[], Awaitable[object]]) -> None:
        self._here = here
        self._metrics = metrics
        self._api_server = api_server
        self.unreached: list[str] = []
        """The failures of the last round that concern the API server, other pingers and nodes."""

    async def round(self, plan: Plan, *, spread: float = _SPREAD) -> list[str]:
        """All questions of a plan; what got no answer, in words."""
        found = await asyncio.gather(
            self._question("apiserver", "the API server", self._api_server(), 10.0),
            self._name("internal_dns", plan.internal_name),
            self._name("external_dns", plan.external_name),
            self._each(plan.pods, self._pod, spread),
            self._each(plan.nodes, self._node, spread),
            self._each(plan.external, self._external, spread),
            self._each((*plan.ports, *plan.check_ports), self._port, spread),
        )
        self.unreached = [*found[0], *found[3], *found[4]]
        return [problem for problems in found for problem in problems]

    async def _each(self, things: Sequence[T], ask: Callable[[T], Awaitable[str]], spread: float) -> list[str]:
        allowed = asyncio.Semaphore(AT_ONCE)

        async def one(thing: T) -> str:
            await asyncio.sleep(random.uniform(0, spread))
            async with allowed:
                return await ask(thing)

        return [problem for problem in await asyncio.gather(*map(one, things)) if problem]

    async def _name(self, metric: str, name: str) -> list[str]:
        return await self._question(metric, f"the name {name}", answers.name(name), 10.0) if name else []

    async def _question(self, metric: str, what: str, question: Awaitable[object], seconds: float) -> list[str]:
        took, labels = await answers.timed(question, seconds), {"nodeName": self._here.node}
        for state, value in (("healthy", took is not None), ("unhealthy", took is None)):
            self._metrics.gauge(f"pinger_{metric}_{state}", f"Whether {what} is {state}", int(value), labels)
        if took is None:
            return [f"{what} does not answer"]
        self._metrics.observe(f"pinger_{metric}_latency_ms", f"Time of {metric} in ms", took, labels, _LATENCY)
        return []

    async def _pod(self, target: Target) -> str:
        labels = {
            "src_node_name": self._here.node,
            "src_node_ip": self._here.node_ip,
            "src_pod_ip": self._here.pod_name,  # as Kube-OVN has it
            "target_node_name": target.node,
            "target_node_ip": target.node_ip,
            "target_pod_ip": target.address,
        }
        return await self._ping("pod", f"pod {target.address} on {target.node}", target.address, labels)

    async def _node(self, target: Target) -> str:
        labels = {
            "src_node_name": self._here.node,
            "src_node_ip": self._here.node_ip,
            "src_pod_ip": self._here.pod_ip,
            "target_node_name": target.node,
            "target_node_ip": target.address,
        }
        return await self._ping("node", f"node {target.node} ({target.address})", target.address, labels)

    async def _external(self, address: str) -> str:
        labels = {
            "src_node_name": self._here.node,
            "src_node_ip": self._here.node_ip,
            "src_pod_ip": self._here.pod_ip,
            "target_address": address,
        }
        return await self._ping("external", f"the outside ({address})", address, labels, buckets=_FAR)

    async def _ping(
        self, kind: str, what: str, address: str, labels: Mapping[str, str], buckets: tuple[float, ...] = _PING
    ) -> str:
        found, name = await echoes(address), f"pinger_{kind}_ping"
        if found.times:
            self._metrics.observe(f"{name}_latency_ms", "Round trip in ms", found.average, labels, buckets)
        self._metrics.count(f"{name}_lost_total", "Requests without an answer", labels, found.lost)
        if kind != "external":
            self._metrics.count(f"{name}_count_total", "Requests", labels, found.sent)
        return f"{what} answered {len(found.times)} of {found.sent} pings" if found.lost else ""

    async def _port(self, port: Port) -> str:
        ask = answers.tcp if port.protocol == "tcp" else answers.udp
        took = await answers.timed(ask(port.address, port.port), 3.0)
        return f"{port} does not answer" if took is None else ""


def problems_of_switch(answering: Mapping[str, bool], missing: Iterable[str]) -> list[str]:
    """What is wrong with this node's daemons and ports, in words."""
    silent = [f"{daemon} does not answer" for daemon, up in answering.items() if not up]
    unbound = sorted(missing)
    return silent + ([f"ports without a binding in OVN: {', '.join(unbound)}"] if unbound else [])
