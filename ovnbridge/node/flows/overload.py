"""Decides when a node pauses its flow records. Pure.

OVN has no meter for samples, and each one passes through ovs-vswitchd. Only the removal of the collector set ends that.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.former import former_names

BURST_SECONDS: Final = 2.0
"""A node takes the samples of this many seconds at once."""
FIRST_PAUSE: Final = 10.0
MAX_PAUSE_SECONDS: Final = 80.0
_CALM_SECONDS: Final = 30.0
"""A pause that starts sooner than this after the last one lasts twice as long."""


class Overload:
    """A token bucket of samples. Times are seconds of a monotonic clock."""

    def __init__(self, per_second: int) -> None:
        self._rate = per_second
        self._tokens = per_second * BURST_SECONDS
        self._counted = 0.0
        self._pause = 0.0
        self._until = -_CALM_SECONDS

    def paused(self, now: float) -> bool:
        """Return whether records are paused."""
        return now < self._until

    def count(self, samples: float, now: float) -> None:
        """Count samples, and start a pause if they exceed the limit. ovs-vswitchd empties its cache into a pause."""
        if self.paused(now):
            return
        self._tokens = min(self._tokens + (now - self._counted) * self._rate, self._rate * BURST_SECONDS) - samples
        self._counted = now
        if self._tokens < 0:
            again = self._pause and now - self._until < _CALM_SECONDS
            self._pause = min(2 * self._pause, MAX_PAUSE_SECONDS) if again else FIRST_PAUSE
            self._until = now + self._pause
            self._tokens = 0.0


former_names(__name__, LONGEST_PAUSE="MAX_PAUSE_SECONDS")
