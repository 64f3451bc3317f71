"""Static entries in the forwarding databases of provider networks' bridges.

Fed by `keeper` with `StaticMac` rows. Entries that lead to OVN's patch ports are ours. vswitchd keeps them in memory
and tells nobody when it has lost them, so `machine` looks every few seconds.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change
from ovnbridge.model.kernel import STATIC_MAC
from ovnbridge.node.dataplane.tables import Rows, wanted_rows
from ovnbridge.node.ovs import LocalSwitch, appctl

_STATIC: Final = re.compile(r"^ *(\d+) +(\d+) +(\S+) +static$", re.MULTILINE)
"""Port number, VLAN and MAC address in a line of `fdb/show`."""


class StaticMacs:
    """See the module's docstring; a `Facility`."""

    tables: Final = frozenset({STATIC_MAC})

    def __init__(self, switch: LocalSwitch) -> None:
        self._switch = switch

    async def read(self, desired: DesiredStore) -> Rows:
        """Our entries in the bridges that units want. Raises OSError."""
        bridges = wanted_rows(desired, "Bridge")
        patches = {
            (bridge, row["ofport"]): name
            for name, bridge in self._switch.bridges_by_port().items()
            if bridge in bridges and (row := self._switch.interface(name)) and row["type"] == "patch"
        }
        return {
            (STATIC_MAC, (bridge, int(vlan), mac)): {"port": port}
            for bridge in {bridge for bridge, _ in patches}
            for number, vlan, mac in _STATIC.findall(await appctl("fdb/show", bridge))
            if (port := patches.get((bridge, int(number))))
        }

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Make the changes one after the other. Returns what was refused, and why."""
        refused = {}
        for change in changes:
            bridge, vlan, mac = map(str, change.key)
            try:
                if row := desired.row(STATIC_MAC, change.key):
                    await appctl("fdb/add", bridge, str(row.columns["port"]), vlan, mac)
                else:
                    await appctl("fdb/del", bridge, vlan, mac)
            except OSError as error:
                refused[STATIC_MAC, change.key] = str(error)
        return refused
