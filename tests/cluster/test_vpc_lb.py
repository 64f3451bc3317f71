"""The pod of `vpc_lb` under the chart's strict tenancy and port security: it forwards to cluster IPs only."""

from __future__ import annotations

import pytest
from cluster_harness import ROOT, discover_crds
from ovnbridge_lab.objects import wait_for_crds

from tests.support.labs import chart_lab
from tests.support.waiting import until

pytestmark = pytest.mark.features

SERVICE, POD = "10.96.71.10", "10.71.0.10"


async def test_a_host_beyond_the_gateway_reaches_the_service_and_not_its_pod() -> None:
    async with chart_lab(nodes=1) as lab:
        await lab.apply(ROOT / "examples/multus-lab-crd.yaml")
        await wait_for_crds(lab.kubectl)
        await discover_crds(lab)
        await lab.apply(ROOT / "examples/vpc-lb.yaml")
        for address in (SERVICE, POD):
            await lab.node_exec("fabric", "ip", "route", "add", address, "via", "172.31.0.240")
            await lab.outside_exec("ip", "route", "add", address, "via", "203.0.113.1")

        async def reached(address: str = SERVICE) -> bool:
            return (await lab.outside_exec("curl", "-sfm2", address, check=False)).returncode == 0

        await until(reached, timeout=60, what="the Service, from outside")
        assert not await reached(POD)
