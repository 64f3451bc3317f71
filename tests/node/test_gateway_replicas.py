"""The programs of gateway replicas, each in its network namespace, on two bridges without OVN."""

from __future__ import annotations

import asyncio
import subprocess
import threading
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from rig import Sandbox as Namespace
from rig import inside, run

from ovnbridge.gateway.egress import failover as egress_failover
from ovnbridge.gateway.nat import failover as nat_failover
from ovnbridge.gateway.nat import pod as nat_pod
from ovnbridge.gateway.nat import sandbox
from ovnbridge.model import egress_plan, nat_gateway
from tests.support.waiting import until

pytestmark = pytest.mark.root

LAN_IP, EIP = "10.0.1.254/32", "198.51.100.10/24"


class Pair:
    """Two pods with the links eth0 and net1. The switch has the external gateway."""

    def __init__(self, stack):
        self.switch, *self.pods = (stack.enter_context(Namespace()) for _ in range(3))
        for link, prefix in (("eth0", "10.0.1"), ("net1", "198.51.100")):
            # A bridge without an address of its own takes a port's, and loses it when that port is cut.
            self.switch.ip("link", "add", link, "address", "02:00:00:00:00:09", "up", "type", "bridge")
            self.switch.ip("address", "add", f"{prefix}.9/24", "dev", link)
            for number, pod in enumerate(self.pods, 1):
                peer = f"peer name {link} address 02:00:00:00:00:0{number} netns {pod.name}"
                self.switch.ip(*f"link add {link}-{number} up master {link} type veth {peer}".split())
                pod.ip("address", "add", f"{prefix}.{number}/24", "dev", link)
                pod.ip("link", "set", link, "up")

    @contextmanager
    def running(self, index, program):
        """Run a coroutine function in a pod, in a thread of its own."""
        loop = asyncio.new_event_loop()
        task = loop.create_task(program())

        def serve():
            with inside(self.pods[index].name), suppress(asyncio.CancelledError):
                loop.run_until_complete(task)
            loop.close()

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        try:
            yield
        finally:
            loop.call_soon_threadsafe(task.cancel)
            thread.join(20)

    @contextmanager
    def cut(self, index, *links):
        for link in links:
            self.switch.ip("link", "set", f"{link}-{index + 1}", "nomaster")
        yield
        for link in links:
            self.switch.ip("link", "set", f"{link}-{index + 1}", "master", link)

    def holders(self, prefix):
        return [index for index, pod in enumerate(self.pods) if f" {prefix} " in pod.ip("address")]

    async def held_by(self, indexes, *prefixes):
        await until(lambda: all(self.holders(prefix) == indexes for prefix in prefixes), f"{indexes} hold {prefixes}")

    def has_learned(self, prefix, index):
        """Return whether an announcement has given the switch's ARP entry the MAC address of a pod."""
        return f"02:00:00:00:00:0{index + 1}" in self.switch.ip("neighbour", "show", prefix.partition("/")[0])


@pytest.fixture
def pair(monkeypatch):
    monkeypatch.setattr("ovnbridge.gateway.common.uplink._INTERVAL_SECONDS", 0.2)
    monkeypatch.setattr(nat_failover, "_START_SECONDS", 0.5)
    monkeypatch.setattr(nat_failover, "_RECOVERY_SECONDS", 1.0)
    with ExitStack() as stack:
        pair = Pair(stack)
        for link in ("eth0", "net1"):
            run("ip", "netns", "exec", pair.switch.name, "sysctl", "-w", f"net.ipv4.conf.{link}.arp_accept=1")
        yield pair


def egress_replica(index):
    members = [egress_plan.Member(address=f"10.0.1.{n}", next_hops=(f"10.0.1.10{n}",)) for n in (1, 2)]
    own = members.pop(index)
    plan = egress_plan.Plan(
        internal=egress_plan.Side(addresses=(own.address,), cidrs=(), gateways=()),
        external=egress_plan.Side(addresses=(f"198.51.100.{index + 1}",), cidrs=(), gateways=("198.51.100.9",)),
        failover=egress_plan.Failover(own=own, peers=tuple(members), min_tx=300, min_rx=300, multiplier=3),
    )

    async def program():
        await egress_failover.EgressFailover(plan, "eth0").run()

    return program


async def test_an_egress_replica_holds_the_others_next_hop_while_that_one_cannot_forward(pair):
    first, second = "10.0.1.101/32", "10.0.1.102/32"
    with pair.running(1, egress_replica(1)):
        with pair.running(0, egress_replica(0)):
            await pair.held_by([0], first)
            with pair.cut(0, "net1"):
                await pair.held_by([1], first, second)
            await pair.held_by([0], first)
            with pair.cut(0, "eth0"):
                await until(lambda: pair.has_learned(first, 1))
            await pair.held_by([0], first)
            await until(lambda: pair.has_learned(first, 0))
            pair.pods[0].ip("address", "delete", first, "dev", "eth0")
            await pair.held_by([0], first)
        await until(lambda: 1 in pair.holders(first))


def configure(pair, index):
    """Do the agent's part for a NAT replica, and return its status, or None while it does not run."""
    replicas = tuple(nat_gateway.Replica(pod=str(n), lan=(f"10.0.1.{n}",), mac=f"02:00:00:00:00:0{n}") for n in (1, 2))
    plan = nat_gateway.Plan(
        workload="g",
        pod=str(index + 1),
        lan=("10.0.1.254",),
        routes=(nat_gateway.Route(cidr="0.0.0.0/0", via="198.51.100.9", inner=False),),
        failover=nat_gateway.Failover(key="key", interval=300, multiplier=3, replicas=replicas),
    )
    with inside(pair.pods[index].name), suppress(sandbox.NotRunning):
        return sandbox.send(nat_gateway.ReplicaConfig(plan=plan, inner="eth0", outer="net1", addresses=(EIP,)))
    return None


def external_cache(pod):
    """Return the connections that a pod's conntrackd has received, or "" while it does not answer."""
    for pid in run("ip", "netns", "pids", pod.name).split():
        with suppress(OSError):  # The process can have ended.
            command = Path("/proc", pid, "cmdline").read_text().split("\0")
            if command[0] == "conntrackd":
                return subprocess.run([*command[:3], "-e"], capture_output=True, text=True, check=False).stdout
    return ""


async def test_a_nat_replica_reports_that_it_is_active_only_when_it_has_the_addresses(pair, monkeypatch):
    async def slow_commit(_conntrackd):
        await asyncio.sleep(1)
        return True

    def is_active():
        status = configure(pair, 0)
        return status and status.active

    monkeypatch.setattr(nat_failover, "_COMMIT_SECONDS", 1.0)
    monkeypatch.setattr(nat_failover.Conntrackd, "commit", slow_commit)
    with pair.running(0, nat_pod.serve):
        await until(is_active)
        assert pair.holders(LAN_IP) == pair.holders(EIP) == [0]


async def test_one_nat_replica_holds_the_addresses_and_the_other_gets_its_connections(pair):
    def conntrack(index, *arguments):
        return run("ip", "netns", "exec", pair.pods[index].name, "conntrack", *arguments)

    async def becomes(index, *, active, warning=""):
        def reports():
            status = configure(pair, index)
            return status and status.active == active and status.warning.partition(":")[0] == warning

        await until(reports, f"replica {index} has active={active} and the warning {warning!r}")

    with pair.running(0, nat_pod.serve):
        await becomes(0, active=True, warning="it does not hear the other replica in the VPC")
        with pair.running(1, nat_pod.serve):
            await becomes(1, active=False)
            assert pair.holders(LAN_IP) == pair.holders(EIP) == [0]
            connection = "-p udp -s 10.0.1.50 -d 203.0.113.1 --sport 5 --dport 7 -t 300"
            conntrack(0, "-I", *connection.split())
            await until(lambda: "src=10.0.1.50" in external_cache(pair.pods[1]), "the standby has the connection")
            with pair.cut(0, "eth0", "net1"):
                await until(lambda: pair.has_learned(LAN_IP, 1) and pair.has_learned(EIP, 1))
                await until(lambda: "src=10.0.1.50" in conntrack(1, "-L"))
            await pair.held_by([1], LAN_IP, EIP)
            await becomes(0, active=False)
            with pair.cut(1, "net1"):
                await becomes(1, active=False, warning="the external gateway does not answer")
                await pair.held_by([0], LAN_IP, EIP)
    assert pair.holders(LAN_IP) == pair.holders(EIP) == []
