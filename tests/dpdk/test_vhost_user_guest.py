"""A qemu guest on a vhost-user port of a node with real DPDK, and a pod on an ordinary node."""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import json
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import pytest
import pytest_asyncio
from ovnbridge_lab import Lab, dpdk
from ovnbridge_lab.kubevirt.guest import ECHO_PORT
from ovnbridge_lab.kubevirt.image import BOOTED, guest_image

from ovnbridge.ovn.dpdk.switch import PROGRAM
from tests.support import commands
from tests.support.labs import chart_lab
from tests.support.manifests import apply
from tests.support.manifests import pod as ordinary_pod
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.timeout(600),
    pytest.mark.skipif(not PROGRAM.exists(), reason="no DPDK: use VARIANT=dpdk tools/with-image-programs"),
]
ROOT = Path(__file__).parents[2]
LAB = "dpdk-guest"
NAMESPACE = "machines"
PROVIDER = dpdk.provider(NAMESPACE)
OVN = f"{PROVIDER}.kubernetes.io"
"""The prefix of the annotations of a vhost-user interface."""
SHARED_CPU = {"pmd-sleep-max": "2000"}
ECHO_CLIENT = """
import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2])), 5) as peer:
    peer.settimeout(90)
    replies = peer.makefile()
    for line in sys.stdin:
        peer.sendall(line.encode())
        print(replies.readline(), end="", flush=True)
"""


@dataclass
class Scene:
    lab: Lab
    node: dpdk.DpdkNode
    address: str
    """The guest's."""


async def pod_of(lab, name):
    return json.loads(await lab.kubectl("-n", NAMESPACE, "get", "pod", name, "-o", "json"))


@contextlib.asynccontextmanager
async def guest(socket, annotations, *, address=""):
    """Boot a guest whose NIC listens on a socket, with the addresses of a pod's annotations."""
    prefix = ipaddress.ip_network(annotations[f"{OVN}/cidr"]).prefixlen
    settings = f"address={address or annotations[f'{OVN}/ip_address']}/{prefix} router={annotations[f'{OVN}/gateway']}"
    image = await guest_image()
    process = await asyncio.create_subprocess_exec(
        *("setpriv", "--pdeathsig=KILL", "qemu-system-x86_64", "-accel", "tcg", "-m", "128M", "-nodefaults"),
        *("-object", "memory-backend-memfd,id=ram,size=128M,share=on", "-machine", "memory-backend=ram"),
        *("-kernel", image / "kernel", "-initrd", image / "initramfs", "-no-reboot", "-display", "none"),
        *("-append", f"console=ttyS0 quiet panic=-1 mtu=1400 {settings}", "-serial", "stdio"),
        *("-chardev", f"socket,id=vhost,path={socket},server=on", "-netdev", "vhost-user,id=net,chardev=vhost"),
        # Without KVM, qemu 7.2 crashes when it gives MSI-X vectors to a vhost device.
        *("-device", f"virtio-net-pci,netdev=net,mac={annotations[f'{OVN}/mac_address']},romfile=,vectors=0"),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
    )
    try:
        await asyncio.wait_for(process.stdout.readuntil(BOOTED.encode()), 300)
        yield
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()


async def add_machine(lab, name):
    """Create a pod with a vhost-user interface, and return its socket and its annotations."""
    directory = await dpdk.add_pod(lab, dpdk.pod(name, NAMESPACE, "node1"))
    await lab.kubectl("-n", NAMESPACE, "wait", "--for=condition=Ready", f"pod/{name}", "--timeout=90s", timeout=100)
    return directory / dpdk.SOCKET, (await pod_of(lab, name))["metadata"]["annotations"]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def scene():
    options = {"controller_args": ["--flow-records=all"], "cni_args": dpdk.agent_flags(LAB)}
    async with chart_lab(LAB, nodes=2, **options) as lab, dpdk.dpdk_node(lab, "node1", SHARED_CPU) as node:
        await lab.apply(ROOT / "examples/multus-lab-crd.yaml")
        await apply(lab, *dpdk.network(NAMESPACE, cidrBlock="10.60.0.0/24"))
        for name in ("friend", "stranger"):
            await apply(lab, ordinary_pod(name, "node2", namespace=NAMESPACE, labels={"run": name}))
        await lab.wait_pods(NAMESPACE)
        socket, annotations = await add_machine(lab, "guest")
        async with guest(socket, annotations):
            made = Scene(lab, node, annotations[f"{OVN}/ip_address"])
            await until(lambda: echoes(made, "friend"), "the guest answers", timeout=60)
            yield made


async def echoes(scene, pod):
    command = (sys.executable, "-c", ECHO_CLIENT, scene.address, str(ECHO_PORT))
    done = await scene.lab.exec(pod, *command, namespace=NAMESPACE, input="hello\n", check=False, timeout=100)
    return done.stdout == "hello\n"


async def port_of(lab, pod):
    name = await lab.vsctl("node1", "--bare", "--columns=name", "find", "Interface", f"external_ids:pod_name={pod}")
    return name.strip()


async def columns(lab, table, row, *names):
    return (await lab.vsctl("node1", "get", table, row, *names)).splitlines()


@contextlib.asynccontextmanager
async def only_friends(scene):
    """A NetworkPolicy that lets only the pod `friend` reach the guest."""
    rule = {"from": [{"podSelector": {"matchLabels": {"run": "friend"}}}]}
    spec = {"podSelector": {"matchLabels": {"app": "guest"}}, "ingress": [rule]}
    metadata = {"name": "friends", "namespace": NAMESPACE}
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}
    await scene.lab.apply(json.dumps(policy))

    async def is_in_force():
        port = (await scene.lab.nbctl("get", "Logical_Switch_Port", f"guest.{NAMESPACE}.{PROVIDER}", "_uuid")).strip()
        groups = await scene.lab.nbctl("--bare", "--columns=acls", "find", "Port_Group", f"ports{{>=}}{port}")
        actions = [(await scene.lab.nbctl("get", "ACL", acl, "action")).strip() for acl in groups.split()]
        return {"drop", "allow-related"} <= set(actions)

    await until(is_in_force, "the policy's ACLs", timeout=60)
    await scene.lab.nbctl("--wait=hv", "sync")
    await scene.lab.appctl("node1", "ovs-vswitchd", "revalidator/wait")
    try:
        yield
    finally:
        await scene.lab.kubectl("-n", NAMESPACE, "delete", "networkpolicy", "friends")
        await until(lambda: echoes(scene, "stranger"), "the end of the policy", timeout=60)


async def test_the_guest_exchanges_packets_with_a_pod_of_an_ordinary_node(scene):
    lab, port = scene.lab, await port_of(scene.lab, "guest")
    assert await columns(lab, "Open_vSwitch", ".", "dpdk_initialized") == ["true"]
    assert await columns(lab, "Interface", port, "type", "link_state") == ["dpdkvhostuserclient", "up"]
    await lab.exec("friend", "ping", "-c1", "-w20", "-Mdo", "-s1372", scene.address, namespace=NAMESPACE, timeout=30)


async def test_the_guest_obeys_a_network_policy_and_its_flows_are_recorded(scene):
    assert await echoes(scene, "stranger")
    async with only_friends(scene):
        assert not await echoes(scene, "stranger")
        await until(lambda: echoes(scene, "friend"), "the allowed connection", timeout=60)

        async def drop_is_recorded():
            done = await commands.command(scene.lab, "flows", "--verdict=dropped", "--node=node1")
            return any("machines/stranger" in line and "machines/guest" in line for line in done.stdout.splitlines())

        await until(drop_is_recorded, "the record of the drop", timeout=90)


async def test_a_connection_outlives_a_restart_of_ovs_vswitchd(scene):
    async with only_friends(scene):
        prefix = await scene.lab.pod_prefix("friend", NAMESPACE)
        pipes = {"stdin": asyncio.subprocess.PIPE, "stdout": asyncio.subprocess.PIPE}
        arguments = (sys.executable, "-c", ECHO_CLIENT, scene.address, str(ECHO_PORT))
        client = await asyncio.create_subprocess_exec(*prefix, *arguments, **pipes)
        try:
            client.stdin.write(b"before\n")
            assert await client.stdout.readline() == b"before\n"
            await scene.node.stop()
            client.stdin.write(b"during\n")
            await scene.node.start()
            assert await client.stdout.readline() == b"during\n"
            assert not await echoes(scene, "stranger")
        finally:
            client.stdin.close()
            await client.wait()


async def test_port_security_stops_a_guest_with_another_address_until_the_port_allows_it(scene):
    lab, forged = scene.lab, "10.60.0.200"
    socket, annotations = await add_machine(lab, "forger")
    neighbour = (f"ovn-cluster-{NAMESPACE}", forged, annotations[f"{OVN}/mac_address"])

    async def answers():
        done = await lab.exec("friend", "ping", "-c1", "-w3", forged, namespace=NAMESPACE, check=False)
        return done.returncode == 0

    async with guest(socket, annotations, address=forged):
        await lab.component("controller").stop()  # it would undo the two changes of NB
        try:
            await lab.nbctl("--wait=hv", "static-mac-binding-add", *neighbour)
            assert not await answers()
            await lab.nbctl("--wait=hv", "lsp-set-port-security", f"forger.{NAMESPACE}.{PROVIDER}")
            await until(answers, "the guest without port security", timeout=60)
        finally:
            await lab.component("controller").start()
    await lab.kubectl("-n", NAMESPACE, "delete", "pod", "forger")


@pytest.mark.parametrize("direction", ["ingress", "egress"])
async def test_a_rate_limit_applies(scene, direction):
    """The guest echoes 4 Mbit, which takes at least 3.9 s at 1 Mbit/s with a burst of 0.1 Mbit."""
    lab, port, key = scene.lab, await port_of(scene.lab, "guest"), f"{OVN}/{direction}_rate"

    async def is_limited():
        (rate,) = await columns(lab, "Interface", port, "ingress_policing_rate")
        (qos,) = await columns(lab, "Port", port, "qos")
        return rate != "0" or qos != "[]"

    async def is_unlimited():
        return not await is_limited()

    await lab.kubectl("-n", NAMESPACE, "annotate", "pod", "guest", f"{key}=1")
    try:
        await until(is_limited, "the policer")
        # ovs-vsctl returns from a change when ovs-vswitchd has applied all earlier ones too.
        await lab.vsctl("node1", "set", "Open_vSwitch", ".", f"external_ids:applied={direction}")
        text = ("x" * 49_999 + "\n") * 10
        started = time.monotonic()
        command = (sys.executable, "-c", ECHO_CLIENT, scene.address, str(ECHO_PORT))
        done = await lab.exec("friend", *command, namespace=NAMESPACE, input=text, timeout=200)
        assert done.stdout == text
        assert time.monotonic() - started >= 3.9
        counter = "ovs_tx_qos_drops" if direction == "ingress" else "ovs_rx_qos_drops"

        async def has_dropped():
            return int(await lab.vsctl("node1", "get", "Interface", port, f"statistics:{counter}")) > 0

        await until(has_dropped, "the policer's counter")
    finally:
        await lab.kubectl("-n", NAMESPACE, "annotate", "pod", "guest", f"{key}-")
        await until(is_unlimited, "the end of the limit")
    assert await lab.vsctl("node1", "--bare", "find", "QoS", "type=egress-policer") == ""


async def test_a_link_in_place_of_the_socket_leads_nowhere_and_deletion_removes_the_mount(scene):
    lab = scene.lab
    socket, _ = await add_machine(lab, "linker")
    port = await port_of(lab, "linker")
    mounted = f"/run/openvswitch/vhost_sockets/{port}"
    outside = lab.directory / "outside-the-volume"
    outside.write_text("outside")
    socket.symlink_to(outside)
    assert (await lab.node_exec("node1", "cat", str(socket))).stdout == "outside"
    refused = await lab.node_exec("node1", "cat", f"{mounted}/{socket.name}", check=False)
    assert "Too many levels of symbolic links" in refused.stderr

    await lab.kubectl("-n", NAMESPACE, "delete", "pod", "linker")
    assert await port_of(lab, "linker") == ""
    assert (await lab.node_exec("node1", "test", "-e", mounted, check=False)).returncode
    assert socket.is_symlink(), "the volume belongs to the kubelet"


async def test_a_pod_on_an_ordinary_node_gets_an_event_with_the_remedy(scene):
    lab = scene.lab
    await dpdk.add_pod(lab, dpdk.pod("misplaced", NAMESPACE, "node2"))

    async def is_reported():
        events = await lab.kubectl("-n", NAMESPACE, "get", "events", "--field-selector=involvedObject.name=misplaced")
        return "this node does not run DPDK: Give the pod the nodeSelector" in events

    await until(is_reported, "the event", timeout=60)
    await lab.kubectl("-n", NAMESPACE, "delete", "pod", "misplaced")


async def test_a_restarted_agent_keeps_the_port(scene):
    lab, port = scene.lab, await port_of(scene.lab, "guest")
    names = ("_uuid", "type", "options", "mtu_request", "ofport")
    before = await columns(lab, "Interface", port, *names)
    await lab.component("cni-node1").restart()
    await add_machine(lab, "later")
    assert await columns(lab, "Interface", port, *names) == before
    assert await echoes(scene, "friend")
    await lab.kubectl("-n", NAMESPACE, "delete", "pod", "later")
