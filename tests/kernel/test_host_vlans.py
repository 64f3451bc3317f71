"""The host's VLAN interfaces on a provider NIC, on a node with the kernel datapath."""

from __future__ import annotations

import json

import pytest

from tests.kernel.kernel_harness import run
from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource, pod
from tests.support.traffic import PATIENCE, SCALED_PATIENCE
from tests.support.waiting import until

pytestmark = [pytest.mark.kernel, pytest.mark.slow, pytest.mark.asyncio, pytest.mark.timeout(1500)]
SHARED, OWN = 10, 20
"""The tag that the host shares with pods, and the tag that only the host has."""
BEHIND_ROUTER = "198.18.0.1"
ERROR = "net1.provider-network.kubernetes.io/err_mesg"


async def add_vlan_interface(lab, machine, parent, tag, host):
    name = f"{parent}.{tag}"
    await lab.node_exec(machine, "ip", "link", "add", name, "link", parent, "up", "type", "vlan", "id", str(tag))
    await lab.node_exec(machine, "ip", "address", "add", f"10.{tag}.0.{host}/24", "dev", name)


async def parent_of(lab, name):
    done = await run(lab, "node1", "ip", "-json", "link", "show", "dev", name)
    return json.loads(done.stdout)[0]["link"] if done.returncode == 0 else ""


async def reaches(lab, place, *addresses):
    for address in addresses:
        done = await run(lab, place, "ping", "-c1", f"-w{SCALED_PATIENCE}", address, timeout=2 * PATIENCE)
        assert done.returncode == 0, f"{place} does not reach {address}"


async def test_a_preserved_interface_shares_its_tag_with_pods_and_returns_to_the_nic():
    async with chart_lab(nodes=1, datapath="kernel", webhook=False, reason="an emulated webhook is slow") as lab:
        await lab.node_exec("fabric", "modprobe", "8021q", timeout=PATIENCE)
        for tag in (SHARED, OWN):
            await add_vlan_interface(lab, "fabric", "external", tag, 1)
            await add_vlan_interface(lab, "node1", "eth1", tag, 2)
        await lab.node_exec("fabric", "ip", "address", "add", f"{BEHIND_ROUTER}/32", "dev", "lo")
        await lab.node_exec("node1", "ip", "route", "add", BEHIND_ROUTER, "via", f"10.{SHARED}.0.1")

        async def host_works():
            await reaches(lab, "node1", f"10.{SHARED}.0.1", f"10.{OWN}.0.1", BEHIND_ROUTER)
            route = await lab.node_exec("node1", "ip", "route", "get", BEHIND_ROUTER)
            assert f"via 10.{SHARED}.0.1 dev eth1.{SHARED}" in route.stdout
            assert await parent_of(lab, f"eth1.{OWN}") == "eth1"

        async def wait_for_parent(parent):
            async def has_parent():
                return await parent_of(lab, f"eth1.{SHARED}") == parent

            await until(has_parent, f"the VLAN interface is on {parent}", PATIENCE)

        async def is_rejected():
            node = json.loads(await lab.kubectl("get", "node", "node1", "-o", "json"))
            return "preserveVlanInterfaces" in node["metadata"]["annotations"].get(ERROR, "")

        vlan = custom_resource("Vlan", "shared", provider="net1", id=SHARED)
        await apply(lab, vlan, custom_resource("ProviderNetwork", "net1", defaultInterface="eth1"))
        await until(is_rejected, "the error with its remedy", PATIENCE)

        await apply(
            lab, custom_resource("ProviderNetwork", "net1", defaultInterface="eth1", preserveVlanInterfaces=True)
        )
        await wait_for_parent("br-net1")
        await host_works()
        addresses = {"cidrBlock": f"10.{SHARED}.0.0/24", "excludeIps": [f"10.{SHARED}.0.1..10.{SHARED}.0.9"]}
        await apply(lab, custom_resource("Subnet", "shared", vlan="shared", namespaces=["default"], **addresses))
        await apply(lab, pod("guest", "node1", subnet="shared"))
        await lab.wait_pods("default", timeout=PATIENCE)
        await reaches(lab, "guest", f"10.{SHARED}.0.1", f"10.{SHARED}.0.2")

        await lab.kubectl("delete", "pod/guest", "subnet/shared", "vlan/shared", timeout=PATIENCE)
        await wait_for_parent("eth1")
        await host_works()

        listed = custom_resource("ProviderNetwork", "net1", defaultInterface="eth1", vlanInterfaces=[f"eth1.{SHARED}"])
        await apply(lab, listed, vlan)
        await wait_for_parent("br-net1")
        await lab.kubectl("patch", "provider-network", "net1", "--type=merge", '-p={"spec":{"excludeNodes":["node1"]}}')
        await wait_for_parent("eth1")
        await host_works()
