"""The roles. Each role's module declares its flags and wires together components from the other packages.

Roles are found through the entry-point group `ovnbridge.roles`, so other packages can add one. Roles in one process
share the event loop, the Kubernetes connection and cache, and the HTTP server (`Shared`).
"""

from __future__ import annotations

import argparse
from collections.abc import Iterable, Sequence
from typing import Protocol

from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Flag

__all__ = ["Role", "Shared"]


class Role(Protocol):
    """The interface that `cli` uses to run a role."""

    name: str
    flags: Sequence[Flag]
    """The role's flags. `cli` adds those of klog."""

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Return a message for each invalid or inconsistent setting. Any message prevents the start."""

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Run until cancelled. An exception ends the process with status 1."""
