"""The multicast that OVN floods to every router bypasses an external switch with too many of them."""

from __future__ import annotations

import pytest

from ovnbridge.compile.vpcs import shared_switch
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.node.compile import FEATURES, many_routers
from ovnbridge.node.compile.provider_network import PATCH_PORTS, ProviderBridge
from ovnbridge.node.names import localnet_patch_port
from tests.support.cluster import subnet, underlay, vpc
from tests.support.scenarios.nat import tenant

NEIGHBOURS = (
    subnet("same-vlan", vlan="v", cidrBlock="172.17.0.0/24"),
    underlay("w", 20)[1],
    subnet("other-vlan", vlan="w", cidrBlock="172.18.0.0/24"),
)
PATCHES = {"external": 2, "same-vlan": 3, "other-vlan": 4}


def flows(cluster):
    world = World(FEATURES.indexes)
    types = {kind.resource.kind: kind.type for kind in FEATURES.kinds}
    for (kind, key), obj in cluster.api.objects.items():
        if kind in ("Subnet", "Vlan"):
            world.put(kind, key, convert(obj, types[kind]))
    world.put("ProviderBridge", "net1", ProviderBridge("br-net1", "eth1"))
    world.put("OpenFlowPort", "eth1", 1)
    world.replace(PATCH_PORTS, {localnet_patch_port(name): number for name, number in PATCHES.items()})
    engine = Engine(world, many_routers.FEATURE.units)
    engine.settle()
    return [row.columns["flow"] for rows in engine.desired.snapshot().values() for row in rows]


@pytest.fixture
def one_router_is_the_limit(monkeypatch):
    monkeypatch.setattr(shared_switch, "_MAX_FLOODED", 1)


@pytest.mark.usefixtures("one_router_is_the_limit")
def test_the_frames_go_to_the_other_receivers_of_the_vlan_while_the_switch_has_too_many_routers():
    cluster = tenant(*NEIGHBOURS)
    assert flows(cluster) == []
    cluster.apply(vpc("red", enableExternal=True)).run()
    made = flows(cluster)
    assert len(made) == 4
    assert all(",dl_vlan=10," in flow and flow.endswith("actions=output:LOCAL,output:1,output:3") for flow in made)
    cluster.delete("Vpc", "red").run()
    assert flows(cluster) == []
