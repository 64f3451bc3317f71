"""Helpers that the supervisors share: running programs, resetting a daemon's connection, and logging."""

from __future__ import annotations

import sys
import time
from pathlib import Path

from ovnbridge.former import former_names
from ovnbridge.ovn.control import call
from ovnbridge.programs import SECONDS, ToolError, run

__all__ = ["SECONDS", "ToolError", "log_line", "reconnect", "run"]


def reconnect(control: Path, question: str, database: str) -> bool:
    """Return whether an OVN daemon is connected to `nb` or `sb`. If not, reset its cluster state.

    A daemon rejects a server whose index is lower than the one it has seen. Without the reset it would wait forever
    after a cluster was bootstrapped again or lost its latest records. Raises ToolError.
    """
    if call(control, question) == "connected":
        return True
    call(control, f"{database}-cluster-state-reset")
    return False


def log_line(text: str) -> None:
    """Write a line to the container's log, in the format of Open vSwitch."""
    now = time.time()
    stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(now))
    print(f"{stamp}.{int(now % 1 * 1000):03d}Z|ovnbridge|INFO|{text}", file=sys.stderr, flush=True)


former_names(__name__, say="log_line")
