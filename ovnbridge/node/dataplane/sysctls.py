"""Reads and writes network sysctls. The key of a `Sysctl` row is the sysctl's dotted name."""

from __future__ import annotations

import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change
from ovnbridge.model.kernel import SYSCTL
from ovnbridge.model.ovn import Key
from ovnbridge.node.dataplane.tables import Rows, wanted_rows
from ovnbridge.node.linux import netlink, netlink_socket
from ovnbridge.node.names import NODE_INTERFACE, link_number

NOTIFICATIONS: Final = 1 << 23 | 1 << 24
"""The netlink groups RTNLGRP_IPV4_NETCONF and RTNLGRP_IPV6_NETCONF."""
_ALL_LINKS: Final = -1


class Sysctls:
    """The backend for `Sysctl` rows."""

    tables: Final = frozenset({SYSCTL})

    async def read(self, desired: DesiredStore) -> Rows:
        """Read the desired sysctls that exist in this kernel. Raises OSError."""
        rows: Rows = {}
        for name in wanted_rows(desired, SYSCTL):
            with suppress(FileNotFoundError):
                rows[SYSCTL, name] = {"value": _path(name).read_text().strip()}
        return rows

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Write the sysctls. Return the error of each row that failed."""
        failed = {}
        for change in changes:
            if row := desired.row(SYSCTL, change.key):
                try:
                    _path(change.key).write_text(str(row.columns["value"]))
                except OSError as error:
                    failed[SYSCTL, change.key] = str(error)
        return failed


def of_all_links(data: bytes) -> bool:
    """Return whether a netconf notification concerns `all` links. Its first attribute is the ifindex."""
    return any(netlink.index_in(payload, 8) == _ALL_LINKS for _, _, _, payload in netlink_socket.split(data))


def of_node(data: bytes) -> bool:
    """Return whether a netconf notification concerns `all` links, `ovn0` or the link of a VPC."""
    for _, _, _, payload in netlink_socket.split(data):
        with suppress(OSError, OverflowError, ValueError):  # The link is gone, or the index stands for several.
            name = socket.if_indextoname(netlink.index_in(payload, 8))
            if name == NODE_INTERFACE or link_number(name) is not None:
                return True
    return of_all_links(data)


def _path(name: Key) -> Path:
    return Path("/proc/sys", *str(name).split("."))
