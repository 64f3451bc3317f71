"""Counts the recomputes of the real ovn-northd for what a tenant may do, so that no feature adds one unnoticed.

The lab's controller takes its cluster for a large one. `controller/recomputes` explains the rule.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from pathlib import Path

import pytest
import pytest_asyncio
from cluster_harness import settle
from tenant_lab import patch, thing

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.scenarios.tenant_networks import APPS, guest, network, tenant
from tests.support.traffic import ask, expect, server
from tests.support.waiting import until

pytestmark = [pytest.mark.features, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(400)]

EXAMPLES = Path(__file__).parents[2] / "examples"
OUTSIDE = "203.0.113.10"
OVN = "ovn.kubernetes.io/"
RECOMPUTE_SECONDS = 3
DATA = {"name": "data"}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    flags = (f"--recompute-time={RECOMPUTE_SECONDS}s", "--recompute-budget=1", "--service-topology=all")
    async with chart_lab(nodes=3, controller_args=flags) as lab:
        await lab.kubectl("label", "node", "node1", "node2", f"{OVN}external-gw=true")
        await lab.apply(EXAMPLES / "network-class.yaml")
        await apply(lab, network("store/main", egress="Dedicated"), server("store/web", "node1"))
        await apply(lab, server("shared", "node1"), service("default/shared", {"ovnbridge.io/namespaces": "*"}))
        # A gateway recomputes when its BFD session with a node starts or ends. This tenant keeps that of node3 running.
        await apply(lab, tenant("other"), network("other/main", egress="Dedicated"), server("other/web", "node3"))
        await apply(lab, service("store/web"), policy("first", enable_log="true"))
        await lab.wait_pods()
        await lab.appctl("central", "ovn-northd", "vlog/set", "inc_proc_eng:file:dbg")
        await lab.appctl("node1", "ovn-controller", "vlog/set", "inc_proc_eng:file:dbg")
        await at_rest(lab)
        yield lab


def service(key, annotations=None, **spec):
    selector = {"name": "shared" if key.startswith("default/") else "web"}
    return thing("v1", "Service", key, annotations, spec={"selector": selector, "ports": [{"port": 80}], **spec})


def policy(name, **annotations):
    spec = {"podSelector": {}, "ingress": [{"from": [{"podSelector": {"matchLabels": {"name": name}}}]}]}
    annotations = {OVN + key: value for key, value in annotations.items()}
    return thing("networking.k8s.io/v1", "NetworkPolicy", f"store/{name}", annotations, spec=spec)


async def metric(lab, name):
    text = (await lab.central_exec("curl", "-s", "http://127.0.0.1:10660/metrics")).stdout
    return float(re.search(rf"^{name} (\S+)", text, re.MULTILINE)[1])


async def at_rest(lab):
    async def nothing_waits():
        before = await metric(lab, "ovnbridge_delayed_changes")
        await settle(lab)
        return not before and not await metric(lab, "ovnbridge_delayed_changes")

    await until(nothing_waits, "no change is delayed", 120)


def causes_in(log, offset):
    return re.findall(
        r"node: (northd|lflow|runtime_data|lflow_output), recompute \((.*)\)", log.read_bytes()[offset:].decode()
    )


@contextlib.asynccontextmanager
async def recomputing(lab, times=None):
    """Fail unless ovn-northd recomputes so often. Without `times`, once for each batch. With 0, no gateway does."""
    logs = [lab.remote.paths.log(name) for name in ("northd", "ovn-controller-node1")]
    offsets = [log.stat().st_size for log in logs]
    batches = await metric(lab, "ovnbridge_recompute_batches_total")
    yield
    await at_rest(lab)
    if times is None:
        times = await metric(lab, "ovnbridge_recompute_batches_total") - batches
    await lab.nbctl("--wait=sb", "sync")
    of_northd, of_gateway = map(causes_in, logs, offsets)
    assert sum(node == "lflow" for node, _ in of_northd) == times, of_northd
    assert times or not of_gateway, str(of_gateway)


async def delete(lab, *objects):
    await lab.kubectl("delete", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


async def test_the_daemons_have_the_charts_allocator(lab):
    for name in ("northd", "sb", "ovn-controller-node1"):
        assert "libjemalloc" in Path(f"/proc/{lab.component(name).pid}/maps").read_text()


async def test_pods_and_endpoints_cost_no_recompute(lab):
    settings = {"ingress_rate": "10", "mirror": "true", "port_vips": "10.128.0.99", "dhcp-v4-options": "lease_time=99"}
    pods = [server("store/first-on-node", "node3"), server("store/annotated", "node2", **settings)]
    async with recomputing(lab, 0):
        await apply(lab, *pods)
        await lab.wait_pods("store")
        await lab.kubectl("label", "pod", "-n", "store", "--all", "--overwrite", "name=web")
        await lab.kubectl("annotate", "pod", "-n", "store", "annotated", f"{OVN}dhcp-v4-options-")
        await settle(lab)
        await delete(lab, *pods)


async def test_policies_cost_no_recompute(lab):
    policies = [policy("plain"), policy("logs", enable_log="true"), policy("trial", dry_run="true")]
    async with recomputing(lab, 0):
        before = await lab.sbctl("--bare", "--columns=name", "list", "Meter")
        await apply(lab, *policies)
        await settle(lab)
        assert set(before.split()) < set((await lab.sbctl("--bare", "--columns=name", "list", "Meter")).split())
        await delete(lab, *policies)


async def test_imports_and_guests_cost_no_recompute(lab):
    joined = guest("store-reports/main", "store/main")
    async with recomputing(lab, 0):
        await patch(lab, "-n", "store", "tnet/main", imports=["default/shared"], sharedWith=["store-reports"])
        await apply(lab, joined)
        await settle(lab)
        await delete(lab, joined)
        await patch(lab, "-n", "store", "tnet/main", imports=None, sharedWith=None)


SERVICES = {
    "plain": {},
    "node-port": {"type": "NodePort"},
    "external-local": {"type": "NodePort", "externalTrafficPolicy": "Local"},
    "internal-local": {"internalTrafficPolicy": "Local"},
    "same-node": {"trafficDistribution": "PreferClose"},
    "udp": {"ports": [{"port": 80, "protocol": "UDP"}]},
    "affinity": {"sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 77}}},
    "shared": {"annotations": {"ovnbridge.io/namespaces": "*"}},
}


async def test_services_cost_no_recompute_outside_a_batch(lab):
    async def balancers():
        return set((await lab.nbctl("--bare", "--columns=name", "list", "Load_Balancer")).split())

    async def are_removed():
        return await balancers() == before

    before = await balancers()
    services = [
        service(f"{space}/s-{name}", **spec) for name, spec in SERVICES.items() for space in ("store", "default")
    ]
    with_policy = service("store/s-external-local", **SERVICES["external-local"])
    async with recomputing(lab, 0):
        await apply(lab, *(other for other in services if other != with_policy))
    async with recomputing(lab):
        await apply(lab, with_policy)
    assert await balancers() > before
    async with recomputing(lab):
        await delete(lab, *services)
        await until(are_removed, "the unused load balancers are deleted", 120)


async def test_a_new_tenant_and_each_change_of_its_network_cost_one_recompute(lab):
    async with recomputing(lab, 1):
        await apply(lab, tenant("blog"), network("blog/main", egress="Dedicated"), server("blog/web", "node3"))
        await lab.wait_pods("blog")
        await until(lambda: ask(lab, "blog/web", OUTSIDE), "egress", 60)
    for change in ({"subnets": [APPS, DATA]}, {"subnets": [APPS]}, {"egress": "Node"}):
        async with recomputing(lab, 1):
            await patch(lab, "-n", "blog", "tnet/main", **change)
    await expect(lab, "blog/web", OUTSIDE, ["172.30.0.103"])
    await lab.kubectl("delete", "pod", "-n", "blog", "web")
    async with recomputing(lab, 1):
        await lab.kubectl("delete", "-n", "blog", "tnet/main", timeout=120)


async def test_a_tenant_that_edits_without_pause_causes_one_recompute_for_each_batch(lab):
    subnet = custom_resource("Subnet", "busy-net", vpc="busy", cidrBlock="10.70.0.0/24")
    async with recomputing(lab):
        await apply(lab, custom_resource("Vpc", "busy"))
        for _ in range(5):
            await apply(lab, subnet)
            await patch(lab, "-n", "store", "tnet/main", subnets=[APPS, DATA])
            await asyncio.sleep(0.3)
            await lab.kubectl("delete", "subnet", "busy-net", "--wait=false", "--ignore-not-found")
            await patch(lab, "-n", "store", "tnet/main", subnets=[APPS])
