"""A public address, a peering and a VPN in both families, beside egress `Dedicated`."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from tests.support.labs import chart_lab
from tests.support.manifests import apply
from tests.support.scenarios.tenant_networks import network, ordered, peers
from tests.support.tenant_connections import OUTSIDE, existing, ovnbridge
from tests.support.traffic import DUAL_STACK, expect, server

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not shutil.which("wg-quick"), reason="no wg-quick")]

WEB, DB = ("10.128.0.9", "fd00:10:128::9"), ("10.128.1.9", "fd00:10:128::1:9")


async def test_both_families_work():
    example = (Path(__file__).parents[2] / "examples" / "network-class.yaml").read_text()
    for ipv4, both in {
        "cidrBlock: 172.31.0.0/24": "cidrBlock: 172.31.0.0/24,fd00:172:31::/64",
        "gateway: 172.31.0.1": "gateway: 172.31.0.1,fd00:172:31::1",
        "  pools:\n": "  pools:\n    - {cidr: 'fd00:10:128::/96', defaultPrefixLength: 112}\n",
    }.items():
        example = example.replace(ipv4, both)
    async with chart_lab(nodes=2, network=DUAL_STACK) as lab:
        await lab.kubectl("label", "node", "node1", "ovn.kubernetes.io/external-gw=true")
        await lab.kubectl("apply", "-f", "-", input=example)
        for own, other in (("store", "store-reports"), ("store-reports", "store")):
            await apply(lab, network(f"{own}/main", egress="Dedicated", peers=peers(f"{other}/main")))
            await lab.kubectl("wait", "--for=condition=Ready", "-n", own, "tenantnetwork/main")
        await apply(lab, server("store/web", "node2", addresses=WEB), server("store-reports/db", "node1", addresses=DB))
        await lab.wait_pods()
        published = ordered("PublicAddress", "store/web", target={"name": "web"})
        async with existing(lab, published) as status, existing(lab, ordered("TenantVPN", "store/office")):
            file = lab.directory / "wg0.conf"
            file.write_text(await ovnbridge(lab, "vpn", "client", "store/office", "laptop", "--no-dns", "--ipv6"))
            await lab.outside_exec("bash", "-c", f"wg-quick up {file} > /dev/null 2>&1")
            vpn = json.loads(await lab.kubectl("get", "tenantvpn", "-n", "store", "office", "-o", "json"))["status"]
            for family, outside in enumerate((OUTSIDE, "2001:db8:113::10")):
                await expect(lab, "store/web", DB[family], ["db", WEB[family]])
                await expect(lab, "outside", status["addresses"][family], ["web", outside])
                await expect(lab, "outside", WEB[family], ["web", vpn["peers"][0]["addresses"][family]])
