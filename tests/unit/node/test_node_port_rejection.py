"""With kube-proxy, no rule of the agent keeps a pod from a node port. `test_local_node_ports.py` sends the packets."""

from __future__ import annotations

import pytest

from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.model.stops import Reason
from ovnbridge.node.compile import FEATURES, WITHOUT_KUBE_PROXY
from ovnbridge.node.compile.options import OPTIONS, NodeOptions


@pytest.mark.parametrize(("features", "rejects"), [(FEATURES, False), (WITHOUT_KUBE_PROXY, True)])
def test_only_a_node_without_kube_proxy_rejects_remote_pods(features, rejects):
    world = World(features.indexes)
    world.put(OPTIONS, "", NodeOptions(node_name="n-1"))
    engine = Engine(world, features.units)
    engine.settle()
    rules = str(engine.desired.snapshot())
    assert "@local-node-ports" in rules
    assert (Reason.EXTERNAL_LOCAL.comment in rules) == rejects
