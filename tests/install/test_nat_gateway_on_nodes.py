"""A NAT gateway with two replicas on real nodes, with the installed chart, its image and the real Multus."""

from __future__ import annotations

import json
import subprocess

import pytest
from install_harness import IMAGE, KUBE_VERSION, ROOT, datapath_values
from multus import BINARIES, install_plugin
from ovnbridge_lab import Lab

from tests.support import manifests
from tests.support.attachments import ATTACHMENTS
from tests.support.labs import chart_lab
from tests.support.manifests import custom_resource
from tests.support.nat_gateway_lab import FLOATING, INNER, SHARED, dual_stack_example, nodes, ready, source_of
from tests.support.waiting import until

CHART = ROOT / "charts" / "ovnbridge"
pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
    pytest.mark.skipif(BINARIES is None, reason="no Multus: kubernetes/build.sh multus"),
]


def server(name: str, node: str, subnet: str) -> dict:
    meta = {"name": name, "annotations": manifests.ovn(ip_address=INNER[name], logical_switch=subnet)}
    spec = {"nodeName": node, "containers": [{"name": "c", "image": "nginx", "ports": [{"containerPort": 8080}]}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec}


async def install(lab: Lab) -> None:
    await lab.load_images(IMAGE)
    await lab.apply(json.dumps(ATTACHMENTS))
    helm = [ROOT / "tools" / "helm", "template", KUBE_VERSION, "ovnbridge", CHART, "-n", "kube-system"]
    values = [*datapath_values(), "--set=ovnbridge.pinger=false"]
    manifest = subprocess.run([*helm, *values], capture_output=True, text=True, check=True).stdout
    await lab.kubectl("apply", "--server-side", "-f", "-", input=manifest)
    await lab.kubectl("wait", "--for=condition=Ready", "node", "--all", "--timeout=400s", timeout=410)
    wait = ("wait", "--for=condition=Available", "deployment", "--all", "--timeout=300s")
    await lab.kubectl("-n", "kube-system", *wait, timeout=310)
    for node in lab.node_names:
        install_plugin(lab, node)


async def every_rule_carries_traffic(lab: Lab) -> bool:
    async def reaches(host: str, port: int, pod: str) -> bool:
        url = f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"
        return pod in (await lab.outside_exec("curl", "-s", "-m5", url, check=False)).stdout

    for family in (0, 1):
        if (await source_of(lab, "web", family), await source_of(lab, "db", family)) != (
            SHARED[family],
            FLOATING[family],
        ):
            return False
        if not (await reaches(SHARED[family], 81, "web") and await reaches(FLOATING[family], 8080, "db")):
            return False
    return True


async def test_each_kind_of_rule_works_in_both_families_before_and_after_a_failover() -> None:
    async with chart_lab(nodes=2, kubernetes="real", nodes_run="containers", ovn="none", kube_proxy="nftables") as lab:
        await install(lab)
        objects = dual_stack_example("macvlan")
        for one in objects:
            if one["kind"] == "VpcNatGateway":
                one["spec"]["replicas"] = 2
            elif one["kind"] == "Vpc" or one["metadata"]["name"] == "shop-lan":
                one["spec"]["namespaces"].append("default")
        objects += [
            custom_resource("Subnet", "back", vpc="shop", cidrBlock="10.71.0.0/24,fd71::/64", namespaces=["default"]),
            custom_resource("IptablesEIP", "db", natGwDp="shop", v4ip=FLOATING[0], v6ip=FLOATING[1]),
            custom_resource("IptablesFIPRule", "db", eip="db", internalIp=INNER["db"]),
        ]
        await manifests.apply(lab, *objects)
        await ready(lab)
        await manifests.apply(lab, server("web", "node1", "shop-lan"), server("db", "node2", "back"))
        await lab.wait_pods("default", timeout=120)
        await until(lambda: every_rule_carries_traffic(lab), "traffic through each rule", timeout=90)

        active = (await nodes(lab))[0]
        pods = json.loads(await lab.kubectl("get", "pod", "-n", "kube-system", "-o", "json"))["items"]
        gateways = {
            pod["spec"]["nodeName"]: pod["metadata"]["name"] for pod in pods if "nat-gw" in pod["metadata"]["name"]
        }
        assert gateways.keys() == set(lab.node_names)
        await lab.kubectl("delete", "pod", "-n", "kube-system", gateways[active])

        async def moved() -> bool:
            return (await nodes(lab))[:1] not in ([], [active]) and await every_rule_carries_traffic(lab)

        await until(moved, "traffic through the other replica", timeout=90)
