"""A guest migrates while the lab's outside host talks to its floating IP."""

from __future__ import annotations

import shutil
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
import yaml
from cluster_harness import ROOT, grant
from machines import running, settled_on
from ovnbridge_lab import Lab
from ovnbridge_lab.kubevirt.guest import NamespaceGuest
from ovnbridge_lab.kubevirt.launcher import host_netns
from ovnbridge_lab.kubevirt.objects import install
from ovnbridge_lab.kubevirt.traffic import watched

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.waiting import until

pytestmark = [
    pytest.mark.features,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not shutil.which("busybox"), reason="needs busybox-static"),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with chart_lab(nodes=2) as lab:
        await install(lab, restart=True)
        await grant(lab, subnets="machines")
        objects = yaml.safe_load_all((ROOT / "examples/vpc-nat.yaml").read_text())
        await apply(
            lab,
            *(one for one in objects if one["kind"] in ("ProviderNetwork", "Vlan", "ConfigMap")),
            custom_resource(
                "Subnet", "external", vlan="uplink", cidrBlock="172.31.0.0/24", excludeIps=["172.31.0.1..172.31.0.99"]
            ),
            custom_resource("Vpc", "blue", enableExternal=True),
            custom_resource("Subnet", "machines", vpc="blue", cidrBlock="10.70.0.0/24", enableDHCP=True),
        )
        yield lab


@pytest.mark.parametrize(("mode", "public"), [("", "172.31.0.30"), ("distributed", "172.31.0.31")])
async def test_a_connection_to_the_floating_ip_survives(lab: Lab, mode: str, public: str) -> None:
    async def leaves_with_it() -> bool:
        return (await guest.run("sh", "-c", "curl -s --noproxy '*' -m2 203.0.113.10 || true")).strip() == public

    guest = NamespaceGuest()
    outside = await host_netns(lab, "outside")
    async with running(lab, guest) as machine:
        rule = custom_resource("OvnFip", machine.name, ovnEip=machine.name, ipName=f"{machine.name}.default", type=mode)
        await apply(lab, custom_resource("OvnEip", machine.name, v4Ip=public), rule)
        await until(leaves_with_it, timeout=90)
        async with watched(outside, public) as traffic:
            for node in ("node2", "node1", "node2"):
                await machine.migrate(node)
                await settled_on(lab, machine, node)
                await traffic.flowing(public)
                assert await leaves_with_it()
        assert traffic.broken == ""
        await lab.kubectl("delete", "ovn-fip", machine.name)
