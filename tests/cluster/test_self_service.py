"""A user with only the role `edit` orders a network, on a real API server and controller manager."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import pytest_asyncio
from cluster_harness import settle
from ovnbridge_lab import LabError

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.scenarios.tenant_networks import APPS, OWNER_UID, network
from tests.support.traffic import PATIENCE, ask, expect, output, server
from tests.support.waiting import until

pytestmark = [pytest.mark.real_kubernetes, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(400)]

EXAMPLES = Path(__file__).parents[2] / "examples"
OUTSIDE = "203.0.113.10"
DNS = "10.96.0.10"
FORWARDED = "100.65.0.3"
NODE2 = "172.30.0.102"
BALANCER = "172.30.0.200"
COUNT = "count/tenantnetworks.ovnbridge.io"


def service(space, name, pod, protocol, annotations=None, **spec):
    spec = {"selector": {"name": pod}, "ports": [{"port": 80, "protocol": protocol}], **spec}
    metadata = {"name": name, "namespace": space, "annotations": annotations or {}}
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    """With `supervisors`, the controller and the webhook have only the chart's permissions."""
    async with chart_lab(nodes=2, kubernetes="real", supervisors=True) as lab:
        await lab.apply(EXAMPLES / "multus-lab-crd.yaml")
        await lab.kubectl("label", "node", "node1", "ovn.kubernetes.io/external-gw=true")
        await lab.apply(EXAMPLES / "network-class.yaml")
        pool = {"provider": "lb.pool", "cidrBlock": "172.30.0.0/24", "excludeIps": ["172.30.0.1..172.30.0.199"]}
        await apply(
            lab,
            custom_resource("Subnet", "public", {"ovnbridge.io/namespaces": "*"}, **pool),
            server("kube-system/dns", "node1"),
            service("kube-system", "kube-dns", "dns", "UDP", clusterIP=DNS),
        )
        for space in ("store", "store-reports"):
            await lab.kubectl("create", "rolebinding", "alice", "-n", space, "--clusterrole=edit", "--user=alice")
        await lab.kubectl("create", "rolebinding", "bob", "-n", "store-reports", "--clusterrole=view", "--user=bob")

        async def is_counted():
            """The controller manager discovers new kinds every 30 s, and revisits a quota only every five minutes."""
            await lab.kubectl("delete", "quota", "networks", "-n", "store", "--ignore-not-found")
            await lab.kubectl("create", "quota", "networks", "-n", "store", f"--hard={COUNT}=1")
            await lab.kubectl("wait", "quota", "networks", "-n", "store", "--for=jsonpath={.status.hard}")
            quota = json.loads(await lab.kubectl("get", "quota", "networks", "-n", "store", "-o", "json"))
            return COUNT in quota.get("status", {}).get("used", {})

        await until(is_counted, "the controller manager has discovered the kind", 120)
        yield lab


async def as_alice(lab, *arguments, objects=()):
    manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}) if objects else None
    return await lab.kubectl("--as=alice", *arguments, *(("-f", "-") if objects else ()), input=manifest, timeout=120)


async def test_one_manifest_gives_dns_a_load_balancer_and_an_egress_address_and_the_quota_refuses_a_second_network(lab):
    main = network("store/main", APPS, {"name": "db", "cidr": "192.168.5.0/24"}, egress="Dedicated")
    web = server("store/web", "node2")
    web["metadata"]["annotations"]["k8s.v1.cni.cncf.io/networks"] = "main-db"
    from_pool = {"ovn.kubernetes.io/service_external_ip_from_subnet": "public"}
    balancer = service("store", "web", "web", "TCP", from_pool, type="LoadBalancer")
    await as_alice(lab, "apply", "--server-side", objects=[web, balancer, main])
    await as_alice(lab, "wait", "-n", "store", "--for=condition=Ready", "--timeout=90s", "tnet/main", "pod/web")
    stored = json.loads(await as_alice(lab, "get", "-n", "store", "tnet", "main", "-o", "json"))
    assert [subnet["cidr"] for subnet in stored["status"]["subnets"]] == ["10.128.0.0/24", "192.168.5.0/24"]
    assert stored["status"]["egressAddresses"] == ["172.31.0.128"]
    assert (stored["spec"], stored["metadata"]["generation"]) == (main["spec"], 1)
    await settle(lab)
    await expect(lab, "store/web", OUTSIDE, ["172.31.0.128"])
    await expect(lab, "outside", BALANCER, ["web", FORWARDED])

    async def dns_answers():
        return (await ask(lab, "store/web", DNS, protocol="udp"))[:1] == ["dns"]

    await until(dns_answers, "the cluster's DNS Service answers", PATIENCE)
    assert " 1 received" in await output(lab, "store/web", "ping", "-c1", "-W2", "-I", "net1", "192.168.5.1")

    await as_alice(lab, "patch", "-n", "store", "tnet", "main", "--type=merge", "-p", '{"spec": {"egress": "Node"}}')
    await expect(lab, "store/web", OUTSIDE, [NODE2])

    with pytest.raises(LabError, match="exceeded quota: networks"):
        await as_alice(lab, "apply", objects=[network("store/second", {"name": "data"})])

    await lab.kubectl("delete", "namespace", "store", "--timeout=90s", timeout=120)

    async def nothing_is_left():
        return not await lab.kubectl("get", "ovn-eips", "-o", "name")

    await until(nothing_is_left, "the egress address is released", PATIENCE)
    assert await lab.kubectl("get", "vpcs,subnets,ovn-snat-rules", "-l", OWNER_UID, "-o", "name") == ""


async def test_the_roles_allow_the_namespaced_kind_and_nothing_else(lab):
    await lab.kubectl("--as=bob", "get", "tnet", "-n", "store-reports")
    stored = network("store-reports/misspelt", {"name": "data"}, className="standrad")
    await as_alice(lab, "apply", objects=[stored])
    status = (
        "-n",
        "store-reports",
        "misspelt",
        "--subresource=status",
        "--type=merge",
        "-p",
        '{"status": {"vpc": "x"}}',
    )
    for user, *words in (
        ("bob", "delete", "tnet", "-n", "store-reports", "misspelt"),
        ("alice", "patch", "tnet", *status),
        ("alice", "get", "tnet", "-n", "default"),
        ("alice", "get", "networkclasses"),
        ("alice", "get", "vpcs"),
    ):
        with pytest.raises(LabError, match="Forbidden"):
            await lab.kubectl(f"--as={user}", *words)

    async def is_told():
        return "may use standard" in await as_alice(lab, "get", "events", "-n", "store-reports")

    await until(is_told, "an event names the class", PATIENCE)
    await as_alice(lab, "delete", objects=[stored])


@pytest.mark.parametrize(
    ("candidate", "words"),
    [
        (network("store-reports/a.b"), "no dot"),
        (network("store-reports/n", egress="dedicated"), "Unsupported value"),
        (network("store-reports/n", APPS, {"name": "apps"}), "Duplicate value"),
        (network("store-reports/n", {"name": "Apps"}), "should match"),
        (network("store-reports/n", imports=["registry"]), "should match"),
        (network("store-reports/n", {**APPS, "acls": []}), "unknown field"),
        (network("store-reports/n", {**APPS, "cidr": "10.16.0.0/24"}), "use a part of 192.168.0.0/16"),
    ],
)
async def test_the_schema_or_the_webhook_rejects_a_mistake(lab, candidate, words):
    with pytest.raises(LabError, match=words):
        await as_alice(lab, "create", objects=[candidate])
