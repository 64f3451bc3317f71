"""A tenant network beside a program that translates cluster IPs first, and marks its node's packets, as Cilium does."""

from __future__ import annotations

import pytest
from tenant_lab import all_answer, numbered_service, open_among

from tests.support import cilium
from tests.support.labs import chart_lab
from tests.support.manifests import apply
from tests.support.scenarios.tenant_networks import network, network_class, tenant
from tests.support.traffic import DUAL_STACK, PATIENCE, output, server


@pytest.mark.features
async def test_shared_services_imports_grants_and_probes_work():
    async with chart_lab(
        nodes=2, network=DUAL_STACK, controller_args=["--enable-np=false", "--enable-lb=false"]
    ) as lab:
        for node in lab.node_names:
            await lab.node_exec(node, "sh", "-ec", cilium.HOST_MARK)
        probed = server("shop/shop", "node2")
        probed["spec"]["containers"][0]["readinessProbe"] = {"httpGet": {"port": 80}, "periodSeconds": 1}
        await apply(lab, network_class(egressModes=None, externalSubnet=None), tenant("shop"), tenant("blog"))
        await apply(
            lab,
            *(network("shop/main"), network("blog/main", imports=["shop/web"])),
            *(probed, *(server(f"{space}/{space}", "node1") for space in ("blog", "default", "kube-system"))),
            numbered_service("kube-system/kube-dns", 10),
            numbered_service("shop/web", 21, {"ovnbridge.io/namespaces": "blog,default"}),
            numbered_service("default/web", 22),
        )
        pods = {
            found["metadata"]["name"]: found["status"]["podIP"] for found in await lab.wait_pods(timeout=PATIENCE * 3)
        }
        dns, shop, plain = "10.96.0.10", "10.96.0.21", "10.96.0.22"
        script = cilium.translation({dns: pods["kube-system"], shop: pods["shop"], plain: pods["default"]})
        for name in pods:
            assert await output(lab, f"{name}/{name}", "sh", "-ec", f"{script} echo done") == "done\n"
        wanted = {
            ("shop/shop", dns): "kube-system",
            ("blog/blog", dns): "kube-system",
            ("blog/blog", shop): "shop",
            ("default/default", shop): "shop",
            ("kube-system/kube-system", plain): "default",
            ("node2", pods["shop"]): "shop",
        }
        assert await all_answer(lab, wanted) == list(wanted.values())
        assert await open_among(lab, [("kube-system/kube-system", shop), ("shop/shop", plain)]) == []
