"""Returns a node to the ordinary ovs-vswitchd, when it loses its label or DPDK's first start fails."""

from __future__ import annotations

import os
import urllib.parse
from typing import Final

from ovnbridge.kube import blocking
from ovnbridge.ovn.dpdk import bridges, record
from ovnbridge.ovn.tools import ToolError, log_line

_LABEL: Final = "ovn.kubernetes.io/ovs_dp_type=userspace"


def take_back() -> None:
    """Undo the DPDK configuration. Raises ToolError while the node is to keep it. The caller has the switch's lock."""
    configured = record.read()
    if configured is None:
        return
    if not configured.abandoned and _has_label():
        raise ToolError(f"the pod of ovs-ovn-dpdk does not run. Check it, or remove the node's label {_LABEL}")
    bridges.undo(configured, os.environ.get("DATAPATH", "system"))
    record.remove()
    log_line("this node no longer uses DPDK")


def _has_label() -> bool:
    this_node = f"metadata.name={os.environ.get('NODE_NAME') or os.uname().nodename}"
    list_options = {"labelSelector": _LABEL, "fieldSelector": this_node, "resourceVersion": "0"}
    query = urllib.parse.urlencode(list_options)
    return bool(blocking.request(f"/api/v1/nodes?{query}")["items"])
