"""Four gateway nodes, of which each VPC uses two. blue has node1 and node2, and red and green have node3 and node4."""

from __future__ import annotations

import asyncio
import hashlib
import itertools
import json
import sys
from pathlib import Path

import pytest
import pytest_asyncio
from nat_lab import (
    GATEWAY_LABEL,
    OUTSIDE,
    UPLINK,
    active_node,
    apply_in_order,
    condition,
    eip,
    fip,
    inside,
    private,
    public,
    settle,
    vpc,
)
from ovnbridge_lab.processes import SLOWDOWN

from bench.tenants import broadcasts
from ovnbridge.model.external_gateway import RESIDENTS
from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.traffic import DUAL_STACK, PATIENCE, SILENCE, background, expect, namespace, server
from tests.support.waiting import until

NEW_GATEWAY_MAC = "02:00:00:00:99:01"
LATER_GATEWAY_MAC = "02:00:00:00:99:02"
pytestmark = [pytest.mark.features, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(400 * SLOWDOWN)]
BFD_PEER = Path(__file__).parents[1] / "support" / "bfd_peer.py"
NODES = ("node1", "node2", "node3", "node4")


def name_with_order(prefix, order):
    names = (f"{prefix}{number}" for number in itertools.count())
    return next(n for n in names if sorted(NODES, key=lambda c: hashlib.sha256(f"{n}{c}".encode()).digest()) == order)


BLUE = name_with_order("blue", ["node1", "node2", "node3", "node4"])
RED = name_with_order("red", ["node3", "node4", "node1", "node2"])
GREEN = name_with_order("green", ["node3", "node4", "node1", "node2"])


def tenant(name, node, number):
    snat = custom_resource("OvnSnatRule", name, ovnEip=f"{name}-external", vpcSubnet=f"{name}-net")
    pod = server(f"{name}/{name}", node, addresses=private(10))
    return namespace(name), eip(f"{name}-external", number, type="lrp"), vpc(name), inside(name), snat, pod


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=4, network=DUAL_STACK, controller_args=["--gateways-per-vpc=2"]) as lab:
        await lab.kubectl("label", "node", *NODES, f"{GATEWAY_LABEL}=true")
        tenants = (*tenant(BLUE, "node2", 8), *tenant(RED, "node4", 9), *tenant(GREEN, "node4", 10))
        await apply_in_order(lab, (*UPLINK, *tenants))
        await settle(lab)
        yield lab


async def delete(lab, *objects):
    await lab.kubectl("delete", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


async def blue_leaves_through(lab, node):
    async def is_active():
        return await active_node(lab, f"{BLUE}-external") == node

    await until(is_active, f"{node} has the port", PATIENCE)
    for family in (0, 1):
        await expect(lab, f"{BLUE}/{BLUE}", OUTSIDE[family], [public(8)[family]])


async def nodes_with_rules_of(lab, router):
    datapaths = {node: await lab.appctl(node, "ovn-controller", "debug/dump-local-datapaths") for node in NODES}
    return {node for node, listed in datapaths.items() if f" {router}," in listed}


async def test_only_the_nodes_of_its_group_have_a_vpc(lab):
    await blue_leaves_through(lab, "node1")
    assert await nodes_with_rules_of(lab, RED) == {"node3", "node4"}


async def test_a_vpc_of_another_group_follows_an_eip_to_its_next_vpc(lab):
    async def has_no_other_binding(owner):
        """With the old binding, the previous owner's router would forward the packets, as long as it exists."""
        mac = await lab.nbctl("--bare", "--columns=mac", "list", "Logical_Router_Port", f"{owner}-external")
        binding = ("find", "MAC_Binding", f"logical_port={BLUE}-external", f"ip={public(30)[0]}")
        return await lab.sbctl("--bare", "--columns=mac", *binding) in (mac, "")

    await apply(lab, eip("moving", 30))
    for owner in (RED, GREEN):
        rule = fip("moving", f"{owner}.{owner}", type="centralized")
        await apply(lab, rule)
        await expect(lab, f"{BLUE}/{BLUE}", public(30)[0], [owner, public(8)[0]])
        await until(lambda owner=owner: has_no_other_binding(owner), f"blue sends to {owner}", PATIENCE)
        await delete(lab, rule)
    await delete(lab, eip("moving", 30))


async def test_a_distributed_floating_ip_works_on_a_node_outside_the_group(lab):
    objects = (server(f"{BLUE}/far", "node4", addresses=private(11)), eip("far", 31))
    rule = fip("far", f"far.{BLUE}", type="distributed")
    await apply_in_order(lab, (*objects, rule))
    await condition(lab, "ovn-fip", "far", True)
    for family in (0, 1):
        await expect(lab, "outside", public(31)[family], ["far", OUTSIDE[family]])
        await expect(lab, f"{BLUE}/far", OUTSIDE[family], [public(31)[family]])
    await delete(lab, rule, *objects)


async def test_a_vpc_leaves_its_group_when_the_nodes_lose_their_label(lab):
    try:
        for removed, successor in (("node1", "node2"), ("node2", "node3")):
            await lab.kubectl("label", "node", removed, f"{GATEWAY_LABEL}-")
            await blue_leaves_through(lab, successor)
    finally:
        await lab.kubectl("label", "node", "node1", "node2", "--overwrite", f"{GATEWAY_LABEL}=true")
    await blue_leaves_through(lab, "node1")


@pytest.mark.slow
async def test_bfd_finds_the_node_outside_the_group_that_has_an_uplink(lab):
    async def set_uplinks(*setting):
        for node in ("node1", "node2"):
            await lab.node_exec("fabric", "ip", "link", "set", f"x-{node}", *setting)

    async def has_egress():
        return await lab.nbctl("--bare", "--columns=dst_ip", "find", "BFD", "status=up")

    async with background(lab, "fabric", sys.executable, str(BFD_PEER), "172.31.0.1"):
        await apply(lab, vpc(BLUE, enableBfd=True))
        await until(has_egress, "the session is up", PATIENCE)
        try:
            await set_uplinks("nomaster")
            await condition(lab, "vpc", BLUE, False, "ExternalGateway")
            await condition(lab, "vpc", BLUE, True, "ExternalGateway")
            await expect(lab, f"{BLUE}/{BLUE}", OUTSIDE[0], [public(8)[0]])
            assert await active_node(lab, f"{BLUE}-external") in ("node3", "node4")
        finally:
            await set_uplinks("master", "external")
            await apply(lab, vpc(BLUE))
    await blue_leaves_through(lab, "node1")


@pytest.mark.slow
async def test_many_routers_neither_learn_each_other_nor_cost_the_host_a_broadcast(lab):
    async def all_are_attached():
        ports = await lab.sbctl("--bare", "--columns=chassis", "find", "Port_Binding", "type=chassisredirect")
        return len(ports.split()) > len(many)

    async def none_is_dropped():
        return not await broadcasts.dropped(lab, "node1", "br-net1")

    async def has_gateway_mac(mac):
        return mac in await lab.sbctl("find", "MAC_Binding", f"logical_port={BLUE}-external")

    many = [custom_resource("Vpc", f"many{number}", enableExternal=True) for number in range(200)]
    await apply(lab, *many)
    try:
        await until(all_are_attached, "each router has a node", 4 * PATIENCE)
        await until(none_is_dropped, "no broadcast exceeds the limit of resubmits", PATIENCE)
        for kind in broadcasts.KINDS:
            actions = (await broadcasts.trace(lab, "node1", "br-net1", kind)).rpartition("Datapath actions:")[2]
            assert "drop" not in actions, kind

        await lab.sbctl("--all", "destroy", "MAC_Binding")
        await lab.node_exec("fabric", "ip", "neighbour", "flush", "dev", "external")
        await blue_leaves_through(lab, "node1")
        # A router can learn its own address, when another node returns its announcement.
        learned = await lab.sbctl("--format=json", "--columns=logical_port,ip", "list", "MAC_Binding")
        for port, address in json.loads(learned)["data"]:
            if port.startswith("many"):
                assert f'"{address}/' in await lab.nbctl("get", "Logical_Router_Port", port, "networks")

        # With these settings, Linux announces a new MAC address, as a gateway does in its failover.
        await lab.node_exec("fabric", "sysctl", "net.ipv4.conf.external.arp_notify=1")
        await lab.node_exec("fabric", "sysctl", "net.ipv6.conf.external.ndisc_notify=1")
        await lab.node_exec("fabric", "ip", "link", "set", "external", "address", NEW_GATEWAY_MAC)
        await until(lambda: has_gateway_mac(NEW_GATEWAY_MAC), "the router has the new MAC address", PATIENCE)
        await blue_leaves_through(lab, "node1")

        # As after the move of a port, the agent learns of the router only after the gateway's announcement.
        listed = json.loads(await lab.kubectl("get", "node", "node1", "-o", "json"))["metadata"]["annotations"]
        await lab.component("controller").stop()
        try:
            await lab.kubectl("annotate", "node", *NODES, f"{RESIDENTS}-")
            await asyncio.sleep(SILENCE)
            await lab.node_exec("fabric", "ip", "link", "set", "external", "address", LATER_GATEWAY_MAC)
            await asyncio.sleep(SILENCE)
            assert not await has_gateway_mac(LATER_GATEWAY_MAC)
            await lab.kubectl("annotate", "node", "node1", f"{RESIDENTS}={listed[RESIDENTS]}")
        finally:
            await lab.component("controller").start()
        await until(lambda: has_gateway_mac(LATER_GATEWAY_MAC), "the late router has the MAC address", PATIENCE)
    finally:
        await delete(lab, *many)
