"""The routes, VXLAN links and NAT rules of Submariner's generic datapath, and a probe of the source address."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterable
from pathlib import Path

import pytest
from ovnbridge_lab import Lab
from ovnbridge_lab.objects import wait_for_crds

from ovnbridge.node.linux import netns
from tests.support.manifests import apply, pod
from tests.support.waiting import until

EXAMPLES = Path(__file__).parents[2] / "examples"
PORT = 7070
FIREWALLS = ("iptables", "nftables")
CLEAN = """
ip link del vxlan-tunnel; ip link del vx-submariner; nft delete table inet submariner
iptables -t nat -F; ip6tables -t nat -F"""
"""A script that removes the datapath from a machine. Its commands fail where there is none."""


async def prepare(lab: Lab, *cluster_ips: str) -> None:
    """Create Submariner's CRD, a pod `on-NODE` on each node, and a Service of the pod on node2."""
    await lab.apply(EXAMPLES / "submariner-lab-crd.yaml")
    await wait_for_crds(lab.kubectl)
    await lab.component("controller").restart()  # a running one looks for a new CRD only every 30 s
    ports = {"ports": [{"containerPort": 80}]}
    await apply(lab, *(pod(f"on-{node}", node, labels={"on": node}, container=ports) for node in lab.node_names))
    addresses = {"clusterIP": cluster_ips[0], "clusterIPs": cluster_ips, "ipFamilyPolicy": "PreferDualStack"}
    spec = {"selector": {"on": "node2"}, "ports": [{"port": PORT}], **addresses}
    await apply(lab, {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec})
    await lab.wait_pods(timeout=120)


def tunnel(name: str, port: int, peer: str, *own: str) -> str:
    """Return a script that creates a VXLAN link to one peer. `own` has its addresses."""
    return f"""
        ip link add {name} up mtu 1450 type vxlan id {port} dstport {port} remote {peer} nolearning
        ethtool -K {name} tx off
        sysctl -qw net.ipv4.conf.{name}.rp_filter=2
    """ + "".join(f"ip address add {one}{'/64 nodad' if ':' in one else '/8'} dev {name}\n" for one in own)


def routes(cidrs: Iterable[str], hop: str, source: str = "") -> str:
    return "".join(f"ip route add {cidr} via {hop} {source and 'src'} {source}\n" for cidr in cidrs)


def exemptions(firewall: str, cidrs: Iterable[str], join: str) -> str:
    """Return a script that exempts remote CIDRs from SNAT, and gives the host's connections the address of ovn0."""
    tool, word, inner = ("ip6tables", "ip6", "fd00:240::/64") if ":" in join else ("iptables", "ip", "240.0.0.0/8")
    remote = ",".join(cidrs)
    if firewall == "iptables":
        return f"""
            {tool} -t nat -A POSTROUTING -s {inner} -d {remote} -j SNAT --to-source {join}
            {tool} -t nat -A POSTROUTING -d {remote} -j ACCEPT
        """
    return f"""
        nft add table inet submariner
        nft add chain inet submariner out '{{ type nat hook postrouting priority 100; }}'
        nft add rule inet submariner out {word} saddr {inner} {word} daddr '{{ {remote} }}' snat {word} to {join}
        nft add rule inet submariner out {word} daddr '{{ {remote} }}' snat {word} to {word} saddr
    """


async def rebuild(lab: Lab, name: str, script: str) -> None:
    await lab.node_exec(name, "sh", "-c", CLEAN, check=False, timeout=60)
    await lab.node_exec(name, "sh", "-ec", script, timeout=60)


async def addresses_of(lab: Lab, name: str) -> list[str]:
    return (await lab.kubectl("get", "ip", name, "-o", "jsonpath={.spec.ipAddress}")).split(",")


async def machine(lab: Lab, name: str) -> str:
    return f"/proc/{lab.remote.outer_pid((await lab.status())['holders'][name])}/ns/net"


async def source_seen(client: str, server: str, address: str) -> str:
    """Echo 20 kB between two network namespaces. Return the client's address at the server, or "" on a timeout."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with netns.entered(server):
        listening = socket.create_server(("", PORT), family=family)
    with netns.entered(client):
        connection = socket.socket(family)
    data, loop = bytes(20_000), asyncio.get_running_loop()
    with listening, connection:
        listening.setblocking(False)
        connection.setblocking(False)
        try:
            async with asyncio.timeout(5):
                await loop.sock_connect(connection, (address, PORT))
                accepted, (source, *_) = await loop.sock_accept(listening)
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
