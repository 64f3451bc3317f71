"""An Open vSwitch database for the commands that convert a node to DPDK and back. They need no ovs-vswitchd."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from ovnbridge.ovn.dpdk import bridges
from tests.support.ovsdb import Server


@contextmanager
def dpdk_database(directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    """Serve the directory's `conf.db` as the node's. Yield the commands for links, which are recorded and not run."""
    link_commands: list[str] = []
    monkeypatch.setattr(bridges, "run", lambda *words, check: link_commands.append(" ".join(words)))
    monkeypatch.setenv("OVS_DBDIR", str(directory))
    monkeypatch.setenv("OVS_RUNDIR", str(directory))
    server = Server(directory, directory / "conf.db", "db")
    server.start()
    try:
        yield link_commands
    finally:
        server.stop()
