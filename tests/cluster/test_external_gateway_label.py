"""Nodes with the label `ovn.kubernetes.io/external-gw` lead a custom VPC to the outside; the label may move.

The provider network follows the label too, so that only these nodes attach their interface to its bridge.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from cluster_harness import grant
from ovnbridge_lab import Lab

from tests.support.labs import chart_lab
from tests.support.manifests import custom_resource
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

Json = dict[str, Any]
LABEL = "ovn.kubernetes.io/external-gw"
WIRE, OUTSIDE, PORT, INSIDE = "172.31.0.1", "198.51.100.1", "172.31.0.9", "10.71.0.0/24"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with chart_lab(nodes=3) as lab:
        await lab.node_exec("fabric", "ip", "address", "add", f"{OUTSIDE}/32", "dev", "lo")
        await lab.node_exec("fabric", "ip", "route", "add", INSIDE, "via", PORT)
        yield lab


@pytest.mark.features
async def test_egress_follows_the_label(lab: Lab) -> None:
    await lab.kubectl("label", "node", "node1", f"{LABEL}=true")
    await grant(lab, subnets="inside")
    default_route = {"cidr": "0.0.0.0/0", "nextHopIP": WIRE, "policy": "policyDst"}
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "c", "annotations": {"ovn.kubernetes.io/logical_switch": "inside"}},
        "spec": {"nodeName": "node3", "containers": [{"name": "c", "image": "x"}]},
    }
    objects = [
        custom_resource(
            "ProviderNetwork", "net1", defaultInterface="eth1", nodeSelector={"matchLabels": {LABEL: "true"}}
        ),
        custom_resource("Vlan", "v0", id=0, provider="net1"),
        custom_resource("Subnet", "external", cidrBlock="172.31.0.0/24", gateway=WIRE, vlan="v0"),
        custom_resource("OvnEip", "v1-external", externalSubnet="external", type="lrp", v4Ip=PORT),
        custom_resource(
            "Vpc", "v1", {"ovnbridge.io/isolation": "false"}, enableExternal=True, staticRoutes=[default_route]
        ),
        custom_resource("Subnet", "inside", cidrBlock=INSIDE, vpc="v1"),
        pod,
    ]
    await lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    await lab.wait_pods("default")

    async def attached() -> list[str]:
        return [node for node in lab.node_names if "br-net1" in (await lab.vsctl(node, "list-br")).split()]

    async def answered() -> bool:
        return "5 received" in (await lab.exec("c", "ping", "-c5", "-i0.1", "-W1", OUTSIDE, check=False)).stdout

    async def through(node: str) -> bool:
        chassis = (await lab.nbctl("lrp-get-gateway-chassis", "v1-external")).split()
        return chassis[:1] == [f"v1-external-{node}"] and await attached() == [node] and await answered()

    await until(lambda: through("node1"), what="the way out through node1")
    await lab.kubectl("label", "node", "node2", f"{LABEL}=true")
    await lab.kubectl("label", "node", "node1", f"{LABEL}-")
    await until(lambda: through("node2"), what="the way out through node2")
