"""Serves `POST /self-check`, runs `--self-check-interval`, and counts the results in metrics.

The reactor does the check itself: it compares the incrementally maintained state with a full recomputation.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, Protocol

from ovnbridge.observe.http import HealthServer


class Checked(Protocol):
    """The result of one self-check."""

    things: int
    """The number of in-memory values that were compared."""
    rows: int
    """The number of rows that were compared with the database."""
    cpu: float
    """The CPU time in seconds."""

    @property
    def differences(self) -> Mapping[str, int]:
        """The repaired errors in the incremental state, by kind. Each indicates a bug in ovnbridge."""

    @property
    def drift(self) -> Mapping[str, int]:
        """The repaired rows that differed from the desired state with no write pending, by table."""


_LOCAL_ONLY: Final = (
    "a self-check can only be requested from the controller's own host: "
    "run the command there, or start the controllers with --self-check-remote"
)


class SelfChecks:
    """Registers the self-check action on the HTTP server and counts the results of all checks."""

    def __init__(self, health: HealthServer, check: Callable[[], Awaitable[Checked]], *, remote: bool) -> None:
        self._metrics = health.metrics
        self._check = check
        refusal = "" if remote else _LOCAL_ONLY
        health.action("self-check", self._handle_request, refusal=refusal, rests=5.0)

    async def every(self, interval: float) -> None:
        """Run a check every `interval` seconds until cancelled. An interval of 0 disables this."""
        while interval > 0:
            await asyncio.sleep(interval)
            await self.once()

    async def once(self) -> Checked:
        """Run one check and count its results."""
        found = await self._check()
        self._metrics.count("ovnbridge_self_checks_total", "Completed self-checks")
        for kind, number in found.differences.items():
            labels = {"kind": kind}
            self._metrics.count(
                "ovnbridge_self_check_differences_total",
                "Differences that the self-check found and repaired",
                labels,
                number,
            )
        for table, number in found.drift.items():
            self._metrics.count(
                "ovnbridge_self_check_drift_total", "Rows that were not as desired", {"table": table}, number
            )
        return found

    async def _handle_request(self) -> Mapping[str, Any]:
        found = await self.once()
        return {
            "compared": found.things,
            "rows": found.rows,
            "cpu_seconds": round(found.cpu, 3),
            "differences": dict(found.differences),
            "drift": dict(found.drift),
        }
