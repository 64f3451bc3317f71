"""A task that follows its settings."""

from __future__ import annotations

import asyncio

from ovnbridge.gateway.common.restarter import Restarter


async def test_the_task_restarts_only_for_other_settings_and_after_it_has_ended():
    steps = []

    async def work(settings):
        steps.append(f"start {settings}")
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            steps.append(f"end {settings}")

    restarter = Restarter(work)
    task = asyncio.create_task(restarter.run())
    for settings in (None, 1, 1, 2, None):
        restarter.follow(settings)
        for _ in range(20):
            await asyncio.sleep(0)
    task.cancel()
    assert steps == ["start 1", "end 1", "start 2", "end 2"]
