"""Finds the addresses of the raft members, in the environment or by the nodes' labels.

`NODE_IPS` or `OVN_DB_IPS` (Kube-OVN's variables) is a fixed list. `OVN_DB_NODES` is a label selector: members are the
nodes that have it, asked for again while everything runs, so that replacing a node needs no new manifest.
"""

from __future__ import annotations

import math
import os
import urllib.parse
from typing import Any

from ovnbridge.kube.blocking import NotFound as NotFound
from ovnbridge.kube.blocking import call as call
from ovnbridge.kube.blocking import get as get
from ovnbridge.ovn.supervise import wait_for
from ovnbridge.ovn.tools import ToolError, say


def member_addresses() -> tuple[str, ...]:
    """Sorted where they come from nodes, else in the order given; empty: one server, no raft. Raises ToolError."""
    if listed := _listed():
        return listed
    selector = os.environ.get("OVN_DB_NODES", "")
    if not selector:
        return ()
    query = urllib.parse.urlencode({"labelSelector": selector, "resourceVersion": "0"})
    nodes = [address(node) for node in get(f"/api/v1/nodes?{query}")["items"]]
    return tuple(sorted(filter(None, nodes)))


def _listed() -> tuple[str, ...]:
    for variable in ("NODE_IPS", "OVN_DB_IPS"):
        if given := [part.strip(" []") for part in os.environ.get(variable, "").split(",") if part.strip()]:
            return tuple(given)
    return ()


def members_at_start(own: str = "", seconds: float = math.inf) -> tuple[str, ...]:
    """`member_addresses`, asked until the API server answers and, where members are nodes, counts `own` among them.

    While a machine starts there may be no way to the API server yet, and its cache may not have this node's label.
    """

    def ask() -> tuple[str, ...]:
        found = member_addresses()
        if own and own not in found and not _listed() and os.environ.get("OVN_DB_NODES"):
            raise ToolError(f"{own} is not the address of a node with {os.environ['OVN_DB_NODES']}")
        return found

    return wait_for("the members of the databases", ask, 1.0, seconds)


def latest(known: tuple[str, ...]) -> tuple[str, ...]:
    """The members now, or those known before when nobody can say."""
    try:
        return member_addresses() or known
    except ToolError as error:
        say(f"members are not known, going on with {', '.join(known) or 'none'}: {error}")
        return known


def own_address() -> str:
    """This member's, as the others reach it."""
    return os.environ.get("DB_CLUSTER_ADDR") or os.environ.get("POD_IP", "")


def address(node: dict[str, Any]) -> str:
    """Return the address of a node's hostNetwork pods: its first InternalIP, else its first ExternalIP."""
    addresses = node["status"].get("addresses") or ()
    found = (one["address"] for kind in ("InternalIP", "ExternalIP") for one in addresses if one["type"] == kind)
    return str(next(found, ""))
