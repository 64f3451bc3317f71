"""Says how full the kernel's conntrack table is, and makes room in it."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from ovnbridge.node.linux import commands

_SETTINGS: Final = Path("/proc/sys/net/netfilter")


def size() -> int:
    """Return the most entries of the table, or 0 if conntrack is not loaded."""
    return _number("nf_conntrack_max")


def entries() -> int:
    """Return the entries of this network namespace."""
    return _number("nf_conntrack_count")


def share_in_use() -> float:
    """Return a number from 0 to 1."""
    most = size()
    return entries() / most if most else 0


def _number(name: str) -> int:
    try:
        return int((_SETTINGS / name).read_text())
    except OSError:
        return 0


async def delete_closed() -> None:
    """Delete the entries of TCP connections in TIME_WAIT. Raises OSError.

    No limit counts them, so short connections could fill the table. The kernel would delete them too, but only a while
    after the table is full.
    """
    for family in ("ipv4", "ipv6"):
        await commands.complete("sh", "-c", f"conntrack -D -f {family} -p tcp --state TIME_WAIT > /dev/null")
