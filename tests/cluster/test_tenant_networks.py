"""Packets at the borders of networks: between a node and a custom VPC, two VPCs, and subnets of two sizes."""

from __future__ import annotations

import pytest
import pytest_asyncio
from cluster_harness import grant, settle

from tests.support.manifests import apply, custom_resource
from tests.support.shared_labs import TWO_NODES
from tests.support.traffic import PATIENCE, ask, background, expect, namespace, output, server
from tests.support.waiting import until

pytestmark = [pytest.mark.features, pytest.mark.asyncio(loop_scope="module")]

TWIN = "10.16.1.10"
"""The address of a pod of the default VPC, and of a pod of the VPC green."""
SMALL = "10.66.0.5"
NODE = "172.30.0.101"
WATCH_FOR_SOURCE = """
import select, socket, sys
tap = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x0800))
print("listening")
while tap in select.select([tap, sys.stdin], [], [])[0]:
    if tap.recv(20)[12:16] == socket.inet_aton(sys.argv[1]):
        print("seen")
"""
"""Prints a line for each IPv4 packet with a source address, until it gets input."""


def service(space, name, pod, **spec):
    spec = {"selector": {"name": pod}, "ports": [{"port": 80}], **spec}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": space}, "spec": spec}


def node_port_service(space, pod, number):
    ports = [{"port": 80, "nodePort": 30400 + number}]
    return service(space, "web", pod, type="NodePort", clusterIP=f"10.96.7.{number}", ports=ports)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with TWO_NODES.borrow() as lab:
        await apply(
            lab,
            namespace("green"),
            custom_resource("Vpc", "green", namespaces=["green"]),
            custom_resource("Subnet", "green-net", vpc="green", cidrBlock="10.16.1.0/24", namespaces=["green"]),
            custom_resource("Subnet", "small", cidrBlock="10.66.0.0/24", mtu=1300),
            server("plain", "node1", addresses=[TWIN]),
            server("small", "node2", "small", [SMALL]),
            server("green/green", "node1", addresses=[TWIN]),
            server("green/client", "node2", addresses=["10.16.1.11"]),
            node_port_service("default", "plain", 1),
            node_port_service("green", "green", 2),
        )
        await lab.wait_pods()
        await settle(lab)
        yield lab


async def test_a_service_of_a_custom_vpc_leads_into_no_other_network(lab):
    await expect(lab, "green/client", "10.96.7.2", ["green", "10.16.1.11"])
    await expect(lab, "small", "10.96.7.1", ["plain", SMALL])
    assert (await ask(lab, "outside", NODE, 30401))[:1] == ["plain"]
    assert await ask(lab, "outside", NODE, 30402) == []
    assert await ask(lab, "node1", "10.96.7.2") == []
    assert await ask(lab, "small", "10.96.7.2") == []


async def test_one_vip_in_two_vpcs_reaches_each_vpcs_own_pod(lab):
    """ovn-northd 26.03.1 needs image/northd.patch for this. Its defect appears only in VPCs with several subnets."""
    cluster_ips = {"red": "10.96.7.11", "blue": "10.96.7.12"}
    shared_vip = "203.0.113.9"
    client = "10.20.2.5"
    for tenant, cluster_ip in cluster_ips.items():
        await apply(
            lab,
            namespace(tenant),
            custom_resource("Vpc", tenant, namespaces=[tenant]),
            custom_resource("Subnet", f"{tenant}-1", vpc=tenant, cidrBlock="10.20.1.0/24", namespaces=[tenant]),
            custom_resource("Subnet", f"{tenant}-2", vpc=tenant, cidrBlock="10.20.2.0/24", namespaces=[tenant]),
        )
        await grant(lab, tenant, external_ips=shared_vip)
        await lab.kubectl("wait", "--for=condition=Ready", "subnet", f"{tenant}-1", f"{tenant}-2")
        await apply(
            lab,
            server(f"{tenant}/{tenant}", "node1", f"{tenant}-1", ["10.20.1.5"]),
            server(f"{tenant}/client", "node2", f"{tenant}-2", [client]),
            service(tenant, "web", pod=tenant, clusterIP=cluster_ip),
        )
        await lab.wait_pods(tenant)
        await expect(lab, f"{tenant}/client", cluster_ip, [tenant, client])

    for tenant in cluster_ips:
        await apply(lab, service(tenant, "shared", pod=tenant, externalIPs=[shared_vip]))
        await expect(lab, f"{tenant}/client", shared_vip, [tenant, client])
    await settle(lab)

    for tenant, other in (("red", "blue"), ("blue", "red")):
        assert await ask(lab, f"{tenant}/client", shared_vip) == [tenant, client]
        assert await ask(lab, f"{tenant}/client", cluster_ips[tenant]) == [tenant, client]
        assert await ask(lab, f"{tenant}/client", cluster_ips[other]) == []


async def test_a_probe_of_a_custom_vpcs_pod_reaches_no_other_network(lab):
    async def is_refused():
        return "probes would reach another pod" in await lab.kubectl("get", "events", "-n", "green")

    twin = server("green/probed", "node1", addresses=["10.16.1.12"])
    twin["spec"]["containers"][0]["readinessProbe"] = {"httpGet": {"port": 80}, "periodSeconds": 1}
    await apply(lab, server("answers", "node1", addresses=["10.16.1.12"]), twin)
    try:
        await until(is_refused, "the pod does not start", PATIENCE)
        await expect(lab, "node1", "10.16.1.12", ["answers", NODE])
        await lab.kubectl("delete", "pod", "-n", "green", "probed")
        await apply(lab, server("green/probed", "node1", addresses=["10.16.1.12"]))  # It has an exec probe.
        await lab.wait_pods("green", timeout=PATIENCE)
        assert "bytes from" in await output(lab, "green/probed", "ping", "-c3", "-i0.2", "10.16.1.1")
    finally:
        await lab.kubectl("delete", "pod", "-n", "green", "probed")


async def test_a_gateway_change_that_an_agent_missed_shows_no_pods_address(lab):
    def billing(**spec):
        return custom_resource(
            "Subnet", "billing", cidrBlock="10.67.0.0/24", natOutgoing=True, namespaces=["billing"], **spec
        )

    local = node_port_service("billing", "invoices", 3)
    local["spec"]["externalTrafficPolicy"] = "Local"
    await apply(lab, namespace("billing"), billing())
    await lab.kubectl("wait", "--for=condition=Ready", "subnet", "billing")
    await apply(lab, server("billing/invoices", "node1", addresses=["10.67.0.5"]), local)
    await expect(lab, "outside", NODE, ["invoices", "203.0.113.10"], 30403)

    agent = lab.component("cni-node1")
    await agent.kill()
    try:
        await apply(lab, billing(gatewayType="centralized", gatewayNode="node2"))
        await expect(lab, "billing/invoices", "203.0.113.10", ["172.30.0.102"])
        async with background(lab, "fabric", "/usr/bin/python3", "-uc", WATCH_FOR_SOURCE, "10.67.0.5") as watcher:
            await watcher.stdout.readline()
            assert await ask(lab, "outside", NODE, 30403) == []
            assert (await watcher.communicate(b"\n"))[0] == b""
    finally:
        await agent.restart()
    await until(lambda: ask(lab, "outside", NODE, 30403), "the agent masquerades the client", PATIENCE)


async def test_a_packet_above_the_mtu_of_its_subnet_gets_an_icmp_error(lab):
    """RFC 1191, section 4: the error has the MTU of the next hop."""
    await expect(lab, "plain", SMALL, ["small", TWIN])
    ping = ("ping", "-c2", "-i0.2", "-W2", "-Mdo", SMALL, "-s")
    assert "1280 bytes from" in await output(lab, "plain", *ping, "1272")
    assert "Frag needed and DF set (mtu = 1300)" in await output(lab, "plain", *ping, "1350")


async def test_a_pod_that_meets_its_address_and_probe_port_on_its_node_gets_another_address(lab):
    def probed(space, node, addresses=()):
        pod = server(f"{space}/{space}", node, addresses=addresses)
        pod["spec"]["containers"][0]["readinessProbe"] = {"httpGet": {"port": 80}, "periodSeconds": 1}
        return pod

    async def allocated():
        return await lab.kubectl("get", "ip", "late.late", "--ignore-not-found", "-o", "jsonpath={.spec.v4IpAddress}")

    for space in ("early", "late"):
        vpc = custom_resource("Vpc", space, {"ovnbridge.io/cluster-access": "true"}, namespaces=[space])
        subnet = custom_resource("Subnet", f"{space}-net", vpc=space, cidrBlock="10.44.0.0/24", namespaces=[space])
        await apply(lab, namespace(space), vpc, subnet)
    await lab.kubectl("wait", "--for=condition=Ready", "subnet", "early-net", "late-net")
    late = probed("late", "")
    late["spec"]["nodeSelector"] = {"takes": "late"}
    await apply(lab, late)
    shared = await until(allocated, "the pod has an address, and no node", PATIENCE)
    await apply(lab, probed("early", "node1", [shared]))
    await lab.wait_pods("early")

    await lab.kubectl("label", "node", "node1", "takes=late")
    (running,) = await lab.wait_pods("late", timeout=2 * PATIENCE)
    for space, host in (("early", shared), ("late", running["status"]["podIP"])):
        await expect(lab, "node1", host, [space, "100.65.0.2"])


async def test_a_service_answers_although_a_stateless_acl_matches_its_replies(lab):
    rule = {
        "action": "allow-stateless",
        "priority": 1002,
        "match": "ip4.src == 10.63.0.0/24 && ip4.dst == 10.63.0.0/24",
    }
    acls = [{"direction": direction, **rule} for direction in ("from-lport", "to-lport")]
    subnet = custom_resource("Subnet", "fast", cidrBlock="10.63.0.0/24", namespaces=["fast"], acls=acls)
    await apply(lab, namespace("fast"), subnet)
    await lab.kubectl("wait", "--for=condition=Ready", "subnet", "fast")
    pods = (server("fast/web", "node1"), server("fast/client", "node2", addresses=["10.63.0.9"]))
    await apply(lab, *pods, service("fast", "web", "web", clusterIP="10.96.63.1"))
    await lab.wait_pods("fast")
    await expect(lab, "fast/client", "10.96.63.1", ["web", "10.63.0.9"])
