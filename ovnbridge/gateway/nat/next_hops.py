"""Notices that a single gateway pod has lost its uplink. Two replicas watch theirs themselves. Blocking."""

from __future__ import annotations

import time
from collections.abc import Collection
from typing import Final

from ovnbridge.node.linux import interfaces, netlink
from ovnbridge.node.linux.netlink_socket import Netlink

_SILENT_SECONDS: Final = 10.0


class NextHops:
    """Keeps the kernel resolving the gateways of the external subnets, in the current network namespace."""

    def __init__(self) -> None:
        self._silent_since: dict[str, float | None] = {}
        """Has only gateways that have answered before. A subnet's gateway address need not exist."""

    def problem(self, ifindex: int, gateways: Collection[str]) -> str:
        """Return which gateways have stopped answering ARP or neighbour discovery, or "". Call this periodically."""
        now = time.monotonic()
        lost = []
        for gateway in sorted(gateways):
            if interfaces.is_resolved(gateway):
                self._silent_since[gateway] = None
            elif gateway in self._silent_since:
                since = self._silent_since[gateway] = self._silent_since[gateway] or now
                if now - since >= _SILENT_SECONDS:
                    lost.append(gateway)
        with Netlink() as sock:
            sock.attempt([netlink.use_neighbour(ifindex, gateway) for gateway in gateways])
        if not lost:
            return ""
        return f"the uplink is lost: {', '.join(lost)} does not answer; check the node's interface"
