"""The next borrower of a shared lab finds nothing of the previous one."""

from __future__ import annotations

import json

import pytest

from tests.support.manifests import apply, custom_resource, pod
from tests.support.shared_labs import TWO_NODES
from tests.support.traffic import namespace


async def visible_state(lab):
    names = await lab.kubectl("get", "-A", "-o", "name", "namespaces,pods,vpcs,subnets,ips")
    node = json.loads(await lab.kubectl("get", "node", "node1", "-o", "json"))
    default = json.loads(await lab.kubectl("get", "subnet", "ovn-default", "-o", "json"))
    return names, node["metadata"]["labels"], node["spec"], default["spec"], await lab.nbctl("lr-list")


async def test_objects_and_edits_are_undone():
    async with TWO_NODES.borrow() as first:
        before = await visible_state(first)
        vpc = custom_resource("Vpc", "shop", namespaces=["shop"])
        subnet = custom_resource("Subnet", "shop-net", vpc="shop", cidrBlock="10.70.0.0/24", namespaces=["shop"])
        await apply(first, namespace("shop"), vpc, subnet, pod("plain", "node2"))
        await first.settle()
        await apply(first, pod("web", "node1", namespace="shop"))
        await first.wait_pods()
        await first.kubectl("label", "node", "node1", "rack=a")
        await first.kubectl("cordon", "node1")
        await first.kubectl("patch", "subnet", "ovn-default", "--type=merge", "-p", '{"spec": {"private": true}}')
        assert all(old != new for old, new in zip(before, await visible_state(first)))

    async with TWO_NODES.borrow() as second:
        assert second.name == first.name
        assert await visible_state(second) == before


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda lab: lab.node_exec("fabric", "ip", "address", "add", "192.0.2.1", "dev", "lo"), "fabric differs"),
        (lambda lab: lab.nbctl("ls-add", "foreign"), "NB differs"),
        (lambda lab: lab.component("webhook").stop(), "webhook does not run"),
    ],
    ids=["host", "row", "daemon"],
)
async def test_any_other_change_gives_the_next_borrower_a_new_lab(change, reason):
    async with TWO_NODES.borrow() as first:
        await change(first)
    with pytest.warns(UserWarning, match=f"needs a lab of its own: {reason}"):
        async with TWO_NODES.borrow() as second:
            assert second.name != first.name
