"""A third-party manifest: the Online Boutique becomes available and reachable, also in two VPCs at once."""

from __future__ import annotations

import asyncio
import itertools
import sys
from contextlib import AsyncExitStack

import pytest
import yaml

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.reference import REFERENCE_FILES
from tests.support.traffic import PATIENCE, ask, background, namespace, output
from tests.support.waiting import until

BOUTIQUE = REFERENCE_FILES / "apps" / "online-boutique.yaml"


@pytest.mark.skipif(not BOUTIQUE.exists(), reason="no Online Boutique: set OVNBRIDGE_SHARED")
@pytest.mark.parametrize("kubernetes", ["embedded", pytest.param("real", marks=pytest.mark.real_kubernetes)])
@pytest.mark.slow
async def test_online_boutique(kubernetes: str) -> None:
    """As a user does it: one command, which reports what it could not simulate."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "ovnbridge", "lab", "run", "--name", f"boutique-{kubernetes[:4]}"),
        *("--kubernetes", kubernetes, str(BOUTIQUE)),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    text = (await process.communicate())[0].decode()
    assert process.returncode == 0, text
    assert "ping from each pod and node to each pod: 0 of 180 without answer" in text
    assert "declared ports: 0 of 165 without answer" in text
    assert "gRPC readinessProbe is only a TCP connection" in text


WATCH_FOR_TEXT = """
import select, socket, sys
tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
print("listening")
while tap in select.select([tap, sys.stdin], [], [])[0]:
    packet, (interface, *_) = tap.recvfrom(2000)
    if sys.argv[1].encode() in packet:
        print(interface)
"""
"""Prints the interface of each packet that contains a text, until it gets input."""
BALANCERS = {"red": "172.30.0.201", "blue": "172.30.0.202"}


def tenant(name, nodes):
    """Return the Online Boutique in a VPC. A Deployment has the same address in every tenant, and the node is given."""
    objects = [one for one in yaml.safe_load_all(BOUTIQUE.read_text()) if one]
    deployments = [one for one in objects if one["kind"] == "Deployment"]
    for number, (deployment, node) in enumerate(zip(deployments, itertools.cycle(nodes)), 10):
        template = deployment["spec"]["template"]
        template["metadata"].setdefault("annotations", {})["ovn.kubernetes.io/ip_pool"] = f"10.40.0.{number}"
        template["spec"]["nodeName"] = node
    for one in objects:
        one["metadata"]["namespace"] = name
        if one["kind"] == "Service" and one["spec"].get("type") == "LoadBalancer":
            one["spec"]["loadBalancerIP"] = BALANCERS[name]
    vpc = custom_resource("Vpc", name, {"ovnbridge.io/cluster-access": "true"}, namespaces=[name])
    subnet = custom_resource("Subnet", f"{name}-net", vpc=name, cidrBlock="10.40.0.0/24", namespaces=[name])
    return namespace(name), vpc, subnet, *objects


async def namespaces_that_see(lab, text, requests):
    """Return the namespaces of the pods that send or get a packet with a text while the requests run."""
    seen = set()
    async with AsyncExitStack() as stack:
        command = ("/usr/bin/python3", "-uc", WATCH_FOR_TEXT, text)
        watchers = {node: await stack.enter_async_context(background(lab, node, *command)) for node in lab.node_names}
        for watcher in watchers.values():
            await watcher.stdout.readline()
        await requests()
        for node, watcher in watchers.items():
            for interface in set((await watcher.communicate(b"\n"))[0].decode().split()):
                if interface.endswith("_h"):
                    seen.add(
                        (await lab.vsctl(node, "get", "Interface", interface, "external_ids:pod_namespace")).strip()
                    )
    return seen


@pytest.mark.skipif(not BOUTIQUE.exists(), reason="no Online Boutique: set OVNBRIDGE_SHARED")
@pytest.mark.slow
@pytest.mark.timeout(600)
async def test_two_tenants_run_it_with_the_same_addresses():
    """The two pods with one address are on different nodes, because they also have one probe port."""
    pool = {"provider": "lb.pool", "cidrBlock": "172.30.0.0/24", "excludeIps": ["172.30.0.1..172.30.0.199"]}
    async with chart_lab(nodes=2, controller_args=["--service-address-pool=public"]) as lab:
        await apply(lab, custom_resource("Subnet", "public", **pool))
        await apply(lab, *tenant("red", ("node1", "node2")), *tenant("blue", ("node2", "node1")))
        await lab.kubectl(
            "wait", "--for=condition=Available", "deployment", "--all", "-A", "--timeout=240s", timeout=250
        )
        addresses = {name: sorted(pod["status"]["podIP"] for pod in await lab.wait_pods(name)) for name in BALANCERS}
        assert addresses["red"] == addresses["blue"]
        assert len(addresses["red"]) == 12
        for name, balancer in BALANCERS.items():

            async def requests(name=name, balancer=balancer):
                curl = ("curl", "-s", "--noproxy", "*", "-m2")
                assert (await output(lab, "outside", *curl, f"{balancer}/for-{name}")).split()[1] == name
                pods = await lab.wait_pods(name)
                client = f"{name}/{pods[0]['metadata']['name']}"
                for pod in pods:
                    for port in pod["spec"]["containers"][0].get("ports", ()):
                        url = f"{pod['status']['podIP']}:{port['containerPort']}/for-{name}"
                        assert (await output(lab, client, *curl, url)).split()[:2] == [pod["metadata"]["name"], name]

            await until(lambda balancer=balancer: ask(lab, "outside", balancer), f"{balancer} answers", PATIENCE)
            assert await namespaces_that_see(lab, f"/for-{name}", requests) == {name}
