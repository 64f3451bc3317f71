"""A NAT gateway announces EIPs of a routed range to FRR on the lab's router, with one pod and with two."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
import yaml
from cluster_harness import ROOT
from echo import echoing, megabyte
from ovnbridge_lab import Lab

from tests.support import manifests
from tests.support.bgp_router import bgp_router
from tests.support.labs import chart_lab
from tests.support.manifests import apply
from tests.support.nat_gateway_lab import INNER, cut_off, dual_stack_example, install_multus, nodes, ready, source_of
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not Path("/usr/lib/frr/bgpd").exists(), reason="FRR is not installed"),
]
ROUTED = ("198.51.100.10", "2001:db8:100::10")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    gateway, subnet, eip, rule = yaml.safe_load_all((ROOT / "examples/nat-gateway-bgp.yaml").read_text())
    gateway["spec"] |= {"lanIp": "10.70.0.254,fd70::254", "selector": ["gateway: true"]}
    gateway["spec"]["bgpSpeaker"]["neighbors"].append("fd00:172:31::1")
    subnet["spec"]["cidrBlock"] += ",2001:db8:100::/64"
    eip["spec"]["v6ip"], rule["spec"]["internalIp"] = ROUTED[1], INNER["web"]
    others = [one for one in dual_stack_example("macvlan") if one["kind"] != "VpcNatGateway"]
    web = manifests.pod("web", "node3", manifests.ovn(ip_address=INNER["web"]), subnet="shop-lan")
    async with chart_lab(nodes=3) as lab:
        await install_multus(lab)
        await lab.kubectl("label", "namespace", "default", "ovnbridge.io/network-admin=true")
        await lab.kubectl("label", "node", "node1", "node2", "gateway=true")
        await apply(lab, *others, gateway, subnet, eip, rule, web)
        await lab.wait_pods("default")
        for host, router in zip(ROUTED, ("203.0.113.1", "2001:db8:113::1"), strict=True):
            await lab.outside_exec("ip", "route", "replace", host, "via", router)

        async def warned() -> bool:
            return "no BGP session with 172.31.0.1, fd00:172:31::1" in await lab.kubectl("get", "events", "-A")

        await until(warned, "an event names the neighbours that are down", timeout=90)
        async with bgp_router(lab):
            yield lab


async def learned(lab: Lab) -> dict[str, str]:
    """Return the next hops of the BGP routes in the router's kernel."""
    shown = [
        await lab.node_exec("fabric", "ip", "-j", option, "route", "show", "proto", "bgp") for option in ("-4", "-6")
    ]
    return {route["dst"]: route.get("gateway", "") for one in shown for route in json.loads(one.stdout)}


async def carries(lab: Lab) -> None:
    for family, host in enumerate(ROUTED):

        async def translated(family: int = family) -> bool:
            return await source_of(lab, "web", family) == ROUTED[family]

        await until(translated, timeout=60)
        async with echoing(lab, "web"):
            assert await megabyte(lab, "outside", host) == lab.options.outside_addresses[family]


async def test_only_annotated_eips_are_announced(lab: Lab) -> None:
    await ready(lab)
    await carries(lab)
    assert set(await learned(lab)) == set(ROUTED)

    async def withdrawn() -> bool:
        return not await learned(lab)

    await lab.kubectl("annotate", "iptables-eips", "routed", "ovn.kubernetes.io/bgp-")
    await until(withdrawn, timeout=30)
    await lab.kubectl("annotate", "iptables-eips", "routed", "ovn.kubernetes.io/bgp=true")


async def test_a_failover_needs_no_change_of_the_routes(lab: Lab) -> None:
    async def replicated() -> bool:
        return len(await nodes(lab)) == 2

    await lab.kubectl("patch", "vpc-nat-gateway", "shop", "--type=merge", '-p={"spec":{"replicas":2}}')
    await until(replicated, timeout=90)
    await ready(lab)
    await carries(lab)
    before = await learned(lab)
    async with cut_off(lab, (await nodes(lab))[0], "eth0", "eth1"):
        await carries(lab)
        assert await learned(lab) == before
