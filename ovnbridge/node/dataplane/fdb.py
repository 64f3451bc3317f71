"""Manages static FDB entries on provider bridges.

ovnbridge owns the static entries that point to OVN's patch ports or to a bridge's own link. ovs-vswitchd keeps them
only in memory and does not report their loss, so `machine` polls every few seconds.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change
from ovnbridge.model.kernel import STATIC_MAC
from ovnbridge.node.dataplane.tables import Rows, wanted_rows
from ovnbridge.node.names import INTEGRATION_BRIDGE
from ovnbridge.node.ovs import LocalSwitch, appctl

_STATIC: Final = re.compile(r"^ *(\d+|LOCAL) +(\d+) +(\S+) +static$", re.MULTILINE)
"""Matches the port number, VLAN and MAC address in a line of `fdb/show`."""


class StaticMacs:
    """The backend for `StaticMac` rows."""

    tables: Final = frozenset({STATIC_MAC})

    def __init__(self, switch: LocalSwitch) -> None:
        self._switch = switch

    async def read(self, desired: DesiredStore) -> Rows:
        """Read the owned entries of the desired bridges. Raises OSError."""
        bridges = wanted_rows(desired, "Bridge")
        owned_ports = {}
        for name, bridge in self._switch.bridges_by_port().items():
            row = self._switch.interface(name)
            if bridge in bridges and row and row["type"] == "patch":
                owned_ports[bridge, str(row["ofport"])] = name
            elif bridge in bridges and row and row["ofport"] and name == bridge != INTEGRATION_BRIDGE:
                owned_ports[bridge, "LOCAL"] = name
        rows: Rows = {}
        for bridge in {bridge for bridge, _ in owned_ports}:
            for number, vlan, mac in _STATIC.findall(await appctl("fdb/show", bridge)):
                if port := owned_ports.get((bridge, number)):
                    rows[STATIC_MAC, (bridge, int(vlan), mac)] = {"port": port}
        return rows

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Apply the changes one by one. Return the error of each row that failed."""
        failed = {}
        for change in changes:
            bridge, vlan, mac = map(str, change.key)
            try:
                if row := desired.row(STATIC_MAC, change.key):
                    await appctl("fdb/add", bridge, str(row.columns["port"]), vlan, mac)
                else:
                    await appctl("fdb/del", bridge, vlan, mac)
            except OSError as error:
                failed[STATIC_MAC, change.key] = str(error)
        return failed
