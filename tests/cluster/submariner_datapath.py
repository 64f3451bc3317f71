"""The routes, VXLAN links and NAT rules of Submariner's generic datapath, and a probe of the source address.

IPv4 with iptables follows a recording of Submariner 0.18.1. That release has neither IPv6 nor nftables.
"""

from __future__ import annotations

import asyncio
import itertools
import socket
from collections.abc import Iterable
from pathlib import Path

import pytest
from cluster_harness import discover_crds
from ovnbridge_lab import Lab
from ovnbridge_lab.objects import wait_for_crds

from ovnbridge.node.linux import netns
from tests.support.manifests import apply, pod
from tests.support.scenarios.tenant_networks import network, network_class, tenant
from tests.support.waiting import until

EXAMPLES = Path(__file__).parents[2] / "examples"
PORT = 7070
FIREWALLS = ("iptables", "nftables")
CLEAN = """
ip link del vxlan-tunnel; ip link del vx-submariner; nft delete table inet submariner
for table in nat mangle; do iptables -t $table -F; ip6tables -t $table -F; done
for table in 100 150; do
for family in -4 -6; do ip $family rule del table $table; ip $family route flush table $table; done; done"""
"""A script that removes the datapath from a machine. Its commands fail where there is none."""


async def prepare(lab: Lab, *cluster_ips: str) -> None:
    """Create Submariner's CRDs, a pod `on-NODE` on each node, a Service of that on node2, and a tenant's pod."""
    await lab.apply(EXAMPLES / "submariner-lab-crd.yaml")
    await wait_for_crds(lab.kubectl)
    await discover_crds(lab)
    ports = {"ports": [{"containerPort": 80}]}
    await apply(lab, *(pod(f"on-{node}", node, labels={"on": node}, container=ports) for node in lab.node_names))
    addresses = {"clusterIP": cluster_ips[0], "clusterIPs": cluster_ips, "ipFamilyPolicy": "PreferDualStack"}
    spec = {"selector": {"on": "node2"}, "ports": [{"port": PORT}], **addresses}
    await apply(lab, {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec})
    await apply(lab, network_class(egressModes=["Node"], externalSubnet=None), tenant("shop"))
    await apply(lab, network("shop/main", egress="Node"), pod("app", "node1", namespace="shop"))
    await lab.wait_pods(timeout=120)


def tunnel_addresses(first_byte: int, node_address: str) -> tuple[str, str]:
    rest = node_address.partition(".")[2]
    return f"{first_byte}.{rest}", f"fd00:{first_byte}::{rest.replace('.', ':')}"


def tunnel(name: str, own: str, peers: Iterable[str], *, on_gateway: bool) -> str:
    """Return a script that creates the cable between two gateways, or the link between a cluster's nodes."""
    vni, port, first_byte = {"vxlan-tunnel": (1000, 4500, 241), "vx-submariner": (100, 4800, 240)}[name]
    ipv4, ipv6 = tunnel_addresses(first_byte, own)
    return f"""
        ip link add {name} up mtu 1450 type vxlan id {vni} dstport {port} nolearning
        ethtool -K {name} tx off
        sysctl -qw net.ipv4.conf.{name}.rp_filter={2 if on_gateway else 1}
        ip address add {ipv4}/8 dev {name}
        ip address add {ipv6}/64 nodad dev {name}
    """ + "".join(f"bridge fdb append 00:00:00:00:00:00 dev {name} dst {peer}\n" for peer in peers)


def routes(cidrs: Iterable[str], hop: str) -> str:
    return "".join(f"ip route add {cidr} via {hop}\n" for cidr in cidrs)


def gateway_routes(cidrs: Iterable[str], hop: str, join: str) -> str:
    family = "-6" if ":" in join else "-4"
    script = ""
    for table in (100, 150):
        script += f"ip {family} rule add priority {table} table {table}\n" + routes(
            cidrs, f"{hop} src {join} table {table}"
        )
    return script


def exemptions(firewall: str, own_cidrs: Iterable[str], remote_cidrs: Iterable[str], join: str) -> str:
    """Return a script that exempts both directions from SNAT, and gives the host's connections the address of ovn0."""
    tool, word, inner = ("ip6tables", "ip6", "fd00:240::/64") if ":" in join else ("iptables", "ip", "240.0.0.0/8")
    directions = itertools.permutations((",".join(own_cidrs), ",".join(remote_cidrs)))
    if firewall == "iptables":
        script = f"{tool} -t nat -A POSTROUTING -s {inner} -o vx-submariner -j SNAT --to-source {join}\n"
        for source, target in directions:
            between = f"-A POSTROUTING -s {source} -d {target}"
            script += f"{tool} -t nat {between} -j ACCEPT\n"
            script += f"{tool} -t mangle {between} -p tcp --tcp-flags SYN,RST SYN -j TCPMSS --clamp-mss-to-pmtu\n"
        return script
    rule = "nft add rule inet submariner out"
    script = f"""
        nft add table inet submariner
        nft add chain inet submariner out '{{ type nat hook postrouting priority 100; }}'
        {rule} {word} saddr {inner} oifname vx-submariner snat {word} to {join}
    """
    for source, target in directions:
        script += f"{rule} {word} saddr '{{ {source} }}' {word} daddr '{{ {target} }}' snat {word} to {word} saddr\n"
    return script


def globalnet(own_cidrs: Iterable[str], own: str, remote: str, join: str) -> str:
    """Return a script with Globalnet's rules on a gateway. `own` and `remote` are the first half of a global CIDR."""
    return f"""
        iptables -t nat -I PREROUTING -d {own}.255.254 -p icmp -j DNAT --to-destination {join}
        iptables -t nat -I POSTROUTING -s {",".join(own_cidrs)} -m mark --mark 0xc0000/0xc0000 -j SNAT --to {own}.0.1
        iptables -t nat -I POSTROUTING -d {remote}.0.0/16 -j MARK --set-xmark 0xc0000/0xc0000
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
