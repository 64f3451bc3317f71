"""What a tenant's neighbours on its node still get beside each of its loads, with the default limits."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Iterator, Sequence
from pathlib import Path
from typing import Final

from ovnbridge_lab.dataplane import loads, ring
from ovnbridge_lab.dataplane.site import CLUSTER_IPS, OUTSIDE, Site, pod, service_port

from bench.report import Measurement

_TRIES: Final = 100
_MANY_PODS: Final = 20
_TABLE_SIZE: Final = Path("/proc/sys/net/netfilter/nf_conntrack_max")
_SMALL_TABLE: Final = 10_000
"""A table that the load can fill in seconds."""
_LOAD_PORT: Final = 7301
_NEIGHBOUR_PORT: Final = 7302
_PATIENCE_SECONDS: Final = 5.0


async def measure(site: Site, calls: ring.Ring) -> AsyncIterator[Measurement]:
    """Yield the worst result beside each load, from one pod and from twenty."""
    pods = ["blue/client", *(f"blue/more{number}" for number in range(1, _MANY_PODS))]
    await site.add(*(pod(key, "node1") for key in pods[1:]))
    for senders in (pods[:1], pods):
        for kind in loads.BURSTS:
            await site.lab.settle()
            answers, connected = _beside_a_burst(site, calls, kind, senders)
            yield Measurement(name=f"neighbour_dhcp_{kind}_{len(senders)}", value=answers, least=14)
            yield _connections(f"{kind}_{len(senders)}", connected)
        yield _connections(f"source_ports_{len(senders)}", _beside_all_low_ports(site, senders))
        if "User Mode Linux" in Path("/proc/cpuinfo").read_text():
            async for found in _beside_many_connections(site, calls, senders):
                yield found


def _connections(load: str, connected: int) -> Measurement:
    return Measurement(name=f"neighbour_connections_{load}", value=connected, least=_TRIES)


def _beside_a_burst(site: Site, calls: ring.Ring, kind: str, pods: Sequence[str]) -> tuple[int, int]:
    senders = [loads.Sender(site, key) for key in pods]
    neighbour = loads.Sender(site, "red/client")
    with contextlib.ExitStack() as stack:
        for sender in (*senders, neighbour):
            stack.enter_context(sender.socket)

        def send() -> None:
            for frames in loads.burst_steps(kind, senders, neighbour):
                calls.run([ring.send(sender.fileno(), frame) for sender, frame in frames])

        # Each result has a burst of its own, because the connections' packets would fill the neighbour's packet socket.
        send()
        answers = neighbour.dhcp_answers(_PATIENCE_SECONDS)
        send()
        return answers, _neighbours_connect(site)


def _neighbours_connect(site: Site) -> int:
    """Return how many of its tries the worst neighbour gets: another tenant's Service or egress, or the node itself."""
    outside = (OUTSIDE, _NEIGHBOUR_PORT)
    own_service = (CLUSTER_IPS["red/far"], service_port("red/far"))
    tries = (("red/client", own_service), ("red/client", outside), ("green/client", outside), ("node1", outside))
    results = []
    for client, target in tries:
        with loads.Connections() as held:
            held.listen(site["outside" if target is outside else "red/far"], target[1])
            results.append(held.open(site[client], target, [0] * _TRIES, _PATIENCE_SECONDS))
    return min(results)


def _beside_all_low_ports(site: Site, pods: Sequence[str]) -> int:
    """SNAT keeps a source port below 512 in that range, so 511 connections stand for all 64,512."""
    target = (OUTSIDE, _LOAD_PORT + len(pods) * 10)
    with loads.Connections() as held:
        held.listen(site["outside"], target[1])
        for number, key in enumerate(pods):
            held.open(site[key], target, range(1 + number, 512, len(pods)), 3 / len(pods))
        clients = ("red/client", "plain/client")
        return min(held.open(site[key], target, range(1, 1 + _TRIES), _PATIENCE_SECONDS) for key in clients)


async def _beside_many_connections(site: Site, calls: ring.Ring, pods: Sequence[str]) -> AsyncIterator[Measurement]:
    """Only a guest may do this, because the size of the table belongs to the whole kernel."""
    targets = {
        "to_outside": ("outside", OUTSIDE, _LOAD_PORT),
        "to_own_pod": ("blue/far", site.address("blue/far"), _LOAD_PORT),
        "to_own_service": ("blue/far", CLUSTER_IPS["blue/far"], service_port("blue/far")),
    }
    with _small_table():
        await asyncio.sleep(3)  # The agents read the size every second.
        for name, (server, host, port) in targets.items():
            for node in site.lab.node_names:
                site[node].shell("conntrack -F")
            with loads.Connections() as held:
                held.listen(site[server], port)
                for key in itertools.islice(itertools.cycle(pods), _SMALL_TABLE // 250):
                    held.open(site[key], (host, port), [0] * 250, 0.3)
                yield _connections(f"{name}_{len(pods)}", _neighbours_connect(site))
        for key in pods:
            with site.paths()["tenant_pods"]._replace(client=site[key]).opened() as opened, opened.as_client():
                for _ in range(2 * _SMALL_TABLE // len(pods) // 50):
                    calls.run(opened.connection() * 50)
        yield _connections(f"closed_{len(pods)}", _neighbours_connect(site))


@contextlib.contextmanager
def _small_table() -> Iterator[None]:
    usual = _TABLE_SIZE.read_text()
    _TABLE_SIZE.write_text(str(_SMALL_TABLE))
    try:
        yield
    finally:
        _TABLE_SIZE.write_text(usual)
