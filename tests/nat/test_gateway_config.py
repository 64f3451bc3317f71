"""An external gateway that only the ConfigMap defines, an EIP that BGP announces, and the guide's example."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource, ovn, pod
from tests.support.waiting import until

pytestmark = pytest.mark.features
OUTSIDE, ROUTER, SNAT, ROUTED = "203.0.113.10", "172.31.0.9", "172.31.0.30", "198.51.100.7"


def config(nic):
    data = {
        "external-gw-nodes": "node1",
        "external-gw-nic": nic,
        "nic-ip": f"{ROUTER}/24",
        "external-gw-addr": "172.31.0.1",
    }
    meta = {"name": "ovn-external-gw-config", "namespace": "kube-system"}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": data}


async def test_the_config_map_attaches_a_nic_and_speakers_announce_an_eip():
    async with chart_lab(nodes=2, bgp=True) as lab:

        async def seen():
            return (await lab.exec("p", "curl", "-sm2", OUTSIDE, check=False)).stdout.strip()

        async def rejected(nic):
            status = json.loads(await lab.kubectl("get", "vpc", "ovn-cluster", "-o", "json"))["status"]
            messages = " ".join(condition.get("message", "") for condition in status.get("conditions", ()))
            return f"interface {nic}" in messages and "set external-gw-nic to a spare interface" in messages

        await lab.kubectl("annotate", "namespace", "default", f"ovnbridge.io/external-ips={SNAT}")
        await apply(lab, config("eth1"), pod("p", "node2", ovn(snat=SNAT)), pod("routed", "node2"))
        await lab.wait_pods("default")
        assert await until(seen, timeout=40) == SNAT
        for nic in (lab.options.node_link, "eth0", "eth9"):  # with the node's address, under that link, and absent
            await apply(lab, config(nic))
            await until(lambda nic=nic: rejected(nic))
            assert await seen() == SNAT
            await lab.node_exec("fabric", "ping", "-c1", "-W2", lab.options.node_addresses(1)[0])

        await apply(
            lab,
            config("eth1"),
            custom_resource("Subnet", "range", cidrBlock="198.51.100.0/24", provider="range.kube-system"),
            custom_resource("OvnEip", "routed", ovn(bgp="true"), externalSubnet="range", v4Ip=ROUTED),
            custom_resource("OvnFip", "routed", ovnEip="routed", ipName="routed.default"),
        )

        async def next_hop():
            return (await lab.node_exec("fabric", "ip", "route", "show", ROUTED)).stdout

        assert f"via {ROUTER} " in await until(next_hop, timeout=40)

        async def answers():
            return not (await lab.node_exec("fabric", "ping", "-c1", "-W1", ROUTED, check=False)).returncode

        await until(answers)
        await lab.kubectl("delete", "configmap", "-n", "kube-system", "ovn-external-gw-config")

        async def removed():
            return not await next_hop() and "br-external" not in await lab.vsctl("node1", "list-br")

        await until(removed)
        assert await seen() == ""


def test_lab_run_shows_the_example_working():
    example = Path(__file__).parents[2] / "examples" / "vpc-nat.yaml"
    done = subprocess.run([sys.executable, "-m", "ovnbridge", "lab", "run", example], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    for line in (
        "OvnSnatRule shop: the outside host sees shop/admin as 172.31.0.20: yes",
        "OvnFip web: the outside host sees shop/web as 172.31.0.21: yes",
        "OvnDnatRule admin: the outside host connects to 172.31.0.20:8080: yes",
    ):
        assert line in done.stdout
