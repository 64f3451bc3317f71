"""Applies generated edits to a cluster and compares all of its rows."""

from __future__ import annotations

from ovnbridge.engine.diff import Change
from tests.support import worlds
from tests.support.cluster import Cluster


def edit(cluster: Cluster, script: list[worlds.Edit]) -> None:
    for verb, what in script:
        if verb == "put":
            cluster.apply(what)
        elif what not in (("Subnet", "join"), ("Subnet", "ovn-default"), ("Vpc", "ovn-cluster")):
            cluster.delete(*what)


def everything(cluster: Cluster) -> list[Change]:
    """The difference of all rows, desired or existing."""
    desired = cluster.engine.desired
    keys = dict.fromkeys([*desired.row_keys(), *desired.member_keys(), *cluster.memory.row_keys()])
    return [change for key in keys for change in cluster.state._differ.diff(*key)]
