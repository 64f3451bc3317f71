"""Finds the addresses of the Raft members, from the environment or from node labels.

`NODE_IPS` and `OVN_DB_IPS` (Kube-OVN's variables) give a fixed list. `OVN_DB_NODES` is a label selector that is
evaluated repeatedly, so replacing a node needs no new manifest.
"""

from __future__ import annotations

import math
import os
import urllib.parse
from typing import Any

from ovnbridge.former import former_names
from ovnbridge.kube import blocking
from ovnbridge.ovn.supervise import wait_for
from ovnbridge.ovn.tools import ToolError, log_line


def member_addresses() -> tuple[str, ...]:
    """Return the members' addresses, or none for a standalone server. Raises ToolError.

    A fixed list keeps its order. Addresses of selected nodes are sorted.
    """
    if listed := _listed():
        return listed
    selector = os.environ.get("OVN_DB_NODES", "")
    if not selector:
        return ()
    query = urllib.parse.urlencode({"labelSelector": selector, "resourceVersion": "0"})
    nodes = [address(node) for node in blocking.request(f"/api/v1/nodes?{query}")["items"]]
    return tuple(sorted(filter(None, nodes)))


def _listed() -> tuple[str, ...]:
    for variable in ("NODE_IPS", "OVN_DB_IPS"):
        if given := [part.strip(" []") for part in os.environ.get(variable, "").split(",") if part.strip()]:
            return tuple(given)
    return ()


def members_at_start(own: str = "", seconds: float = math.inf) -> tuple[str, ...]:
    """Retry `member_addresses` until the API server replies and, with a selector, the result includes `own`.

    While a host boots, the API server may be unreachable, and its cache may lack this node's label.
    """

    def discover() -> tuple[str, ...]:
        addresses = member_addresses()
        if own and own not in addresses and not _listed() and os.environ.get("OVN_DB_NODES"):
            raise ToolError(f"{own} is not the address of a node with {os.environ['OVN_DB_NODES']}")
        return addresses

    return wait_for("the members of the databases", discover, 1.0, seconds)


def latest(known: tuple[str, ...]) -> tuple[str, ...]:
    """Return the current members, or `known` if they cannot be determined."""
    try:
        return member_addresses() or known
    except ToolError as error:
        log_line(f"cannot discover the members, continuing with {', '.join(known) or 'none'}: {error}")
        return known


def own_address() -> str:
    """Return the address at which the other members reach this one."""
    return os.environ.get("DB_CLUSTER_ADDR") or os.environ.get("POD_IP", "")


def address(node: dict[str, Any]) -> str:
    """Return the address of a node's hostNetwork pods: its first InternalIP, else its first ExternalIP."""
    addresses = node["status"].get("addresses") or ()
    for kind in ("InternalIP", "ExternalIP"):
        for entry in addresses:
            if entry["type"] == kind:
                return str(entry["address"])
    return ""


former_names(
    __name__,
    NotFound="ovnbridge.kube.blocking:NotFound",
    call="ovnbridge.kube.blocking:request",
    get="ovnbridge.kube.blocking:request",
)
