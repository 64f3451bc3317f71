"""Runs one round of all probes, records their metrics, and describes the failures."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final, TypeVar

import msgspec

from ovnbridge.kube.connection import ApiError
from ovnbridge.observe.metrics import Metrics
from ovnbridge.probe import answers
from ovnbridge.probe.echo import echoes
from ovnbridge.probe.targets import Port, Target

T = TypeVar("T")

AT_ONCE: Final = 64
"""The maximum number of concurrent probes of one kind."""
_SPREAD: Final = 1.0
"""Each probe starts after a random delay of up to this many seconds."""
_LATENCY: Final = (2.0, 5.0, 10.0, 15.0, 20.0, 25.0, 30.0, 35.0, 40.0, 45.0, 50.0)
_PING: Final = (0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0)
_FAR: Final = (*_PING, 50.0, 100.0)


class Here(msgspec.Struct, frozen=True, kw_only=True):
    """The identity of this pinger, for metric labels."""

    node: str
    node_ip: str = ""
    pod_ip: str = ""
    pod_name: str = ""


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """The targets of one round."""

    pods: tuple[Target, ...] = ()
    nodes: tuple[Target, ...] = ()
    external: tuple[str, ...] = ()
    ports: tuple[Port, ...] = ()
    check_ports: tuple[Port, ...] = ()
    """The TCP and UDP servers of the other pingers (`--enable-verbose-conn-check`)."""
    internal_name: str = ""
    external_name: str = ""


class Prober:
    """Runs probes and records their results in metrics."""

    def __init__(self, here: Here, metrics: Metrics, api_server: Callable[[], Awaitable[object]]) -> None:
        self._here = here
        self._metrics = metrics
        self._api_server = api_server
        self.unreached: list[str] = []
        """The failures of the last round that concern the API server, other pingers and nodes."""

    async def round(self, plan: Plan, *, spread: float = _SPREAD) -> list[str]:
        """Run all probes of a plan. Returns a message for each failure."""
        api_server, internal_name, external_name, pods, nodes, external, ports = await asyncio.gather(
            self._probe("apiserver", "the API server", self._ask_api_server(), 10.0),
            self._probe_name("internal_dns", plan.internal_name),
            self._probe_name("external_dns", plan.external_name),
            self._probe_each(plan.pods, self._probe_pod, spread),
            self._probe_each(plan.nodes, self._probe_node, spread),
            self._probe_each(plan.external, self._probe_external, spread),
            self._probe_each((*plan.ports, *plan.check_ports), self._probe_port, spread),
        )
        self.unreached = [*api_server, *pods, *nodes]
        return [*api_server, *internal_name, *external_name, *pods, *nodes, *external, *ports]

    async def _ask_api_server(self) -> None:
        """Raise OSError, as the other probes do, if the API server is unreachable or replies with an error."""
        try:
            await self._api_server()
        except ApiError as error:
            raise OSError(str(error)) from error

    async def _probe_each(
        self, targets: Sequence[T], ask: Callable[[T], Awaitable[str | None]], spread: float
    ) -> list[str]:
        allowed = asyncio.Semaphore(AT_ONCE)

        async def ask_in_turn(target: T) -> str | None:
            await asyncio.sleep(random.uniform(0, spread))
            async with allowed:
                return await ask(target)

        return [problem for problem in await asyncio.gather(*map(ask_in_turn, targets)) if problem]

    async def _probe_name(self, metric: str, name: str) -> list[str]:
        return await self._probe(metric, f"the name {name}", answers.name(name), 10.0) if name else []

    async def _probe(self, metric: str, subject: str, request: Awaitable[object], seconds: float) -> list[str]:
        took = await answers.timed(request, seconds)
        labels = {"nodeName": self._here.node}
        for state, value in (("healthy", took is not None), ("unhealthy", took is None)):
            self._metrics.gauge(f"pinger_{metric}_{state}", f"Whether {subject} is {state}", int(value), labels)
        if took is None:
            return [f"{subject} does not answer"]
        self._metrics.observe(f"pinger_{metric}_latency_ms", f"Latency of {metric} in ms", took, labels, _LATENCY)
        return []

    async def _probe_pod(self, target: Target) -> str | None:
        labels = {
            "src_node_name": self._here.node,
            "src_node_ip": self._here.node_ip,
            "src_pod_ip": self._here.pod_name,  # Kube-OVN also puts the pod's name in this label
            "target_node_name": target.node,
            "target_node_ip": target.node_ip,
            "target_pod_ip": target.address,
        }
        return await self._ping("pod", f"pod {target.address} on {target.node}", target.address, labels)

    async def _probe_node(self, target: Target) -> str | None:
        labels = {
            "src_node_name": self._here.node,
            "src_node_ip": self._here.node_ip,
            "src_pod_ip": self._here.pod_ip,
            "target_node_name": target.node,
            "target_node_ip": target.address,
        }
        return await self._ping("node", f"node {target.node} ({target.address})", target.address, labels)

    async def _probe_external(self, address: str) -> str | None:
        labels = {
            "src_node_name": self._here.node,
            "src_node_ip": self._here.node_ip,
            "src_pod_ip": self._here.pod_ip,
            "target_address": address,
        }
        return await self._ping("external", f"external address {address}", address, labels, buckets=_FAR)

    async def _ping(
        self, kind: str, subject: str, address: str, labels: Mapping[str, str], buckets: tuple[float, ...] = _PING
    ) -> str | None:
        """Ping an address and publish the result. Return a message if a request was lost."""
        result = await echoes(address)
        name = f"pinger_{kind}_ping"
        if result.times:
            self._metrics.observe(f"{name}_latency_ms", "Round trip in ms", result.average, labels, buckets)
        self._metrics.count(f"{name}_lost_total", "Echo requests without a reply", labels, result.lost)
        if kind != "external":
            self._metrics.count(f"{name}_count_total", "Echo requests sent", labels, result.sent)
        return f"{subject} answered {len(result.times)} of {result.sent} pings" if result.lost else None

    async def _probe_port(self, port: Port) -> str | None:
        ask = answers.tcp if port.protocol == "tcp" else answers.udp
        took = await answers.timed(ask(port.address, port.port), 3.0)
        return f"{port} does not answer" if took is None else None


def problems_of_switch(answering: Mapping[str, bool], missing: Iterable[str]) -> list[str]:
    """Return messages for this node's unresponsive daemons and unbound ports."""
    problems = [f"{daemon} does not answer" for daemon, up in answering.items() if not up]
    if unbound := sorted(missing):
        problems.append(f"ports without a binding in OVN: {', '.join(unbound)}")
    return problems
