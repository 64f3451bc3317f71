"""Raises the limits of the kernel's ARP and neighbour discovery tables. Blocking.

All network namespaces of a node share one table for each family. A pod has an entry for each peer in its subnet, so
100 pods with 11 peers each exceed Linux's default of 1,024 entries. The kernel then drops packets to further peers.
"""

from __future__ import annotations

import itertools
from collections.abc import Mapping
from pathlib import Path
from typing import Final

_LIMITS: Final = {"gc_thresh3": 16384, "gc_thresh2": 8192, "gc_thresh1": 1024}
_SYSCTLS: Final = Path("/proc/sys/net")


def raise_limits(limits: Mapping[str, int] = _LIMITS, sysctls: Path = _SYSCTLS) -> list[str]:
    """Raise each limit that is lower. Returns the sysctls that could not be set."""
    failed = []
    for family, (limit, least) in itertools.product(("ipv4", "ipv6"), limits.items()):
        name = f"{family}/neigh/default/{limit}"
        path = sysctls / name
        try:
            if int(path.read_text()) < least:
                path.write_text(str(least))
        except FileNotFoundError:
            continue  # The family is disabled, or the node is itself a container.
        except OSError as error:
            failed.append(f"{name}: {error.strerror}")
    return failed
