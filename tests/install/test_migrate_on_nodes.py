"""The migration as the guide gives it, and the way back, on real nodes that begin with Kube-OVN's recorded state.

Pods hold TCP connections to a pod, a Service and a host outside all the while. `pytest -s` prints the command's output.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import json
import re
import sys

import pytest
import recorded_cluster
from flaky_proxy import flaky_proxy
from install_harness import IMAGE, NODES, bare_nodes, get, pods_reach_each_other

from ovnbridge.model.resource import POD
from ovnbridge.operations.installation import databases, parts
from tests.support.chart import CHART, HELM
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(2400),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]
OUTSIDE = "203.0.113.10"
SERVICE = "10.96.1.1"
HELD = {
    ("app", "a1"): ("10.16.0.9", SERVICE, "10.16.0.5", OUTSIDE),
    ("app", "a2"): ("10.32.0.50", OUTSIDE),
    ("blue", "web"): ("10.41.0.11", "10.42.0.10"),
    ("plant", "sensor"): ("172.29.0.221",),
}
"""By client: pods of other nodes, subnets and peered VPCs, a Service, a pod behind a policy, NAT, and a floating IP."""
HOLD = """
import http.client, sys, time
connection = http.client.HTTPConnection(sys.argv[1], timeout=300)
connection.connect()
connection.auto_open = 0
while True:
    connection.request("GET", "/")
    connection.getresponse().read()
    print(time.time(), flush=True)
    time.sleep(0.5)
"""
HOLD_BY_SENDING = """
import fcntl, socket, sys, termios, time
connection = socket.create_connection((sys.argv[1], 80))
while True:
    connection.sendall(b"x")
    while any(fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4))):
        time.sleep(0.01)
    print(time.time(), flush=True)
    time.sleep(0.5)
"""
"""Sends a request without an end, and waits for the acknowledgement of each byte.

These nodes have the userspace datapath, whose conntrack table ends with ovs-vswitchd. Only a client's packet creates a
Service's entry again. `HOLD` would hang if the restart came between a request and its response.
"""
CONNECT = "import socket, sys; s = socket.socket(); s.settimeout(4); print(s.connect_ex((sys.argv[1], 80)) == 0)"
KEEP_TRYING = """
import socket, sys, time
while True:
    with socket.socket() as client:
        client.settimeout(0.05)
        started = time.monotonic()
        print("connected" if client.connect_ex((sys.argv[1], 80)) == 0 else "denied", flush=True)
    time.sleep(max(0, started + 0.05 - time.monotonic()))
"""
ANNOUNCED = {
    "Service app/local: other nodes": r".* to node port 30081 of Service app/local .*: no answer before, open now",
    "Service blue/admin: nodes reject": r".* to Service blue/admin .*: no answer before, refused now",
}
"""Lines of the check's verdict, and the connections that change with each."""
START = (f"--helm={HELM}", f"--values={CHART / 'examples' / 'no-kernel-module.yaml'}", f"--outside={OUTSIDE}:80")
NO_NEW_PODS = "--no-verify"
"""The stand-in for Kube-OVN starts only the recorded pods."""
UNDERLAY_POD = "172.29.0.200"
GATEWAY_PORTS = ("172.29.0.20", "172.29.0.21")
COUNT_GATEWAYS = """
import select, socket, sys, time
def bound(name, protocol):
    link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(protocol))
    link.bind((name, protocol))
    return link
bridge, nodes = bound("uplink", 0x806), [bound("up-node1", 3), bound("up-node2", 3)]
mac, hosts = bridge.getsockname()[4], list(map(socket.inet_aton, sys.argv[1:]))
for number in range(100_000):
    own = socket.inet_aton(f"172.29.0.{2 + number % 16}")
    for host in hosts:
        bridge.send(b"\\xff" * 6 + mac + bytes.fromhex("08060001080006040001") + mac + own + bytes(6) + host)
    answering, end = {host: set() for host in hosts}, time.time() + 0.5
    while time.time() < end:
        for node in select.select(nodes, [], [], 0.01)[0]:
            frame, (_, _, kind, *_) = node.recvfrom(100)
            is_reply = (frame[12:14], frame[21], frame[38:42]) == (b"\\x08\\x06", 2, own)
            if is_reply and kind != socket.PACKET_OUTGOING and frame[28:32] in answering:
                answering[frame[28:32]].add(node)
    print(time.time(), *map(len, answering.values()), flush=True)
"""
"""Prints twice a second how many nodes answer ARP for each gateway port.

It counts the bridge's ports, not the replies: on a busy host, a node's late reply arrives in a later round.
"""


async def inside(lab, client, *command):
    return await lab.kubectl("-n", client[0], "exec", client[1], "--", *command, timeout=120)


async def connects(lab, client, address):
    return await inside(lab, client, "python3", "-c", CONNECT, address) == "True\n"


async def hold_connections(lab):
    for client, addresses in HELD.items():
        for address in addresses:
            await until(lambda: connects(lab, client, address), f"{client} reaches {address}", 90)  # noqa: B023
            script = HOLD_BY_SENDING if address == SERVICE else HOLD
            await inside(lab, client, "sh", "-c", f'python3 -c "$0" {address} > /tmp/{address} 2>&1 &', script)


async def assert_connections_live(lab, phase):
    """Each connection gets another reply. Prints its longest silence."""
    for client, addresses in HELD.items():
        for address in addresses:
            log = await inside(lab, client, "cat", f"/tmp/{address}")
            assert "Traceback" not in log, f"{client} to {address}: {log[-300:]}"
            await inside(
                lab,
                client,
                "timeout",
                "110",
                "sh",
                "-c",
                f"until [ $(wc -l < /tmp/{address}) -gt {log.count(chr(10))} ]; do sleep 1; done",
            )
            silence = max(later - earlier for earlier, later in itertools.pairwise(map(float, log.split())))
            print(f"{phase}: {client[1]} to {address} was silent for at most {silence:.0f} s")


async def addresses(cluster):
    """The address and the restarts of each recorded pod."""
    pods = [
        pod for pod in await cluster.items(POD, "") if pod["metadata"]["namespace"] not in ("kube-system", "default")
    ]
    return {
        pod["metadata"]["name"]: (
            pod["status"]["podIP"],
            pod["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"],
            pod["status"]["containerStatuses"][0]["restartCount"],
        )
        for pod in pods
    }


async def migrate(lab, *words, kill=False):
    """Run the command, and return its status and output. With `kill`, each step is killed once, and run again."""
    options = (f"--kubeconfig={lab.kubeconfig}", f"--directory={lab.directory / 'migration'}")
    killed = set()
    while True:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-m",
            "ovnbridge",
            "migrate",
            words[0],
            *options,
            *words[1:],
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output = ""
        async for line in process.stdout:
            output += line.decode()
            print(line.decode(), end="", flush=True)
            step = re.match(rb"\[\d+/\d+\] (.*)", line)
            if kill and step and step[1] not in killed:
                killed.add(step[1])
                await asyncio.sleep(1)
                process.kill()
                break
        if await process.wait() >= 0:
            return process.returncode, output


def assert_only_announced_changes(lab, status, output):
    """The traffic test finds some of the differences that the check names, and no other."""
    assert status == 0, output
    changes = (lab.directory / "migration" / "connections.txt").read_text().splitlines()
    assert changes
    assert [change for change in changes if not any(re.fullmatch(one, change) for one in ANNOUNCED.values())] == []


async def node_rules(lab, node):
    tables = json.loads((await lab.node_exec(node, "nft", "-j", "list", "tables")).stdout)["nftables"]
    has_ours = any(entry.get("table", {}).get("name") == "ovnbridge" for entry in tables)
    has_theirs = "OVN-POSTROUTING" in (await lab.node_exec(node, "iptables-save", "-t", "nat")).stdout
    return {name for name, present in (("ovnbridge", has_ours), ("Kube-OVN", has_theirs)) if present}


@pytest.mark.parametrize(
    ("chart", "kill"), [("1.17-kube-ovn", False), ("1.17-kube-ovn-v2", True), ("1.14-kube-ovn", False)]
)
async def test_migration_and_rollback_under_traffic(chart, kill):
    async with bare_nodes("migrate") as lab, contextlib.AsyncExitStack() as stack:
        cluster = await recorded_cluster.start(lab, chart)
        stack.push_async_callback(cluster.connection.close)
        before = await addresses(cluster)
        await hold_connections(lab)
        assert not await connects(lab, ("db", "sts-0"), "10.32.0.50"), "the policy db/sts"

        status, output = await migrate(lab, "check")
        assert status == 0, output
        assert [line for line in ANNOUNCED if line not in output] == []
        if chart.startswith("1.14"):
            status, output = await migrate(lab, "start", *START, NO_NEW_PODS, "--stop-after=node2")
            assert_only_announced_changes(lab, status, output)
            await assert_connections_live(lab, "first node")
        status, output = await migrate(lab, "start", *START, NO_NEW_PODS, kill=kill)
        assert_only_announced_changes(lab, status, output)
        await assert_connections_live(lab, "start")
        assert await addresses(cluster) == before
        await pods_reach_each_other(lab, "new", "10.16.")
        assert [await node_rules(lab, node) for node in NODES] == [{"ovnbridge"}] * 2

        assert not await connects(lab, ("db", "sts-0"), "10.32.0.50")
        await lab.kubectl("-n", "db", "delete", "networkpolicy", "sts")
        await until(lambda: connects(lab, ("db", "sts-0"), "10.32.0.50"), "the deleted policy stops acting", 60)
        assert not await connects(lab, ("app", "a2"), "10.16.0.5"), "the policy app/locked"

        status, output = await migrate(lab, "rollback", NO_NEW_PODS, kill=kill)
        await assert_connections_live(lab, "rollback")
        assert await addresses(cluster) == before
        assert not (await parts.find(cluster)).is_ovnbridge
        assert [await node_rules(lab, node) for node in NODES] == [{"Kube-OVN"}] * 2
        assert await connects(lab, ("app", "a1"), OUTSIDE)
        assert await connects(lab, ("sg", "guarded"), OUTSIDE), "the SecurityGroup web allows all egress"
        assert not await connects(lab, ("app", "a2"), "10.16.0.5"), "the policy app/locked"
        # The stand-in for Kube-OVN's controller also writes the deleted policy again.
        assert (status, "Lost (" in output, "Opened (" in output) == (2, True, False)
        address = (await get(lab, "pod", "new-node2"))["status"]["podIP"]
        await inside(lab, ("app", "a1"), "ping", "-c1", "-w20", address)


async def test_a_denied_client_never_connects_and_each_command_finishes_behind_a_flaky_proxy(tmp_path):
    async with bare_nodes("denied") as lab, contextlib.AsyncExitStack() as stack:
        cluster = await recorded_cluster.start(lab, "1.14-kube-ovn")
        stack.push_async_callback(cluster.connection.close)
        kubeconfig = await stack.enter_async_context(flaky_proxy(lab.kubeconfig, tmp_path))
        stranger, friend, locked = ("app", "a2"), ("app", "a1"), "10.16.0.5"
        await until(lambda: connects(lab, friend, locked), "the allowed client", 90)
        await inside(lab, stranger, "sh", "-c", f'python3 -c "$0" {locked} > /tmp/tries 2>&1 &', KEEP_TRYING)
        (first,) = set(NODES) - {(await get(lab, "pod", "-n", "app", "locked"))["spec"]["nodeName"]}
        counted = 0
        for words in (("start", *START, f"--stop-after={first}"), ("rollback",), ("start", *START)):
            status, output = await migrate(lab, *words, NO_NEW_PODS, f"--kubeconfig={kubeconfig}")
            tries = (await inside(lab, stranger, "cat", "/tmp/tries")).split()[counted:]
            counted += len(tries)
            print(f"{words[0]}: {len(tries)} tries")
            assert (status, set(tries)) == (0, {"denied"}), output
            assert await connects(lab, friend, locked)
            if words == ("rollback",):
                for node in NODES:
                    await recorded_cluster.install_plug_in(lab, node)


async def reverse_gateways(cluster):
    """Give blue's port the order that ovnbridge would not choose. The default VPC's has that already.

    Kube-OVN sets `ovn-chassis-mac-mappings`. After some moves, the ovn-controller of OVN 25.03 on the new gateway node
    then goes on replacing the router's MAC address, so the bridges send replies to the old node. A recompute ends that.
    """
    nbctl = functools.partial(cluster.run, (await databases.members(cluster))[0], "ovn-nbctl", "--no-leader-only")
    last = (await nbctl("lrp-get-gateway-chassis", "blue-external")).decode().split()[2].removeprefix("blue-external-")
    await nbctl("--wait=hv", "lrp-set-gateway-chassis", "blue-external", last, "101")
    await nbctl("--wait=hv", "sync")  # The nodes claim and release the port only after they have seen the change.
    switches = await parts.pods_of(cluster, parts.SWITCH)
    assert len(switches) == len(NODES)
    for pod in switches:
        await cluster.run(pod, "ovn-appctl", "-t", "ovn-controller", "inc-engine/recompute")


async def test_each_gateway_port_has_one_node_at_each_stop_and_new_pods_prove_the_result():
    async def assert_gateways_work(phase):
        await until(lambda: connects(lab, ("blue", "admin"), UNDERLAY_POD), f"SNAT after {phase}", 20)
        await lab.node_exec("fabric", "curl", "-sfm10", "--noproxy", "*", "172.29.0.222:8080")
        await asyncio.sleep(2)
        rounds = [list(map(float, line.split())) for line in log.read_text().splitlines()]
        assert rounds[-1][1:] == [1, 1], phase
        assert max(count for _, *counts in rounds for count in counts) == 1, phase
        answered = [when for when, *counts in rounds if all(counts)]
        print(f"{phase}: a port was silent for at most {max(b - a for a, b in itertools.pairwise(answered)):.1f} s")

    async with bare_nodes("gateways") as lab, contextlib.AsyncExitStack() as stack:
        cluster = await recorded_cluster.start(lab, "1.14-kube-ovn")
        stack.push_async_callback(cluster.connection.close)
        await until(lambda: connects(lab, ("blue", "admin"), UNDERLAY_POD), "SNAT under Kube-OVN", 90)
        await reverse_gateways(cluster)
        log = lab.directory / "gateways"
        counting = await asyncio.create_subprocess_exec(
            *await lab.remote.in_machine("fabric"),
            *(sys.executable, "-c", COUNT_GATEWAYS, *GATEWAY_PORTS),
            stdout=stack.enter_context(log.open("w")),
        )
        stack.push_async_callback(counting.wait)
        stack.callback(counting.kill)
        await assert_gateways_work("Kube-OVN")
        for node in NODES:
            for words in (("start", *START, f"--stop-after={node}"), ("rollback",)):
                status, output = await migrate(lab, *words, NO_NEW_PODS)
                assert status == 0, output
                await assert_gateways_work(f"{words[0]} with {node}")
            for name in NODES:
                await recorded_cluster.install_plug_in(lab, name)

        await migrate(lab, "start", *START, NO_NEW_PODS, "--stop-after=node1")
        status, output = await migrate(lab, "start", *START)
        failures = [line for line in output.splitlines() if line.startswith("FAILED")]
        assert (status, {"resolves" in line for line in failures}) == (2, {True}), "this cluster has no DNS"
        assert "testing new pods in the users' namespaces" in output
        await assert_gateways_work("start")
        status, output = await migrate(lab, "rollback")
        assert (status, "runs on all nodes" in output) == (2, False), "the stand-in gives no new pod an address"
        assert re.search(r"FAILED: a new pod of namespace app on node\d starts in Subnet ovn-default", output)
        assert not await cluster.items(POD, "", labelSelector="ovnbridge.io/verify")
