"""The annotation `ovnbridge.io/router-nodes` gives the router port of an underlay subnet gateway chassis."""

from __future__ import annotations

import pytest

from tests.support.cluster import Json, merged, settled
from tests.support.fields import BASE, S2, U2O


@pytest.mark.parametrize(
    ("subnet", "nodes", "priorities", "warned"),
    [
        (U2O, "n-2, n-1", {"c-2": 100, "c-1": 99}, False),
        (U2O, "gone,n-1", {"c-1": 100}, True),
        (S2, "n-1", {}, True),
    ],
)
def test_gateway_chassis(subnet: Json, nodes: str, priorities: dict[str, int], warned: bool) -> None:
    cluster = settled(*BASE, merged(subnet, {"metadata": {"annotations": {"ovnbridge.io/router-nodes": nodes}}}))
    rows = cluster.database.content["Gateway_Chassis"].values()
    assert {row["chassis_name"]: row["priority"] for row in rows} == priorities
    reasons = {getattr(item, "reason", "") for item in cluster.state.reactor.items("Subnet", "s2")}
    assert ("InvalidRouterNodes" in reasons) == warned
    cluster.api.patch("Subnet", "s2", {"metadata": {"annotations": None}})
    cluster.run()
    assert not cluster.row("Logical_Router_Port", "ovn-cluster-s2")["gateway_chassis"]
