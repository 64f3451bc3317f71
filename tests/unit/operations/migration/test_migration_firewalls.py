"""`migrate` tries the ports that only ovnbridge needs, and finds the rule that only Kube-OVN renews."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest

from ovnbridge.operations.migration import firewalls
from ovnbridge.operations.migration.firewalls import Port
from tests.support.installations import pod, thing, workload

NODES = {"n1": "192.0.2.1", "n2": "192.0.2.2"}
PORTS = [Port(16642, "the nodes", for_all_nodes=True), Port(10664, "the webhook", for_all_nodes=False)]
OF_KUBE_OVN = "-A INPUT -p udp -m udp --dport 6081 -j ACCEPT"
"""As `iptables -S` lists the rule of `ovs-ctl --protocol=udp --dport=6081 enable-protocol`."""


@pytest.fixture
async def cluster(cluster):
    for name, address in NODES.items():
        status = {"addresses": [{"type": "InternalIP", "address": address}]}
        probe = pod("probe", name, metadata={"labels": {"app": "ovnbridge-migration"}})
        await cluster.store(thing("v1", "Node", name, "", status=status), probe)
    await cluster.store(pod("ovn-central", "n1"))
    return cluster


@pytest.mark.parametrize(
    ("closed", "taken", "problems"),
    [
        ((), [], []),
        ((("n2", 10664),), [], []),
        ((("n2", 16642),), [], ["TCP 16642 is closed from node n2 to n1. Open it for the nodes."]),
        ((("n1", 10664),), [], ["TCP 10664 is closed from node n1 to n1. Open it for the webhook."]),
        ((), [16642], ["Another program uses TCP 16642 on n1. Free it for the nodes."]),
    ],
)
async def test_each_port_is_tried_from_its_clients(cluster, closed, taken, problems):
    def reply(_pod, command, stdin):
        if "ovnbridge.probe.ports" in command:
            assert command[-2:] == ("16642", "10664")
            return json.dumps({"taken": taken, "pid": 77}).encode()
        if not stdin:
            return b""
        request = json.loads(stdin)
        ((address, port),) = request["targets"].values()
        assert address == NODES["n1"]
        outcome = "refused" if (request["node"], port) in closed else "open"
        return json.dumps({f"node {request['node']}": {"n1": outcome}}).encode()

    cluster.reply = reply
    assert await firewalls.closed_ports(cluster, PORTS) == problems
    assert cluster.commands[-1] == ("probe-n1", ("sh", "-c", "kill 77 || true"))


@pytest.mark.parametrize(
    ("rules", "warns"),
    [
        (f"-P INPUT DROP\n{OF_KUBE_OVN}", True),
        (f"-P INPUT ACCEPT\n{OF_KUBE_OVN}\n-A INPUT -j REJECT --reject-with icmp-host-prohibited", True),
        (f"-P INPUT ACCEPT\n{OF_KUBE_OVN}\n-A INPUT -s 192.0.2.9/32 -j DROP", False),
        ("-P INPUT DROP\n-A INPUT -s 192.0.2.0/24 -j ACCEPT", False),
    ],
)
async def test_the_rule_for_tunnels_matters_where_input_drops_the_rest(cluster, rules, warns):
    cluster.reply = lambda name, *_: rules.encode() if name == "probe-n2" else b"-P INPUT ACCEPT"
    warnings = await firewalls.rules_of_kube_ovn(cluster)
    assert [text.startswith("Warning: INPUT on n2 admits UDP 6081") for text in warnings] == [True] * warns


def test_the_ports_follow_the_objects():
    central = workload("DaemonSet", "ovn-central")
    assert firewalls.needed_ports([central]) == []
    central["spec"]["template"]["spec"]["containers"].append({"name": "relay"})
    webhook = workload("Deployment", "kube-ovn-webhook")
    webhook["spec"]["template"]["spec"]["containers"][0]["args"] = ["--port=9443", "--health-probe-port=10663"]
    found = firewalls.needed_ports([central, webhook])
    assert [(port.number, port.for_all_nodes) for port in found] == [(16642, True), (9443, False)]


@pytest.mark.root
def test_the_listener_outlives_its_command():
    script = """
ip link set lo up
"$0" -m ovnbridge.probe.ports 16642 > first
"$0" -m ovnbridge.probe.ports 16642 10664 > second
"$0" -c 'import socket; [socket.create_connection(("127.0.0.1", port), 5) for port in (16642, 10664)]'
cat first second"""
    command = [
        "unshare",
        "--net",
        "--mount",
        "--pid",
        "--fork",
        "sh",
        "-ec",
        f"mount -t tmpfs none /mnt; cd /mnt{script}",
    ]
    output = subprocess.check_output([*command, sys.executable], text=True, timeout=60)
    assert [json.loads(line)["taken"] for line in output.splitlines()] == [[], [16642]]
