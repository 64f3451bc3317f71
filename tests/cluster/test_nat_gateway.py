"""A NAT gateway in a lab: packets between a VPC and the outside host, in both families."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from cluster_harness import settle
from echo import ECHO_PORT, echoing, megabyte
from ovnbridge_lab import Lab

from tests.support import manifests
from tests.support.gateway_lab import DUAL_STACK
from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.nat_gateway_lab import FLOATING, INNER, SHARED, dual_stack_example, install_multus, ready, source_of
from tests.support.traffic import expect
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

GATEWAY_POD = "vpc-nat-gw-shop-0"


@pytest_asyncio.fixture(
    scope="module",
    loop_scope="module",
    params=[pytest.param("macvlan", marks=pytest.mark.features), pytest.param("underlay", marks=pytest.mark.slow)],
)
async def lab(request: pytest.FixtureRequest) -> AsyncIterator[Lab]:
    async with chart_lab(nodes=2, network=DUAL_STACK) as lab:
        await install_multus(lab)
        await lab.kubectl("label", "namespace", "default", "ovnbridge.io/network-admin=true")
        await apply(
            lab,
            *dual_stack_example(request.param),
            custom_resource("Subnet", "back", vpc="shop", cidrBlock="10.71.0.0/24,fd71::/64"),
            custom_resource("IptablesEIP", "db", natGwDp="shop", v4ip=FLOATING[0], v6ip=FLOATING[1]),
            custom_resource("IptablesFIPRule", "db", eip="db", internalIp=INNER["db"]),
            manifests.pod("web", "node1", manifests.ovn(ip_address=INNER["web"]), subnet="shop-lan"),
            manifests.pod("db", "node2", manifests.ovn(ip_address=INNER["db"]), subnet="back"),
        )
        await lab.wait_pods("default")
        await ready(lab)
        yield lab


@pytest.mark.parametrize("family", [0, 1], ids=["ipv4", "ipv6"])
async def test_each_kind_of_rule_carries_traffic(lab: Lab, family: int) -> None:
    outside = lab.options.outside_addresses[family]
    assert await source_of(lab, "web", family) == SHARED[family]
    assert await source_of(lab, "db", family) == FLOATING[family]
    async with echoing(lab, "web"), echoing(lab, "db"):
        assert await megabyte(lab, "outside", SHARED[family], 81) == outside
        assert await megabyte(lab, "outside", FLOATING[family], ECHO_PORT) == outside
        assert await megabyte(lab, "web", SHARED[family], 81) == SHARED[family]


async def test_dnat_leads_to_the_backends_of_a_switch_lb_rule(lab: Lab) -> None:
    ports = [{"name": "echo", "port": 90, "targetPort": ECHO_PORT, "protocol": "TCP"}]
    balancer = custom_resource(
        "SwitchLBRule", "lb", vip="192.0.2.9", namespace="default", endpoints=["10.70.0.10"], ports=ports
    )
    balancer["metadata"]["annotations"] = manifests.ovn(
        logical_router="shop", logical_switch="shop-lan", service_health_check="false"
    )
    rule = {"protocol": "tcp", "externalPort": "90", "internalIp": "192.0.2.9", "internalPort": "90"}
    await apply(lab, balancer, custom_resource("IptablesDnatRule", "lb", eip="shop", **rule))
    await ready(lab)
    async with echoing(lab, "web"):
        assert await megabyte(lab, "outside", SHARED[0], 90) == lab.options.outside_addresses[0]


async def test_fifty_eips_with_rules_become_ready_and_are_released(lab: Lab) -> None:
    names = [f"many-{number}" for number in range(50)]
    eips = (custom_resource("IptablesEIP", name, natGwDp="shop") for name in names)
    rules = (
        custom_resource("IptablesFIPRule", name, eip=name, internalIp=f"10.71.0.{100 + n}")
        for n, name in enumerate(names)
    )
    await apply(lab, *eips, *rules)
    await ready(lab)

    async def count() -> int:
        return len(
            (
                await lab.exec(GATEWAY_POD, "ip", "-4", "-o", "address", "show", "net1", namespace="kube-system")
            ).stdout.splitlines()
        )

    assert await count() == 1 + 2 + 50
    await lab.kubectl("delete", "iptables-fip-rules,iptables-eips", *names)
    assert await count() == 1 + 2


async def test_a_new_pod_and_a_restarted_agent_have_the_rules_and_export_counters(lab: Lab) -> None:
    async def pod() -> dict[str, Any]:
        found = await lab.kubectl("get", "pod", "-n", "kube-system", GATEWAY_POD, "--ignore-not-found", "-o", "json")
        return dict(json.loads(found or "{}"))

    async def replaced() -> bool:
        found = await pod()
        return found.get("status", {}).get("phase") == "Running" and found["metadata"]["uid"] != before

    async def translated() -> bool:
        return await source_of(lab, "web", 0) == SHARED[0]

    before = (await pod())["metadata"]["uid"]
    await lab.kubectl("delete", "pod", "-n", "kube-system", GATEWAY_POD)
    await until(replaced, timeout=60)
    await ready(lab)
    await until(translated, timeout=60)
    node = (await pod())["spec"]["nodeName"]
    await lab.component(f"cni-{node}").restart()
    assert await translated()

    async def sent() -> float:
        page = (await lab.node_exec(node, "curl", "-s", "http://127.0.0.1:10665/metrics", check=False)).stdout
        sample = f'ovnbridge_eip_packets_total{{gateway="shop",address="{SHARED[0]}",direction="egress"}} '
        return float(page.partition(sample)[2].partition("\n")[0] or 0)

    assert await until(sent, timeout=60) >= 6  # two connections, each with at least SYN, ACK and a request


async def test_a_node_reaches_a_pod_of_the_default_vpc_through_an_eip(lab: Lab) -> None:
    """The router sends packets for a node to its join port, so the reply must not have the node's address."""
    inside, eip = "10.16.0.50,fd00:10:16::50", ("172.31.0.212", "fd00:172:31::212")
    spec = {"vpc": "ovn-cluster", "subnet": "ovn-default", "externalSubnets": ["uplink"]}
    objects = (
        custom_resource("VpcNatGateway", "cluster", internalCIDRs=inside.split(","), **spec),
        custom_resource("IptablesEIP", "cluster", natGwDp="cluster", v4ip=eip[0], v6ip=eip[1]),
        custom_resource("IptablesFIPRule", "cluster", eip="cluster", internalIp=inside),
    )
    await apply(lab, *objects, manifests.pod("server", "node1", manifests.ovn(ip_address=inside)))
    await lab.wait_pods("default")
    await ready(lab)
    async with echoing(lab, "server"):
        for family, host in enumerate(eip):
            assert await megabyte(lab, "outside", host) == lab.options.outside_addresses[family]
            for node in lab.node_names:
                assert await megabyte(lab, node, host) == host
    await lab.kubectl("delete", "iptables-fip-rules,iptables-eips,vpc-nat-gateways", "cluster")


@pytest.mark.slow
async def test_deleting_the_deployment_of_kube_ovn_gives_a_gateway_its_own_replicas(lab: Lab) -> None:
    async def patch(*options, **fields):
        await lab.kubectl("patch", "vpc-nat-gateway", "shop", "--type=merge", *options, "-p", json.dumps(fields))

    async def works_with(replicas):
        for field in (f"{{.status.replicas}}={replicas}", "{.status.ready}=true"):
            await lab.kubectl("wait", f"--for=jsonpath={field}", "--timeout=90s", "vpc-nat-gateway/shop", timeout=95)
        await ready(lab)
        await expect(lab, "web", lab.options.outside_addresses[0], [SHARED[0]])

    workload = ("-n", "kube-system", "vpc-nat-gw-shop")
    template = {"metadata": {"labels": {"app": "old"}}, "spec": {"containers": [{"name": "gateway", "image": "x"}]}}
    spec = {"replicas": 0, "selector": {"matchLabels": {"app": "old"}}, "template": template}
    meta = {"name": "vpc-nat-gw-shop", "namespace": "kube-system", "labels": {"ovn.kubernetes.io/vpc-nat-gw": "true"}}
    await lab.component("controller").stop()
    await lab.kubectl("delete", "statefulset", *workload)
    await apply(lab, {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": meta, "spec": spec})
    await patch(spec={"replicas": 2})
    await patch("--subresource=status", status={"workload": {"kind": "Deployment", "name": "vpc-nat-gw-shop"}})
    await lab.component("controller").start()
    await settle(lab)
    assert await lab.kubectl("get", "statefulset", "--ignore-not-found", *workload) == ""

    await lab.kubectl("delete", "deployment", *workload)
    await works_with(2)
    await patch(spec={"replicas": 1})
    await works_with(1)
