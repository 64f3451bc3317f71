"""One dual-stack lab on the kernel datapath, through everything that differs from the userspace datapath.

`make test-kernel` runs this file, in User-Mode Linux when the host lacks the module openvswitch.
"""

from __future__ import annotations

import asyncio
import json
import re
import signal

import pytest
import pytest_asyncio
from ovnbridge_lab import Network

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

pytestmark = [
    pytest.mark.kernel,
    pytest.mark.features,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.timeout(1500),
]
FAMILIES = pytest.mark.parametrize("family", [0, 1], ids=["IPv4", "IPv6"])
ROUTER = "172.30.0.1"
REHASH = """
import socket, sys
for _ in range(20):
    with socket.create_connection((sys.argv[1], 80), 30) as connection:
        connection.sendall(b"GET / HTTP/1.0\\r\\n\\r\\n")
        print(connection.makefile().read().split()[-1])
"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    network = Network(
        pods="10.16.0.0/16,fd00:10:16::/112",
        join="100.64.0.0/16,fd00:100:64::/112",
        services="10.96.0.0/12,fd00:10:96::/112",
    )
    async with chart_lab(
        nodes=3, datapath="kernel", network=network, controller_args=["--service-affinity=timeout"]
    ) as lab:
        gateways = {"gatewayType": "centralized", "gatewayNode": "node2,node3", "enableEcmp": True, "natOutgoing": True}
        await apply(
            lab,
            custom_resource("Subnet", "ecmp", cidrBlock="10.63.0.0/24,fd00:10:63::/112", **gateways),
            server("s1", "node1"),
            server("s2", "node2"),
            pod("client", "node1"),
            pod("behind-gateways", "node1", subnet="ecmp"),
            service("all", {"app": "server"}, CLUSTER_PORT),
            service("local", {"name": "s2"}, LOCAL_PORT, externalTrafficPolicy="Local"),
            service("near", {"app": "server"}, internalTrafficPolicy="Local"),
            service("sticky", {"app": "server"}, sessionAffinity="ClientIP"),
        )
        await lab.wait_pods("default", timeout=PATIENCE)
        yield lab


async def pings(lab, place, address):
    return (await run(lab, place, "ping", "-c1", "-W3", address)).returncode == 0


async def set_neighbour_state(lab, place, address, state):
    changed = await run(lab, place, "ip", "neighbour", "change", address, "dev", "eth0", "nud", state)
    assert changed.returncode == 0, changed.stderr


async def get(lab, kind, name):
    return json.loads(await lab.kubectl("get", kind, name, "-o", "json"))


async def pod_ip(lab, name, family=0):
    return (await get(lab, "pod", name))["status"]["podIPs"][family]["ip"]


async def cluster_ip(lab, name, family=0):
    return (await get(lab, "service", name))["spec"]["clusterIPs"][family]


async def test_the_demo(lab, pytestconfig):
    assert (await lab.vsctl("node1", "get", "Bridge", "br-int", "datapath_type")).strip() in ("system", '""')
    await lab.apply(pytestconfig.rootpath / "examples" / "first-light.yaml")
    pods = [f"first-light/{one['metadata']['name']}" for one in await lab.wait_pods("first-light", timeout=PATIENCE)]

    async def complete():
        return (await lab.ping_matrix(pods)).ok

    await until(complete, "every pod and node reaches every pod", PATIENCE)


@FAMILIES
async def test_a_cluster_ip_balances_over_all_endpoints(lab, family):
    address = await cluster_ip(lab, "all", family)
    await answered(lab, "client", address)
    assert {name for name, _ in await ask(lab, "client", address, times=24)} == {"s1", "s2"}
    assert (await answered(lab, "node3", address))[0] in ("s1", "s2")


async def test_internal_traffic_policy_local(lab):
    address = await cluster_ip(lab, "near")
    await answered(lab, "client", address)
    assert [name for name, _ in await ask(lab, "client", address, times=12)] == ["s1"] * 12


@FAMILIES
async def test_external_traffic_policy_cluster(lab, family):
    assert (await answered(lab, "outside", NODES["node3"][family], CLUSTER_PORT))[0] in ("s1", "s2")


@FAMILIES
async def test_external_traffic_policy_local_keeps_the_source_address(lab, family):
    assert await answered(lab, "outside", NODES["node2"][family], LOCAL_PORT) == ["s2", OUTSIDE[family]]
    assert await ask(lab, "outside", NODES["node1"][family], LOCAL_PORT) == []


@FAMILIES
async def test_a_node_reaches_a_local_node_port_of_another_node(lab, family):
    """The packet's mark must not reach the tunnel, and strict rp_filter must not drop the reply."""
    assert (await run(lab, "node1", "cat", "/proc/sys/net/ipv4/conf/eth0/rp_filter")).stdout == "1\n"
    assert await answered(lab, "node1", NODES["node2"][family], LOCAL_PORT) == ["s2", NODES["node1"][family]]


async def test_session_affinity(lab):
    address = await cluster_ip(lab, "sticky")
    first, _ = await answered(lab, "client", address)
    assert [name for name, _ in await ask(lab, "client", address, times=12)] == [first] * 12


async def test_a_network_policy(lab):
    address = await pod_ip(lab, "s2")
    allowed = [{"from": [{"podSelector": {"matchLabels": {"name": "s1"}}}]}]
    spec = {"podSelector": {"matchLabels": {"name": "s2"}}, "ingress": allowed}
    await answered(lab, "client", address)
    await apply(
        lab, {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "s2"}, "spec": spec}
    )
    await wait_for_rows(lab, "ACL", "action=drop", "direction=to-lport")
    assert not await ask(lab, "client", address)
    assert await answered(lab, "s1", address) == ["s2", await pod_ip(lab, "s1")]
    await lab.kubectl("delete", "networkpolicy", "s2")
    await answered(lab, "client", address)


@FAMILIES
async def test_snat(lab, family):
    assert await answered(lab, "client", OUTSIDE[family]) == [NODES["node1"][family]]


@FAMILIES
async def test_a_pod_keeps_its_ecmp_gateway(lab, family):
    """Each socket has a hash of its own, and a retransmission changes it. The gateway must not depend on that hash."""
    await answered(lab, "behind-gateways", OUTSIDE[family])
    seen = (await run(lab, "behind-gateways", "/usr/bin/python3", "-c", REHASH, OUTSIDE[family])).stdout.split()
    assert seen in ([NODES["node2"][family]] * 20, [NODES["node3"][family]] * 20)


async def test_a_restart_of_vswitchd_restores_the_flows(lab):
    """ovn-controller is stopped, so only the saved flows can forward."""
    address, target = await cluster_ip(lab, "all"), await pod_ip(lab, "s2")
    controller, switch = lab.component("ovn-controller-node1"), lab.component("vswitchd-node1")
    log = lab.directory / "logs" / "vswitchd-node1.log"
    await controller.kill(signal.SIGSTOP)
    try:
        await switch.restart()
        await until(lambda: "restored the flows of br-int" in log.read_text(), "the flows are restored", PATIENCE)
        await lab.appctl("node1", "ovs-vswitchd", "revalidator/purge")
        assert (await answered(lab, "client", target))[0] == "s2"
        await answered(lab, "client", address)
    finally:
        await controller.kill(signal.SIGCONT)


async def test_without_saved_flows_the_kernel_forwards_until_ovn_controller_has_installed_them(lab):
    """As after a crash of ovs-vswitchd, or the end of a pod of release 0.2.0."""
    target = await pod_ip(lab, "s2")
    controller, switch = lab.component("ovn-controller-node1"), lab.component("vswitchd-node1")
    log = lab.directory / "logs" / "vswitchd-node1.log"
    await until(lambda: pings(lab, "client", target), "the kernel has flows for the ping", PATIENCE)
    # Replies to a ping do not confirm a neighbour, as TCP's do. Its next ARP probe would need a new datapath flow.
    await set_neighbour_state(lab, "client", target, "permanent")
    await controller.kill(signal.SIGSTOP)
    try:
        assert await pings(lab, "client", target)
        await lab.appctl("node1", "ovs-vswitchd", "exit")
        await until(lambda: switch.pid is None, "the supervisor has ended", PATIENCE)
        log.write_text("")
        await switch.start()
        await until(lambda: "bridge br-int: using datapath ID" in log.read_text(), "ovs-vswitchd runs", PATIENCE)
        await asyncio.sleep(3)  # a revalidator would have deleted the kernel's flows by now
        assert await pings(lab, "client", target)
    finally:
        await controller.kill(signal.SIGCONT)
        await set_neighbour_state(lab, "client", target, "stale")
    await lab.appctl("node1", "ovs-vswitchd", "revalidator/purge")
    assert (await answered(lab, "client", target))[0] == "s2"


async def holder_of(lab, node):
    """The links that have the node's IPv4 address."""
    return re.findall(
        r"^\d+: (\S+)", (await run(lab, node, "ip", "-o", "address", "show", "to", NODES[node][0])).stdout, re.M
    )


async def on_the_bridge(lab):
    return await holder_of(lab, "node2") == ["br-own"] and await pings(lab, "fabric", NODES["node2"][0])


async def lend_the_nic_of_node2(lab):
    await apply(
        lab,
        custom_resource("ProviderNetwork", "own", defaultInterface="eth0", excludeNodes=["node1", "node3"]),
        custom_resource("Vlan", "untagged", id=0, provider="own"),
    )
    await until(lambda: on_the_bridge(lab), "the node's address is on the provider bridge", PATIENCE)
    wire = {
        "cidrBlock": "172.30.0.0/24",
        "gateway": ROUTER,
        "vlan": "untagged",
        "excludeIps": ["172.30.0.1..172.30.0.199"],
    }
    await apply(lab, custom_resource("Subnet", "wire", **wire), pod("underlay", "node2", subnet="wire"))
    await lab.wait_pods("default", timeout=PATIENCE)
    assert await answered(lab, "underlay", OUTSIDE[0]) == [await pod_ip(lab, "underlay")]
    assert (await answered(lab, "client", await pod_ip(lab, "s2")))[0] == "s2"


async def test_a_node_with_a_provider_network_on_its_nic_returns_from_a_reboot_without_the_api_server(lab):
    await lend_the_nic_of_node2(lab)
    log = lab.directory / "logs" / "vswitchd-node2.log"
    await lab.power_off("node2")
    log.write_text("")
    # node2 cannot reach the API server until the rule goes.
    drop = f"add table ip api; add chain ip api input {{ type filter hook input priority 0; }}; add rule ip api input ip saddr {NODES['node2'][0]} drop"  # noqa: E501
    await lab.central_exec("nft", drop)
    await lab.power_on("node2")
    await until(lambda: "bridge br-int: using datapath ID" in log.read_text(), "ovs-vswitchd runs", PATIENCE)
    await asyncio.sleep(1)
    assert await holder_of(lab, "node2") == ["eth0"]
    assert await pings(lab, "fabric", NODES["node2"][0])
    await lab.central_exec("nft", "delete table ip api")
    await until(lambda: on_the_bridge(lab), "the agent has created the bridge again", 2 * PATIENCE)
    await apply(lab, pod("after-reboot", "node2", subnet="wire"))
    await lab.wait_pods("default", timeout=PATIENCE)
    assert await answered(lab, "after-reboot", OUTSIDE[0]) == [await pod_ip(lab, "after-reboot")]
    assert (await answered(lab, "client", await pod_ip(lab, "s2")))[0] == "s2"


async def use_tunnels(lab, encapsulation):
    for node in NODES:
        await lab.vsctl(node, "set", "Open_vSwitch", ".", f"external_ids:ovn-encap-type={encapsulation}")

    async def has_only_those():
        kinds = (await lab.vsctl("node1", "--bare", "--columns=type", "list", "Interface")).split()
        return [kind for kind in kinds if kind in ("geneve", "vxlan")] == [encapsulation] * 2

    await until(has_only_those, f"node1 has a {encapsulation} tunnel to each other node", PATIENCE)


async def test_vxlan(lab):
    await use_tunnels(lab, "vxlan")
    for family in (0, 1):
        assert (await answered(lab, "client", await pod_ip(lab, "s2", family)))[0] == "s2"
        assert await answered(lab, "outside", NODES["node2"][family], LOCAL_PORT) == ["s2", OUTSIDE[family]]
    assert await answered(lab, "behind-gateways", OUTSIDE[0]) in ([NODES["node2"][0]], [NODES["node3"][0]])
    await use_tunnels(lab, "geneve")
    assert (await answered(lab, "client", await pod_ip(lab, "s2")))[0] == "s2"
