"""Decides whether this node has a VNI's gateway port. Pure.

ovn-controller advertises a route while the node has the port. That needs neither the controller nor the API server,
which may be on the node that failed. But an ovn-controller that lost the port while it was down leaves the route.
So while the controller's record names another node, the speaker deletes the route from time to time, and sees whether
it returns.
"""

from __future__ import annotations

from typing import Final

_DOUBT_SECONDS: Final = 5.0
"""How long the record may lag behind a fail-over."""
_ANSWER_SECONDS: Final = 3.0
"""How long ovn-controller may take to write the route again."""
_LASTING_SECONDS: Final = 5.0
"""How long a node must have the port before its take-over counts in the order of the gateway nodes."""
_REPEATED_LASTING_SECONDS: Final = 60.0
_RECENT_SECONDS: Final = 600.0
"""A take-over soon after another must last longer. If the order takes effect later than a take-over counts, two nodes
would otherwise pass the port back and forth."""


class Activity:
    """The state of one VNI. Times are seconds since the epoch.

    `former_since` is the previous speaker's `since`. A node that has stayed active keeps it, because it decides the
    routes' metric. An FRR leaf deletes a next hop for a moment when the metric of its routes changes.
    """

    def __init__(self, former_since: int | None = None) -> None:
        self._former_since = former_since
        self.since: int | None = None
        """When the node became active, or None while it is not."""
        self.took_over_at = 0
        """The latest `since` that lasted. It stays after the node has lost the port."""
        self._lasts_at = 0.0
        self._is_trusted = False
        """Whether the route cannot be older than this object."""
        self._doubted_at: float | None = None
        self._answer_by = 0.0

    def observe(self, now: float, *, is_advertised: bool, is_disputed: bool) -> bool:
        """Update `since` and `took_over_at`. Return whether the caller must delete the route."""
        was_trusted = self._is_trusted
        self._is_trusted = True
        if not is_advertised:
            self._doubted_at = None
            if now >= self._answer_by:
                self.since = None
            return False
        if is_disputed and not was_trusted:
            return True
        self._answer_by = 0.0
        if self.since is None:
            self.since = int(now) if was_trusted or self._former_since is None else self._former_since
            needed = _REPEATED_LASTING_SECONDS if now - self.took_over_at < _RECENT_SECONDS else _LASTING_SECONDS
            # After a restart of the speaker, the first report must keep the port on this node.
            self._lasts_at = now + needed if was_trusted else now
        if now >= self._lasts_at:
            self.took_over_at = self.since
        if not is_disputed:
            self._doubted_at = None
        elif self._doubted_at is None:
            self._doubted_at = now
        elif now - self._doubted_at >= _DOUBT_SECONDS:
            self._doubted_at = None
            self._answer_by = now + _ANSWER_SECONDS
            return True
        return False
