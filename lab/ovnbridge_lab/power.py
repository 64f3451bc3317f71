"""Simulates the reboot of a node with the kernel datapath.

The daemons are killed. The datapath, the sockets, the firewall rules and the routing rules are removed, and eth0 gets
the node's addresses again. Open vSwitch's database is kept. Pod sandboxes are kept too, unlike in a real reboot.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Mapping

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.machine import Holder, node_addressing
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.processes import Component, run

_DAEMONS = ("ovsdb", "vswitchd", "ovn-controller", "cni")
# The kernel keeps a datapath until a program deletes it; a killed ovs-vswitchd does not.
_RESET = """
set -e
ovs-dpctl del-dp system@ovs-system
nft flush ruleset
rm -rf /run/openvswitch/*
for family in -4 -6; do
  ip $family -o rule | awk -F: '$1 > 0 && $1 < 32766 {print $1}' | xargs -r -n 1 ip $family rule del priority
done
"""


async def switch(
    options: LabOptions, components: Mapping[str, Component], holders: Mapping[str, Holder], node: str, *, on: bool
) -> None:
    """Turn a node off or on. Raises LabError."""
    if options.datapath != "kernel" or node not in options.node_names:
        raise LabError(f"cannot reboot {node}: only the nodes of a lab with --datapath kernel can reboot")
    daemons = [components[name] for daemon in _DAEMONS if (name := f"{daemon}-{node}") in components]
    if on:
        await run(
            "ip", "-netns", node, "-batch", "-", stdin=node_addressing(options, options.node_names.index(node) + 1)
        )
        for daemon in daemons:
            await daemon.start()
        return
    for daemon in reversed(daemons):
        if daemon.pid is not None:
            os.killpg(daemon.pid, signal.SIGKILL)
            await daemon.wait()
    await run(*holders[node].enter("sh", "-c", _RESET))
