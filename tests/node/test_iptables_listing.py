"""`iptables-save` in a NAT gateway's pod. The real iptables must load its output, and print the same rules."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import gateway_net
import pytest
from gateway_net import PORT, V4, V6

from ovnbridge.gateway.nat import iptables_listing
from ovnbridge.gateway.nat.sandbox import Sandbox
from ovnbridge.gateway.nat.wanted import Interfaces, Wanted
from ovnbridge.model.nat_gateway import DNAT, FIP, SNAT, Binding, Plan, Translation

pytestmark = pytest.mark.root

CLIENT = Path(__file__).parents[2] / "image/files/usr/local/libexec/nat-gateway-rules"
INTERFACES = Interfaces("eth0", "net1")
RULES = (
    Translation(SNAT, V4.eip, "0.0.0.0/0"),
    Translation(SNAT, V4.eip, V4.cidr),
    Translation(SNAT, V6.eip, V6.cidr),
    Translation(FIP, V4.eip2, V4.b),
    Translation(DNAT, V4.eip, V4.a, "udp", 53, PORT),
)


@pytest.fixture
def net():
    with ExitStack() as stack:
        yield gateway_net.Net(stack)


def wanted(*rules):
    binding = Binding(subnet="e", addresses=(f"{V4.eip}/24", f"{V6.eip}/64"))
    return Wanted(Plan(workload="kube-system/vpc-nat-gw-g"), (binding,), rules)


async def in_pod(net, *command, text=""):
    command = ("nsenter", f"--net={net.pod.path}", *command)
    return await asyncio.to_thread(subprocess.run, command, input=text, capture_output=True, text=True, check=False)


async def iptables_save(net):
    return await in_pod(net, sys.executable, CLIENT, "-t", "nat")


def rules_of(output):
    return [line for line in output.splitlines() if line.startswith("-A")]


async def test_the_real_iptables_prints_the_same_rules(net):
    listing = iptables_listing.text(wanted(*RULES), INTERFACES)
    loaded = await in_pod(net, "iptables-restore", text=listing)
    assert loaded.returncode == 0, loaded.stderr
    printed = rules_of((await in_pod(net, "iptables-save", "-t", "nat")).stdout)
    assert sorted(printed) == sorted(rules_of(listing))
    assert [rule.split()[2] for rule in printed if rule.startswith("-A SHARED_SNAT")] == ["-s", "-o"]
    assert f"-A EXCLUSIVE_DNAT -d {V4.eip2}/32 -j DNAT --to-destination {V4.b}" in printed


async def test_the_command_prints_the_present_rules_and_fails_without_the_agent(net):
    server = iptables_listing.Server(Sandbox(net.pod.path).listen(), (wanted(*RULES), INTERFACES))
    try:
        assert V4.eip2 in (await iptables_save(net)).stdout
        server.rules = wanted(RULES[0]), INTERFACES
        listed = await iptables_save(net)
        assert (listed.returncode, V4.eip2 in listed.stdout) == (0, False)
    finally:
        server.stop()
    failed = await iptables_save(net)
    assert (failed.returncode, failed.stdout) == (1, "")
    assert "the node agent does not answer" in failed.stderr
