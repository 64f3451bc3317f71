"""Restarts a component of the agent after an exception, so that the node goes on connecting pods."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from ovnbridge.engine.failures import Failures
from ovnbridge.retry import Backoff

_STABLE_SECONDS: Final = 60.0
"""A component that has run for this long has recovered."""


async def keep_running(name: str, run: Callable[[], Awaitable[None]], failures: Failures, node: str) -> None:
    """Call `run` until it returns. Each exception is a failure of the Node."""
    step = f"the agent's task for {name}"
    backoff = Backoff(first=1.0, longest=_STABLE_SECONDS)
    while True:
        recovery = asyncio.get_running_loop().call_later(_STABLE_SECONDS, failures.clear, "Node", node, step)
        try:
            return await run()
        except Exception as error:  # noqa: BLE001 - recorded
            failures.record("Node", node, step, error)
        finally:
            recovery.cancel()
        await asyncio.sleep(backoff.next())
