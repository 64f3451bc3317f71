"""Manages OpenFlow flows on provider bridges.

A flow's cookie is a hash of its text, so the flows that ovs-vswitchd prints need no parsing. ovs-vswitchd keeps flows
only in memory and does not report their loss, so `machine` polls every few seconds while there are any.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change
from ovnbridge.model.kernel import BRIDGE_FLOW, FLOW_COOKIE
from ovnbridge.node.dataplane.tables import Rows, wanted_rows
from ovnbridge.node.linux import commands
from ovnbridge.node.names import INTEGRATION_BRIDGE
from ovnbridge.node.ovs import LocalSwitch

_COOKIE: Final = re.compile(r"cookie=(0x[0-9a-f]+)")
_OF_KUBE_OVN: Final = ("0x1000", "0x1001")
"""The cookies of Kube-OVN's flows for LoadBalancer addresses. They need its patched OVN, and are deleted."""


class BridgeFlows:
    """The backend for `BridgeFlow` rows."""

    tables: Final = frozenset({BRIDGE_FLOW})

    def __init__(self, switch: LocalSwitch) -> None:
        self._switch = switch

    async def read(self, desired: DesiredStore) -> Rows:
        """Read the owned flows of the desired provider bridges. Raises OSError."""
        wanted = wanted_rows(desired, BRIDGE_FLOW)
        rows = {}
        for bridge in map(str, wanted_rows(desired, "Bridge")):
            local = self._switch.interface(bridge)
            if bridge == INTEGRATION_BRIDGE or local is None or not local["ofport"]:
                continue  # The bridge has a port number once ovs-vswitchd has created it.
            for cookie in _COOKIE.findall(await commands.ofctl("dump-flows", "--no-stats", bridge)):
                if cookie.startswith(FLOW_COOKIE) or cookie in _OF_KUBE_OVN:
                    rows[BRIDGE_FLOW, (bridge, cookie)] = dict(wanted.get((bridge, cookie), {"flow": ""}))
        return dict(rows)

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Apply each bridge's changes in one bundle, so that no packet sees a part. Return the errors by row."""
        failed: dict[RowKey, str] = {}
        for bridge in {str(change.key[0]) for change in changes}:
            keys = [change.key for change in changes if change.key[0] == bridge]
            rows = {key[1]: desired.row(BRIDGE_FLOW, key) for key in keys}
            lines = [f"delete cookie={cookie}/-1" for cookie, row in rows.items() if row is None]
            lines += [f"add cookie={cookie},{row.columns['flow']}" for cookie, row in rows.items() if row is not None]
            try:
                await commands.ofctl("--bundle", "add-flows", bridge, "-", text="\n".join(lines))
            except OSError as error:
                failed |= {(BRIDGE_FLOW, key): str(error) for key in keys}
        return failed
