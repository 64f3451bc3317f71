"""Source addresses between this cluster and another, over the routes, VXLAN links and NAT rules of Submariner.

Submariner does not run. The test builds its generic datapath, and the lab's outside host is the other cluster.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from ovnbridge_lab import Lab
from ovnbridge_lab.kubevirt.launcher import netns_of

from ovnbridge.node.linux import netns
from tests.support.manifests import apply, pod
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module")]
EXAMPLES = Path(__file__).parents[2] / "examples"
NODES = {"node1": "172.30.0.101", "node2": "172.30.0.102"}
OUTSIDE, REMOTE, REMOTE_POD, PORT = "203.0.113.10", "10.170.0.0/16", "10.170.0.9", 7070
OWN = ("100.64.0.0/16", "10.16.0.0/16", "10.96.0.0/12")
# Submariner exempts its traffic from SNAT, and gives the host's connections the address of ovn0.
FIREWALLS = {
    "iptables": f"""
        iptables -t nat -A POSTROUTING -s 240.0.0.0/8 -d {REMOTE} -j SNAT --to-source $1
        iptables -t nat -A POSTROUTING -d {REMOTE} -j ACCEPT""",
    "nftables": f"""
        nft add table ip submariner
        nft add chain ip submariner out '{{ type nat hook postrouting priority 100; }}'
        nft add rule ip submariner out ip saddr 240.0.0.0/8 ip daddr {REMOTE} snat to $1
        nft add rule ip submariner out ip daddr {REMOTE} snat to ip saddr""",
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with Lab(nodes=2) as lab:
        await lab.apply(EXAMPLES / "submariner-lab-crd.yaml")
        await lab.kubectl("wait", "--for=condition=Established", "crd", "endpoints.submariner.io")
        await lab.component("controller").restart()  # a running one looks for a new CRD only every 30 s
        await lab.outside_exec("ip", "address", "add", f"{REMOTE_POD}/32", "dev", "lo")
        ports = {"ports": [{"containerPort": 80}]}
        await apply(lab, *(pod(f"on-{node}", node, labels={"on": node}, container=ports) for node in NODES))
        spec = {"selector": {"on": "node2"}, "clusterIP": "10.96.0.77", "ports": [{"port": PORT}]}
        await apply(lab, {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec})
        await lab.wait_pods(timeout=120)
        yield lab


def tunnel(name: str, port: int, peer: str, own: str, hop: str, cidrs: tuple[str, ...]) -> str:
    routes = "".join(f"ip route add {cidr} via {hop}\n" for cidr in cidrs)
    return f"""
        ip link add {name} up mtu 1450 type vxlan id {port} dstport {port} remote {peer} nolearning
        ethtool -K {name} tx off
        sysctl -qw net.ipv4.conf.{name}.rp_filter=2
        ip address add {own}/8 dev {name}
        {routes}"""


async def connect(lab: Lab, gateway: str, firewall: str) -> None:
    (other,) = NODES.keys() - {gateway}
    scripts = {
        "outside": tunnel("vxlan-tunnel", 4500, NODES[gateway], "241.0.0.2", "241.0.0.1", OWN),
        gateway: tunnel("vxlan-tunnel", 4500, OUTSIDE, "241.0.0.1", "241.0.0.2", ())
        + tunnel("vx-submariner", 4800, NODES[other], "240.0.0.1", "", ())
        + f"ip route add {REMOTE} via 241.0.0.2 src $1",
        other: tunnel("vx-submariner", 4800, NODES[gateway], "240.0.0.2", "240.0.0.1", (REMOTE,)),
    }
    clean = "ip link del vxlan-tunnel; ip link del vx-submariner; nft delete table ip submariner; iptables -t nat -F"
    for machine, script in scripts.items():
        await lab.node_exec(machine, "sh", "-c", clean, check=False, timeout=60)
        more = (FIREWALLS[firewall], await address_of(lab, f"node-{machine}")) if machine in NODES else ("", "")
        await lab.node_exec(machine, "sh", "-ec", f"{script}\n{more[0]}", "sh", more[1], timeout=60)


async def address_of(lab: Lab, name: str) -> str:
    return await lab.kubectl("get", "ip", name, "-o", "jsonpath={.spec.ipAddress}")


async def machine(lab: Lab, name: str) -> str:
    return f"/proc/{lab.remote.outer_pid((await lab.status())['holders'][name])}/ns/net"


async def source_seen(client: str, server: str, address: str) -> str:
    """Echo 20 kB between two network namespaces. Return the client's address at the server, or "" on a timeout."""
    with netns.entered(server):
        listening = socket.create_server(("", PORT))
    with netns.entered(client):
        connection = socket.socket()
    data, loop = bytes(20_000), asyncio.get_running_loop()
    with listening, connection:
        listening.setblocking(False)
        connection.setblocking(False)
        try:
            async with asyncio.timeout(5):
                await loop.sock_connect(connection, (address, PORT))
                accepted, (source, _) = await loop.sock_accept(listening)
                with accepted:
                    for sender, receiver in ((connection, accepted), (accepted, connection)):
                        await loop.sock_sendall(sender, data)
                        left = len(data)
                        while left:
                            left -= len(await loop.sock_recv(receiver, left))
        except (TimeoutError, OSError):
            return ""
    return str(source)


async def expect(client: str, server: str, address: str, source: str) -> None:
    async def seen() -> bool:
        answers.append(await source_seen(client, server, address))
        return answers[-1] == source

    answers: list[str] = []
    try:
        await until(seen, timeout=40)
    except TimeoutError:
        pytest.fail(f"{address} saw {answers[-1]!r}, not {source}")


async def test_without_endpoints_the_node_translates_despite_submariners_rules(lab: Lab) -> None:
    await connect(lab, "node1", "iptables")
    await expect(await netns_of(lab, "default", "on-node1"), await machine(lab, "outside"), REMOTE_POD, "241.0.0.1")


@pytest.mark.parametrize("firewall", FIREWALLS)
async def test_source_addresses_are_preserved_before_and_after_a_failover(lab: Lab, firewall: str) -> None:
    await lab.apply(EXAMPLES / "submariner-lab-endpoints.yaml")
    outside = await machine(lab, "outside")
    await lab.outside_exec(
        "nft", "add table ip remote; add chain ip remote out { type nat hook postrouting priority 0; }"
    )
    await lab.outside_exec("nft", f"add rule ip remote out oifname vxlan-tunnel snat to {REMOTE_POD}")
    for gateway in NODES:
        await connect(lab, gateway, firewall)
        patch = f'{{"spec": {{"hostname": "{gateway}"}}}}'
        await lab.kubectl(
            "-n", "submariner-operator", "patch", "endpoints.submariner.io", "west-node1", "--type=merge", "-p", patch
        )
        for node in NODES:
            inside, own = await netns_of(lab, "default", f"on-{node}"), await address_of(lab, f"on-{node}.default")
            await expect(inside, outside, REMOTE_POD, own)
            await expect(outside, inside, own, REMOTE_POD)
            await expect(await machine(lab, node), outside, REMOTE_POD, await address_of(lab, f"node-{node}"))
        await expect(outside, await netns_of(lab, "default", "on-node2"), "10.96.0.77", REMOTE_POD)
    await expect(await netns_of(lab, "default", "on-node1"), outside, OUTSIDE, NODES["node1"])
