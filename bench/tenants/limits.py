"""What the tenants' own meters add to a recompute of ovn-northd."""

from __future__ import annotations

import json
import statistics
from typing import Final

from bench import rest
from bench.cluster.site import Site
from bench.report import Measurement

_RECOMPUTES: Final = 5
_RECOMPUTE: Final = ("central", "ovn-northd", "inc-engine/recompute")


async def measure(running: Site) -> list[Measurement]:
    """Time recomputes with the default limits before and after those without them."""
    await _set_limits(running, None)
    before = await _recomputes(running)
    await _set_limits(running, 0)
    without = statistics.median(await _recomputes(running))
    await _set_limits(running, None)
    with_limits = statistics.median([*before, *await _recomputes(running)])
    return [
        Measurement(name="recompute_s", value=with_limits, unit="s", baseline=without),
        Measurement(name="recompute_with_limits", value=round(with_limits / without, 2), unit="ratio", most=1.15),
    ]


async def _set_limits(running: Site, control_packets: int | None) -> None:
    patch = json.dumps({"spec": {"limits": {"controlPackets": control_packets}}}).encode()
    path = rest.path("ovnbridge.io", "v1alpha1", "networkclasses", name="teams")
    async with rest.connection(rest.Address(running.api.kubeconfig)) as client:
        await client.request("PATCH", path, patch, rest.MERGE)
    while bool((await running.lab.nbctl("--bare", "--columns=name", "list", "Meter")).strip()) == (
        control_packets == 0
    ):
        await running.meter.idle()
    await running.meter.settled()


async def _recomputes(running: Site) -> list[float]:
    costs = [await running.meter.cost(running.lab.appctl(*_RECOMPUTE)) for _ in range(_RECOMPUTES)]
    return [cost.cpu["northd"] for cost in costs]
