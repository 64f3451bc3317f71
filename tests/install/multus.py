"""Installs Multus on a node of a lab."""

from __future__ import annotations

import json
import shutil

from ovnbridge_lab import Lab
from ovnbridge_lab.kubernetes import find_binaries

BINARIES = find_binaries(names=("multus",))
SOCKET = "/run/openvswitch/kube-ovn-daemon.sock"
"""Of the node agent, on any node but a lab's."""


async def install_multus(lab: Lab, node: str) -> None:
    """Install Multus on a node whose agent the lab runs, with the agent's socket at its usual path."""
    await lab.node_exec(node, "mkdir", "-p", "/run/openvswitch")
    await lab.node_exec(node, "ln", "-sfn", str(lab.remote.paths.cni_socket(node)), SOCKET)
    install_plugin(lab, node)


def install_plugin(lab: Lab, node: str) -> None:
    """Do what the DaemonSet of Multus' thin plug-in does on a node."""
    assert BINARIES is not None
    configuration, plugins = lab.cni_directories(node)
    shutil.copy(BINARIES / "multus", plugins / "multus")
    wrapped = {
        "cniVersion": "0.3.1",
        "name": "multus-cni-network",
        "type": "multus",
        "kubeconfig": str(lab.remote.paths.nodes_kubeconfig),
        "clusterNetwork": "/etc/cni/net.d/01-kube-ovn.conflist",
    }
    (configuration / "00-multus.conf").write_text(json.dumps(wrapped))
