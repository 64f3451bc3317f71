"""The directories and the database of this node's Open vSwitch, for the ordinary supervisors and that of DPDK."""

from __future__ import annotations

import os
from pathlib import Path

from ovnbridge.ovn.tools import ToolError, run


def run_directory() -> Path:
    """Return the directory of the OVS sockets. It is a host path, shared with the node agent and administrators."""
    return Path(os.environ.get("OVS_RUNDIR", "/run/openvswitch"))


def database_directory() -> Path:
    """Return the persistent directory of the OVS database and the system-id."""
    return Path(os.environ.get("OVS_DBDIR", "/etc/openvswitch"))


def dpdk_record() -> Path:
    """Return the file that exists while the pod of `ovs-ovn-dpdk` has this node (`dpdk/record.py`)."""
    return database_directory() / "dpdk.json"


def database_remote() -> str:
    """Return the OVSDB remote of the node's database."""
    return f"unix:{run_directory() / 'db.sock'}"


def vsctl(*words: str) -> str:
    """Run ovs-vsctl and return its output. Raises ToolError."""
    return run("ovs-vsctl", f"--db={database_remote()}", "--timeout=20", *words)


def has_kernel_datapath() -> bool:
    """Return whether the kernel has the datapath's netlink family. A built-in datapath has no entry in /sys/module."""
    try:
        run("genl", "ctrl", "get", "name", "ovs_datapath")
    except ToolError:
        return False
    return True
