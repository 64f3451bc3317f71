"""Routers that leave the cluster through a vlan: BFD with their next hops and their gateway, with packets.

The lab's second network is the outside (`fabric` is a machine there); what the node agent would write for a provider
network is set by hand. The OvnEips have addresses that their user gives.
"""

from __future__ import annotations

import asyncio
import signal
import sys
from typing import Any

import pytest
import pytest_asyncio
from address_servers import ASK, pod, server
from cluster_harness import ROOT, Cluster, send_signal, settle

from tests.support.bridges import add_external_bridge
from tests.support.manifests import apply, custom_resource
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

Json = dict[str, Any]
FABRIC, NODE3, INSIDE, OUTSIDE = "172.31.0.254", "172.31.0.253", "10.71.0.0/24", "198.51.100.1"
PORT = "172.31.0.9"


def vpc(**spec: Any) -> Json:
    routed = {"ovnbridge.io/isolation": "false"}
    return custom_resource("Vpc", "v1", routed, namespaces=["inside"], enableExternal=True, **spec)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def outside(cluster: Cluster) -> Cluster:
    """A VPC with an external port, beyond which two hosts share one address and have a return route."""
    lab = cluster.lab
    await lab.kubectl("label", "node", "node1", "node2", "ovn.kubernetes.io/external-gw=true")
    for node in lab.node_names:
        await add_external_bridge(lab, node)
        await lab.vsctl(node, "set", "Open_vSwitch", ".", "external_ids:ovn-bridge-mappings=net1:br-ex")
    for machine, address, link in (("fabric", FABRIC, "external"), ("node3", NODE3, "br-ex")):
        await lab.node_exec(machine, "ip", "address", "add", f"{address}/24", "dev", link)
        await lab.node_exec(machine, "ip", "address", "add", f"{OUTSIDE}/32", "dev", "lo")
        await lab.node_exec(machine, "ip", "route", "add", INSIDE, "via", PORT)
    await apply(
        cluster.lab,
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "inside"}},
        custom_resource("ProviderNetwork", "net1", defaultInterface="eth1"),
        custom_resource("Vlan", "v0", id=0, provider="net1"),
        custom_resource("Subnet", "external", cidrBlock="172.31.0.0/24", gateway=FABRIC, vlan="v0", excludeIps=[NODE3]),
        custom_resource("OvnEip", "v1-external", externalSubnet="external", type="lrp", v4Ip=PORT),
        vpc(),
        custom_resource("Subnet", "inside", cidrBlock=INSIDE, vpc="v1", namespaces=["inside"]),
    )

    async def bound() -> bool:
        notes = (await cluster.get("namespace", "inside"))["metadata"].get("annotations") or {}
        return notes.get("ovn.kubernetes.io/logical_switch") == "inside"

    await until(bound, what="the namespace bound")
    spec = {"nodeName": "node3", "containers": [{"name": "c", "image": "x"}]}
    await apply(
        cluster.lab, {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "c", "namespace": "inside"}, "spec": spec}
    )
    await lab.wait_pods("inside")
    return cluster


class Peer:
    """A machine outside that answers BFD at its address, as long as it runs."""

    def __init__(self, cluster: Cluster, machine: str, address: str) -> None:
        self.address = address
        self._lab = cluster.lab
        self._machine = machine
        self._process: asyncio.subprocess.Process | None = None

    async def start(self) -> None:
        script = (ROOT / "tests/support/bfd_peer.py").read_text()
        prefix = await self._lab.remote.in_machine(self._machine)
        self._process = await asyncio.create_subprocess_exec(*prefix, sys.executable, "-c", script, self.address)

    async def stop(self) -> None:
        assert self._process is not None
        send_signal(self._process, signal.SIGKILL)
        await self._process.wait()

    async def serves(self, verb: str) -> None:
        """`add` or `del` the address that pods look for."""
        await self._lab.node_exec(self._machine, "ip", "address", verb, f"{OUTSIDE}/32", "dev", "lo")


async def status(cluster: Cluster, address: str) -> str:
    return (await cluster.nb("--bare", "--columns=status", "find", "BFD", f'dst_ip="{address}"')).strip()


async def becomes(cluster: Cluster, address: str, wanted: str) -> None:
    async def done() -> bool:
        return await status(cluster, address) == wanted

    await until(done, what=f"the session with {address} {wanted}")


async def answered(cluster: Cluster, count: int = 1) -> bool:
    done = await cluster.lab.exec(
        "c", "ping", f"-c{count}", "-i0.1", "-W1", OUTSIDE, namespace="inside", check=False, timeout=30
    )
    return f"{count} received" in done.stdout


@pytest.mark.packets("bfd-routes")
async def test_a_static_route_is_used_while_its_session_is_up(outside: Cluster) -> None:
    """The machine that does not answer BFD has lost its address as well: who is sent there gets no answer."""
    sessions = {}
    for address in (FABRIC, NODE3):
        columns = ("logical_port=v1-external", f'dst_ip="{address}"', "min_tx=100", "min_rx=100", "detect_mult=3")
        sessions[address] = (await outside.nb("create", "BFD", *columns)).strip()
    routes = [
        {"cidr": "0.0.0.0/0", "nextHopIP": address, "policy": "policyDst", "bfdId": uuid}
        for address, uuid in sessions.items()
    ]
    await apply(outside.lab, vpc(staticRoutes=routes))
    peers = Peer(outside, "fabric", FABRIC), Peer(outside, "node3", NODE3)
    for peer in peers:
        await peer.start()
    for peer in peers:
        await becomes(outside, peer.address, "up")
    await until(lambda: answered(outside), what="an answer from either")
    for peer in reversed(peers):
        await peer.stop()
        await peer.serves("del")
        await becomes(outside, peer.address, "down")
        await until(lambda: answered(outside, 5), what="every answer from the other one")
        await peer.serves("add")
        await peer.start()
        await becomes(outside, peer.address, "up")
    for peer in peers:
        await peer.stop()
        await becomes(outside, peer.address, "down")
    await settle(outside.lab)
    assert not await answered(outside), "no next hop is up"
    await apply(outside.lab, vpc(staticRoutes=[]))
    await outside.nb("--all", "destroy", "BFD")


async def uuid_of_session(cluster: Cluster) -> str:
    return (await cluster.nb("--bare", "--columns=_uuid", "find", "BFD", f'dst_ip="{FABRIC}"')).strip()


async def request_session(cluster: Cluster) -> None:
    """Enable BFD with the gateway. OVN runs a session only while a route refers to it."""
    await apply(cluster.lab, vpc(enableBfd=True))
    session = await until(lambda: uuid_of_session(cluster), what="the session")
    route = {"cidr": "0.0.0.0/0", "nextHopIP": FABRIC, "policy": "policyDst", "bfdId": session}
    await apply(cluster.lab, vpc(enableBfd=True, staticRoutes=[route]))


async def first_chassis(cluster: Cluster) -> str:
    """The gateway chassis that is to host the external port."""
    shown = await cluster.nb("lrp-get-gateway-chassis", "v1-external")
    return shown.split()[0].removeprefix("v1-external-")


async def hosted(cluster: Cluster) -> str:
    """The chassis that does."""
    chassis = (
        await cluster.lab.sbctl("--bare", "--columns=chassis", "find", "Port_Binding", "logical_port=cr-v1-external")
    ).strip()
    return (await cluster.lab.sbctl("--bare", "--columns=name", "list", "Chassis", chassis)).strip() if chassis else ""


async def test_the_port_leaves_a_chassis_that_loses_the_gateway(outside: Cluster) -> None:
    """Its tunnels work, so that OVN itself would leave the port where it is."""
    lab, peer = outside.lab, Peer(outside, "fabric", FABRIC)
    await peer.start()
    await request_session(outside)
    await becomes(outside, FABRIC, "up")
    await until(lambda: answered(outside), what="egress")
    before = await first_chassis(outside)

    async def settled() -> bool:  # Until the BFD sessions between the nodes are up, another one may claim the port.
        return await hosted(outside) == before

    await until(settled, timeout=60, what="the chassis with the highest priority has the port")
    (after,) = {"node1", "node2"} - {before}

    async def fail_over(source: str, target: str) -> None:
        async def moved() -> bool:
            return await first_chassis(outside) == await hosted(outside) == target

        await lab.node_exec(source, "ip", "link", "set", "eth1", "down")
        await until(moved, what=f"the port on {target}")
        await until(lambda: answered(outside, 5), what=f"egress through {target}")
        await becomes(outside, FABRIC, "up")
        await lab.node_exec(source, "ip", "link", "set", "eth1", "up")

    # The port returns to each chassis soon after it wrote `down`, so ovn-controller delays its next status.
    await fail_over(before, after)
    await fail_over(after, before)
    await fail_over(before, after)
    controller = lab.component("controller")
    await controller.kill(signal.SIGKILL)
    await until(lambda: _ended(outside), what="controller ended")
    await controller.start()
    await outside.quiet()
    assert await first_chassis(outside) == after, "it stays where it works, also with another controller"
    await apply(outside.lab, vpc(enableBfd=False))
    await until(lambda: _is(outside, before), what="the usual order without BFD")
    await peer.stop()


async def test_the_controller_wakes_ovn_controller_while_a_session_is_down(outside: Cluster) -> None:
    async def is_woken() -> bool:
        return "woken-at" in await outside.lab.sbctl("--bare", "--columns=external_ids", "list", "BFD")

    async def is_deleted() -> bool:
        return not await uuid_of_session(outside)

    await request_session(outside)
    await until(is_woken, what="an update of the session's row in SB")
    await apply(outside.lab, vpc(enableBfd=False))
    await until(is_deleted, what="the deletion of the session")


async def _ended(cluster: Cluster) -> bool:
    return cluster.lab.component("controller").pid is None


async def _is(cluster: Cluster, chassis: str) -> bool:
    return await first_chassis(cluster) == chassis


@pytest.mark.packets("vpc-load-balancers")
async def test_rules_balance_inside_and_outside(outside: Cluster) -> None:
    """A SwitchLBRule on an address of the clients' own subnet, a RouterLBRule on an OvnEip, for machines outside.

    One of the three backends does not listen: its health check removes it.
    """
    pods = [server("web1", "node1"), server("web2", "node2"), pod("mute", "node1", "sleep", "infinity", app="server")]
    for item in pods:
        item["metadata"]["namespace"] = "inside"
    ports = [{"name": "web", "port": 80, "targetPort": 7000, "protocol": "TCP"}]
    rule = {"namespace": "inside", "selector": ["app:server"], "ports": ports}
    switch, router = "10.71.0.100", "172.31.0.20"
    await apply(
        outside.lab,
        *pods,
        custom_resource("Vip", "web", subnet="inside", type="switch_lb_vip", v4ip=switch),
        custom_resource("SwitchLBRule", "web", vip=switch, **rule),
        custom_resource("OvnEip", "web", externalSubnet="external", type="nat", v4Ip=router),
        custom_resource("RouterLBRule", "web", vpc="v1", ovnEip="web", **rule),
    )
    await outside.lab.wait_pods("inside")
    found = {o["metadata"]["name"]: o["status"]["podIP"] for o in (await outside.get("pods", "-ninside"))["items"]}

    async def answers(who: str, address: str) -> set[str]:
        command = ("/usr/bin/python3", "-c", ASK, address, "80")
        if who == "fabric":
            asked = [await outside.lab.node_exec(who, *command, check=False) for _ in range(8)]
        else:
            asked = [await outside.lab.exec(who, *command, namespace="inside", check=False) for _ in range(8)]
        return {done.stdout.partition(" ")[0].strip() for done in asked}

    for who, address in (("c", switch), ("web1", switch), ("fabric", router)):

        async def balanced(who: str = who, address: str = address) -> bool:
            return await answers(who, address) == {found["web1"], found["web2"]}

        await until(balanced, timeout=90, what=f"{who} reaches both living backends at {address}")

    # A VPC with NAT is isolated, and the other tests route without NAT.
    await outside.lab.kubectl("delete", "router-lb-rules/web", "ovn-eips/web")
