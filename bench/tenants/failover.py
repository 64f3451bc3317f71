"""Cuts off the active gateway node, and measures for how long each of its VPCs gets no answer from outside."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import time
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from ovnbridge_lab import Lab

from bench.cluster.probes import PORT, Probe, udp_socket
from bench.processes import BenchError

_INTERVAL: Final = 0.02
_BEFORE_SECONDS: Final = 2.0
_AFTER_SECONDS: Final = 30.0


async def silences(lab: Lab, node: str, clients: Sequence[Probe], server: str) -> list[float]:
    """Return each client's longest time without an answer, in seconds. The node stays cut off."""
    seconds = _BEFORE_SECONDS + _AFTER_SECONDS
    streams = [asyncio.create_task(_longest_gap(client, server, seconds)) for client in clients]
    await asyncio.sleep(_BEFORE_SECONDS)
    await lab.node_exec("fabric", "sh", "-c", f"ip link set u-{node} down; ip link set x-{node} down")
    await lab.component(f"ovn-controller-{node}").kill(signal.SIGSTOP)
    return await asyncio.gather(*streams)


async def _longest_gap(client: Probe, server: str, seconds: float) -> float:
    began = time.monotonic()
    answers: list[float] = []
    with udp_socket(client) as sender:
        while time.monotonic() - began < seconds:
            sender.sendto(b"?", (server, PORT))
            await asyncio.sleep(_INTERVAL)
            with contextlib.suppress(OSError):
                while sender.recv(64):
                    answers.append(time.monotonic())
    if not answers or answers[0] - began > _BEFORE_SECONDS:
        raise BenchError(f"{client.namespace} had no answer before the failure")
    return max(after - before for before, after in pairwise([*answers, time.monotonic()]))
