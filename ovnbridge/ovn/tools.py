"""Runs the field's own tools (ovsdb-tool, ovsdb-client, ovs-appctl, ovs-vsctl) and says in words what went wrong."""

from __future__ import annotations

import sys
import time
from pathlib import Path

from ovnbridge.programs import SECONDS, ToolError, run

__all__ = ["SECONDS", "ToolError", "reconnect", "run", "say"]


def reconnect(control: Path, question: str, database: str) -> bool:
    """Whether a daemon of OVN is connected to `nb` or `sb`. If not, let it take one that has less than it remembers.

    It takes that for a member that lags behind, and waits for another one: for ever, if the cluster was founded anew or
    lost the end of its files. Raises ToolError.
    """
    command = ("ovs-appctl", "-T", "2", "-t", control)
    if run(*command, question) == "connected":
        return True
    run(*command, f"{database}-cluster-state-reset")
    return False


def say(text: str) -> None:
    """A line of the container's log, in the form of OVS' own."""
    now = time.time()
    stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(now))
    print(f"{stamp}.{int(now % 1 * 1000):03d}Z|ovnbridge|INFO|{text}", file=sys.stderr, flush=True)
