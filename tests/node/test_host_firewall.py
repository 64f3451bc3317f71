"""The agent's accept rules beside a host's own, with the real iptables and nft."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket

import pytest
from rig import inside, run

from ovnbridge.engine.desired import DesiredStore, UnitKey
from ovnbridge.node.compile.rows import host_chain
from ovnbridge.node.dataplane.host_firewall import HostFirewall
from ovnbridge.node.dataplane.reconciler import Reconciler
from ovnbridge.node.uninstall import clean_rules

pytestmark = pytest.mark.root

CLOSED, OPEN = "203.0.113.9", "203.0.113.10"
ACCEPTED = ('iifname "ovn0"', 'oifname "ovn0"', 'iifname "ovnvpc*"', 'oifname "ovnvpc*"')
PROGRAMS = ("iptables-nft", "iptables-legacy")
ROWS = (
    host_chain("ip", "filter", "FORWARD", ACCEPTED),
    host_chain("legacy ip", "filter", "FORWARD", ACCEPTED),
    host_chain("ip", "filter", "INPUT", ACCEPTED[::2]),
    host_chain("legacy ip", "filter", "INPUT", ACCEPTED[::2]),
    host_chain("ip6", "filter", "FORWARD", ACCEPTED),
    host_chain("legacy ip6", "filter", "FORWARD", ACCEPTED),
    host_chain("inet", "firewalld", "filter_FORWARD", ACCEPTED),
    host_chain("inet", "firewalld", "filter_PREROUTING", ["meta mark & 0x7e == 0x4e"]),
)


@pytest.fixture
def reaches():
    """Enter a node's namespace, and return a function that sends a tenant's datagram through it."""
    node, tenant, outside = (f"obn-fw-{role}-{os.getpid()}" for role in ("node", "tenant", "outside"))
    with contextlib.ExitStack() as stack:
        for name in (node, tenant, outside):
            run("ip", "netns", "add", name)
            stack.callback(run, "ip", "netns", "del", name)
        stack.enter_context(inside(node))
        run("sysctl", "-qw", "net.ipv4.ip_forward=1")
        for link, name, prefix in (("ovnvpc1", tenant, "198.51.100"), ("eth0", outside, "203.0.113")):
            run("ip", "link", "add", link, "up", "type", "veth", "peer", "name", "eth0", "netns", name)
            run("ip", "address", "add", f"{prefix}.1/24", "dev", link)
            run("ip", "-n", name, "link", "set", "eth0", "up")
            for last in (9, 10):
                run("ip", "-n", name, "address", "add", f"{prefix}.{last}/24", "dev", "eth0")
            run("ip", "-n", name, "route", "add", "default", "via", f"{prefix}.1")

        def send(address, port):
            with inside(outside), socket.socket(type=socket.SOCK_DGRAM) as server:
                server.bind((address, port))
                server.settimeout(0.1)
                with inside(tenant), socket.socket(type=socket.SOCK_DGRAM) as client:
                    client.sendto(b"x", (address, port))
                with contextlib.suppress(TimeoutError):
                    return server.recv(1) == b"x"
            return False

        yield send


def reconcile():
    """Write the rules, and require that a second round has nothing to do."""

    async def write():
        desired = DesiredStore()
        desired.set(UnitKey("unit", ""), ROWS)
        reconciler = Reconciler(HostFirewall(), desired, lambda table, row: True, always_read=True)
        task = asyncio.create_task(reconciler.run())
        await asyncio.wait_for(reconciler.settled.wait(), 30)
        task.cancel()
        assert reconciler.problems == {}
        assert await reconciler.compare() == []

    asyncio.run(write())


def iptables(program, *lines):
    for line in lines:
        run(program, *line.split())


@pytest.mark.parametrize("program", PROGRAMS)
@pytest.mark.parametrize(
    "rules",
    [
        [f"-I FORWARD -d {CLOSED} -p udp --dport 80 -j DROP"],
        [f"-A FORWARD -d {CLOSED} -p udp --dport 80 -j REJECT"],
        ["-N USER", "-A FORWARD -j USER", "-A USER -d 203.0.113.8/31 -p udp --dport 80 -j DROP"],
    ],
    ids=["as Azure's images", "appended", "in a chain of its own"],
)
def test_a_host_keeps_a_destination_closed(reaches, program, rules):
    iptables(program, "-P FORWARD DROP", "-A FORWARD -d 192.0.2.1 -j DROP")
    reconcile()
    assert reaches(CLOSED, 80)
    iptables(program, *rules)
    reconcile()
    assert [reaches(CLOSED, 80), reaches(CLOSED, 53), reaches(OPEN, 80)] == [False, True, True]


@pytest.mark.parametrize("program", PROGRAMS)
def test_other_drops_are_overridden_and_uninstall_leaves_only_the_hosts_rules(reaches, program):
    iptables(program, f"-A FORWARD -i eth9 -d {OPEN} -j DROP", "-A FORWARD ! -d 192.0.2.0/24 -j DROP")
    iptables(program, "-N KUBE-SERVICES", "-A FORWARD -j KUBE-SERVICES", f"-A KUBE-SERVICES -d {OPEN} -j REJECT")
    iptables(program, "-A FORWARD -j REJECT", "-P INPUT DROP")
    before = run(program, "-S")
    assert not reaches(OPEN, 80)
    reconcile()
    assert reaches(OPEN, 80)
    assert "RETURN" not in run(program, "-S")
    assert "-A INPUT -i ovn0" in run(program, "-S")
    clean_rules()
    assert run(program, "-S") == before


@pytest.mark.usefixtures("reaches")
@pytest.mark.parametrize("program", ["ip6tables-nft", "ip6tables-legacy"])
def test_only_packets_from_pods_are_left_to_the_host_also_over_ipv6(program):
    iptables(program, "-A FORWARD -d 2001:db8::/32 -j DROP", "-A FORWARD ! -i eth0 -d 2001:db9::1 -j DROP")
    reconcile()
    rules = [rule.split() for rule in run(program, "-S", "OVNBRIDGE-FORWARD").splitlines()[1:]]
    assert [(*words[2:4], words[-1]) for words in rules] == [
        *(("-o", link, "ACCEPT") for link in ("ovn0", "ovnvpc+")),
        *(("-d", cidr, "RETURN") for cidr in ("2001:db8::/32", "2001:db9::1/128")),
        *(("-i", link, "ACCEPT") for link in ("ovn0", "ovnvpc+")),
    ]
    clean_rules()
    assert "OVNBRIDGE" not in run(program, "-S")


def test_the_accept_of_an_earlier_release_is_replaced(reaches):
    iptables("iptables-nft", f"-A FORWARD -d {CLOSED} -j DROP")
    run("nft", 'insert rule ip filter FORWARD iifname "ovnvpc*" counter accept comment "ovnbridge"')
    assert reaches(CLOSED, 80)
    reconcile()
    assert not reaches(CLOSED, 80)


def test_a_policy_of_firewalld_keeps_a_destination_closed(reaches):
    run(
        "nft",
        f"""table inet firewalld {{
            chain filter_FWD_public {{ ip daddr {{ {CLOSED}, 192.0.2.0/24 }} reject; reject; }}
            chain filter_FORWARD {{ type filter hook forward priority 10; jump filter_FWD_public; reject; }}
            chain filter_PREROUTING {{ type filter hook prerouting priority 10; }}
        }}""",
    )
    before = run("nft", "list", "ruleset")
    reconcile()
    assert [reaches(CLOSED, 80), reaches(OPEN, 80)] == [False, True]
    clean_rules()
    assert run("nft", "list", "ruleset") == before


@pytest.mark.usefixtures("reaches")
async def test_a_row_may_appear_while_the_chains_are_read():
    desired = DesiredStore()
    desired.set(UnitKey("unit", ""), ROWS[:2])
    iptables("iptables-nft", "-P FORWARD DROP")
    reading = asyncio.create_task(HostFirewall().read(desired))
    await asyncio.sleep(0)
    desired.set(UnitKey("other", ""), ROWS[2:])
    assert list(await reading) == [("HostChain", ("ip", "filter", "FORWARD"))]
