"""The external host replies only to clients that have a node's address."""

from __future__ import annotations

import uuid

from ovnbridge_lab import Network

from tests.support.labs import chart_lab

from .support import command

CASES = [
    ("203.0.113.10", "172.30.0.101", "10.16.0.9", "ip"),
    ("[2001:db8:113::10]", "fd00:172:30::101", "fd00:10:16::9", "ip6"),
]
RESOLVE = """
echo "nameserver $1" > /run/openvswitch/resolv.conf
mount --bind /run/openvswitch/resolv.conf /etc/resolv.conf
getent ahosts www.example.org
"""


async def test_only_addresses_of_nodes_are_answered() -> None:
    network = Network(pods="10.16.0.0/16,fd00:10:16::/112", services="10.96.0.0/12,fd00:10:96::/112")
    async with chart_lab(f"t{uuid.uuid4().hex[:8]}", nodes=1, controller=False, cni=False, network=network) as lab:
        for server, node, pod, family in CASES:
            assert (await lab.node_exec("node1", "curl", "-sSgm5", f"http://{server}/any")).stdout == f"{node}\n"
            # An address that the outside knows no way to, first as it is, then translated.
            await lab.node_exec("node1", "ip", "address", "add", pod, "dev", "lo")
            ask = ("curl", "-sSgm1", "--interface", pod, f"http://{server}/")
            assert (await lab.node_exec("node1", *ask, check=False)).returncode == 28
            rules = f"table {family} t {{ chain c {{ type nat hook postrouting priority 100; masquerade; }}; }}"
            await lab.node_exec("node1", "nft", rules)
            assert (await lab.node_exec("node1", *ask)).stdout == f"{node}\n"
            # The C library's resolver checks the replies.
            resolved = await lab.node_exec("node1", "unshare", "-m", "sh", "-c", RESOLVE, "sh", server.strip("[]"))
            assert {line.split()[0] for line in resolved.stdout.splitlines()} == set(lab.options.outside_addresses)
        ping = command("outside", "--name", lab.name, "--", "ping", "-c1", "-W2", "172.30.0.101")
        assert "1 received" in ping.stdout
