"""The remedies of the known limits that only packets can show."""

from __future__ import annotations

import asyncio

import pytest
from ovnbridge_lab.processes import SLOWDOWN

from tests.support import manifests
from tests.support.gateway_lab import OUTSIDE, open_connections
from tests.support.labs import chart_lab
from tests.support.nat_gateway_lab import (
    INNER,
    SHARED,
    cut_off,
    dual_stack_example,
    install_multus,
    nodes,
    ready,
    source_of,
)
from tests.support.remedies import Remedy
from tests.support.waiting import until

pytestmark = pytest.mark.slow
FAILOVER_SECONDS = 15 * SLOWDOWN


async def has_replicas(lab, count):
    async def translates():
        return len(await nodes(lab)) == count and await source_of(lab, "web", 0) == SHARED[0]

    await ready(lab)
    await until(translates, f"a gateway with {count} replicas", timeout=90)
    await ready(lab)


async def test_a_second_replica_keeps_the_connections_of_a_nat_gateway_whose_node_is_lost():
    async def connections_stop():
        active, *_ = await nodes(lab)
        async with (
            open_connections(lab, ("outside",), ("web", 8080, OUTSIDE)) as carry,
            cut_off(lab, active, "eth0", "eth1"),
        ):
            try:
                await asyncio.wait_for(carry(), FAILOVER_SECONDS)
            except TimeoutError:
                return True
        return False

    async with chart_lab(nodes=3) as lab:
        await install_multus(lab)
        await lab.kubectl("label", "namespace", "default", "ovnbridge.io/network-admin=true")
        await lab.kubectl("label", "node", "node1", "node2", "gateway=true")
        objects = dual_stack_example("macvlan")
        (gateway,) = (one for one in objects if one["kind"] == "VpcNatGateway")
        gateway["spec"]["selector"] = ["gateway: true"]
        web = manifests.pod("web", "node3", manifests.ovn(ip_address=INNER["web"]), subnet="shop-lan")
        await manifests.apply(lab, *objects, web)
        await lab.wait_pods("default")
        await has_replicas(lab, 1)

        async with Remedy("NAT gateway with two replicas").ends_in_lab(connections_stop):
            await lab.kubectl("patch", "vpc-nat-gateway", "shop", "--type=merge", '-p={"spec":{"replicas":2}}')
            await has_replicas(lab, 2)
