"""Services with a real kube-proxy in IPVS mode, on two nodes with the kernel datapath.

IPVS differs from the other modes in two ways that concern the node's rules. Each Service address is a local address of
each node. Connection tracking does not flag a connection that IPVS has translated as `dnat`.
"""

from __future__ import annotations

import json
import subprocess

import pytest
import pytest_asyncio
from ovnbridge_lab import Network, kube_proxy

from tests.kernel.kernel_harness import (
    CLUSTER_PORT,
    LOCAL_PORT,
    NODES,
    OUTSIDE,
    answered,
    ask,
    run,
    server,
    service,
)
from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource, pod
from tests.support.traffic import PATIENCE, wait_for_rows
from tests.support.waiting import until

pytestmark = [pytest.mark.kernel, pytest.mark.slow, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(1500)]
EXTERNAL = ("198.51.100.9", "2001:db8:100::9")
ANY_SOURCE = ""
ALL_PODS = "10.16.0.0/15,fd00:10:16::/47"
"""Covers both subnets, so kube-proxy masquerades none of their pods at a cluster IP."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    kube_proxy.program()
    subprocess.run(["modprobe", "-a", "ip_vs", "ip_vs_rr", "dummy"], check=True)
    network = Network(
        pods="10.16.0.0/16,fd00:10:16::/112",
        join="100.64.0.0/16,fd00:100:64::/112",
        services="10.96.0.0/12,fd00:10:96::/112",
    )
    async with (
        chart_lab(nodes=2, datapath="kernel", network=network, cni_args=[kube_proxy.AGENT_FLAG]) as lab,
        kube_proxy.running(lab, "ipvs", ALL_PODS),
    ):
        await lab.kubectl("annotate", "namespace", "default", f"ovnbridge.io/external-ips={','.join(EXTERNAL)}")
        on_the_host = server("host", "node2")
        on_the_host["spec"]["hostNetwork"] = True
        await apply(
            lab,
            custom_resource("Subnet", "unbalanced", cidrBlock="10.17.0.0/24,fd00:10:17::/112", enableLb=False),
            server("web", "node2"),
            on_the_host,
            pod("client", "node1"),
            pod("unbalanced", "node1", subnet="unbalanced"),
            service("web", {"name": "web"}, CLUSTER_PORT, externalIPs=EXTERNAL),
            service("local", {"name": "web"}, LOCAL_PORT, externalTrafficPolicy="Local"),
            service("host", {"name": "host"}),
        )
        await lab.wait_pods("default", timeout=PATIENCE)
        yield lab


@pytest.mark.parametrize("family", [0, 1], ids=["IPv4", "IPv6"])
async def test_every_client_reaches_every_address(lab, family):
    """Where Kubernetes promises the client's address, the server sees it."""
    found = json.loads(await lab.kubectl("get", "services,pods", "-o", "json"))["items"]
    vip = {one["metadata"]["name"]: one["spec"]["clusterIPs"][-family] for one in found if one["kind"] == "Service"}
    ip = {one["metadata"]["name"]: one["status"]["podIPs"][-family]["ip"] for one in found if one["kind"] == "Pod"}
    node1, node2 = NODES["node1"][family], NODES["node2"][family]
    anywhere = ((vip["web"], 80), (vip["host"], 80), (EXTERNAL[family], 80), (node2, CLUSTER_PORT))
    wanted = {(who, *target): ANY_SOURCE for who in ("node1", "node2", "unbalanced", "web") for target in anywhere}
    wanted |= {
        ("client", vip["web"], 80): ip["client"],
        ("outside", node1, CLUSTER_PORT): ANY_SOURCE,
        ("client", node1, CLUSTER_PORT): ANY_SOURCE,
        ("outside", node2, LOCAL_PORT): OUTSIDE[family],
        ("client", node2, LOCAL_PORT): ip["client"],
        ("node1", node2, LOCAL_PORT): node1,
        ("node2", node2, LOCAL_PORT): ANY_SOURCE,
        ("web", node2, LOCAL_PORT): ANY_SOURCE,
    }

    async def seen_as(who, address, port):
        url = f"http://[{address}]:{port}/" if ":" in address else f"http://{address}:{port}/"
        done = await run(lab, who, "curl", "-sg", "--noproxy", "*", "--max-time", "5", url, timeout=60)
        return done.stdout.split()[-1] if done.stdout else None

    for node in ("node1", "node2"):
        await until(lambda node=node: seen_as(node, vip["host"], 80), f"kube-proxy of {node} has synced", PATIENCE)
    wrong = dict.fromkeys(wanted)
    for _ in range(3):  # OVN and kube-proxy may still be writing
        seen = {path: await seen_as(*path) for path in wrong}
        wrong = {
            path: source for path, source in seen.items() if not source or wanted[path] not in (ANY_SOURCE, source)
        }
    assert not wrong, "\n".join(f"{path}: {source}" for path, source in wrong.items())


async def test_a_policy_admits_the_node_and_not_what_it_forwards(lab):
    """docs/reference/policies.md: a pod's own node always reaches it, and so does the pod itself."""
    web = json.loads(await lab.kubectl("get", "service", "web", "-o", "json"))["spec"]["clusterIP"]
    node2 = NODES["node2"][0]
    spec = {"podSelector": {"matchLabels": {"name": "web"}}}
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "web"}, "spec": spec}
    await apply(lab, policy)
    await wait_for_rows(lab, "ACL", "action=drop", "direction=to-lport")
    assert not await ask(lab, "client", web)
    assert not await ask(lab, "outside", node2, CLUSTER_PORT)
    for path in (("node2", web), ("node2", node2, CLUSTER_PORT), ("web", node2, CLUSTER_PORT), ("web", EXTERNAL[0])):
        await answered(lab, *path)
    await lab.kubectl("delete", "networkpolicy", "web")
    await answered(lab, "client", web)
