"""Upgrade and takeover on two real nodes, across versions of OVN, while a pod pings one on the other node.

Each test prints the pings that were lost (`pytest -s`). The nodes have the userspace datapath, where a restart of
ovs-vswitchd interrupts traffic.
"""

from __future__ import annotations

import asyncio
import json
import re
import socket
import subprocess
import sys
import time
from contextlib import asynccontextmanager
from datetime import UTC, datetime

import pytest
import yaml
from install_harness import IMAGE, NODES, bare_nodes, datapath_values, get, pods_reach_each_other, rolled_out
from ovnbridge_lab.kubevirt.launcher import host_netns
from ovnbridge_lab.nodes.node import find_node_binaries
from ovnbridge_lab.objects import wait_for_crds
from ovnbridge_lab.processes import run

from ovnbridge.node.linux import netns
from tests.support.chart import CHART, HELM
from tests.support.earlier_release import RELEASES
from tests.support.parity import RECORDINGS
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.asyncio,
    pytest.mark.timeout(1500),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]
RECORDED = RECORDINGS / "03-services"
SYSTEM = ("-n", "kube-system")
OUTSIDE = "203.0.113.10"
FIRST_RELEASE = RELEASES["0.1.0"]
SERVER = ["python3", "-m", "http.server", "8080"]
AS_KUBE_OVN = "--set=networking.ENABLE_SSL=false,ovnbridge.tenancy=open,ovnbridge.portSecurity=false"
TUNNEL_COUNTER = "table inet test { chain tunnels { type filter hook input priority 0; udp dport 6081 counter; }; }"


async def helm(lab, command, chart, *arguments):
    values = datapath_values(chart)
    words = (str(HELM), command, "ovnbridge", str(chart), *SYSTEM, f"--kubeconfig={lab.kubeconfig}", *values)
    return await run(*words, *arguments, timeout=700)


def server(release, name, node, **metadata):
    container = {"name": "server", "image": release.image_name, "command": SERVER}
    spec = {"nodeName": node, "containers": [container], "terminationGracePeriodSeconds": 0}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, **metadata}, "spec": spec}


async def create(lab, *objects):
    await lab.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", input=yaml.safe_dump_all(objects))


async def addresses(lab, namespace):
    """The address and the restarts of each pod."""
    pods = (await get(lab, "-n", namespace, "pods"))["items"]
    return {
        one["metadata"]["name"]: (one["status"]["podIP"], one["status"]["containerStatuses"][0]["restartCount"])
        for one in pods
    }


@asynccontextmanager
async def pinging(lab, what, namespace, source, address):
    """Ping 20 times a second while the block runs. The yielded list then gets the numbers of the lost pings."""
    inside = ("-n", namespace, "exec", source, "--")
    await lab.kubectl(*inside, "ping", "-c1", "-w60", address)
    ping = asyncio.create_task(lab.kubectl(*inside, "timeout", "900", "ping", "-Di0.05", address, timeout=920))
    await asyncio.sleep(3)
    started = time.monotonic()
    lost = []
    try:
        yield lost
    except BaseException:
        ping.cancel()
        print(await lab.kubectl("get", "pods", "-A", "-o", "wide"))
        selector = "app in (ovs,ovn-controller,ovn-central,kube-ovn-controller,kube-ovn-cni)"
        print(await lab.kubectl(*SYSTEM, "logs", "-l", selector, "--all-containers", "--prefix", "--tail=25"))
        raise
    seconds = time.monotonic() - started
    await asyncio.sleep(3)
    await lab.kubectl(*inside, "pkill", "-INT", "-x", "ping")
    output = await ping
    sent = int(re.search(r"(\d+) packets transmitted", output)[1]) - 20  # the last second's may be on their way
    answered = {int(number) for number in re.findall(r"icmp_seq=(\d+) ttl", output)}
    lost.extend(number for number in range(1, sent + 1) if number not in answered)
    print(f"\n{what}: {seconds:.0f} s, {len(lost)} of {sent} pings lost")
    for moment, number in re.findall(r"\[([\d.]+)\].* icmp_seq=(\d+) ttl", output):
        if int(number) + 1 in lost:
            print(f"a loss begins after {datetime.fromtimestamp(float(moment), UTC):%T.%f}")
    assert sent in answered, "the pods do not reach each other any more"


async def pods_of(lab, app):
    return (await lab.kubectl(*SYSTEM, "get", "pod", "-l", f"app={app}", "-o", "name")).split()


async def route_cache_drops(lab):
    """Count the tunnel packets that the userspace datapath has dropped while it reloaded the host's routes.

    ovs-vswitchd does that for each new or deleted link, such as a pinger's. Meanwhile it finds no route for a packet
    that it sends, and passes one that it receives to the host. There `TUNNEL_COUNTER` counts it.
    """
    appctl = ("ovs-appctl", "-t", "/run/openvswitch/ovs-vswitchd.ctl")
    unrouted = (*appctl, "coverage/read-counter", "drop_action_tunnel_routing_failed")
    drops = 0
    for pod in await pods_of(lab, "ovs"):
        drops += int(await lab.kubectl(*SYSTEM, "exec", pod, "-c", "switch", "--", *unrouted))
    for node in NODES:
        counter = await lab.node_exec(node, "nft", "list table inet test")
        drops += int(re.search(r"packets (\d+)", counter.stdout)[1])
    return drops


async def ovn_versions(lab):
    """The series of northd and of each ovn-controller, as the running daemons report them."""
    found = set()
    for app, container, control in (
        ("ovn-central", "northd", "/run/ovn/ovn-northd.ctl"),
        ("ovs", "switch", "/run/openvswitch/ovn-controller.ctl"),
    ):
        for pod in await pods_of(lab, app):
            answer = await lab.kubectl(
                *SYSTEM, "exec", pod, "-c", container, "--", "ovs-appctl", "-t", control, "version"
            )
            found.add(answer.split()[1].rpartition(".")[0])
    return found


async def on_the_new_version(lab):
    assert await ovn_versions(lab) == {"26.03"}

    async def no_mismatch():
        return "ovnbridge.io/ovn-version-mismatch" not in json.dumps(await get(lab, "nodes"))

    await until(no_mismatch, "no Node reports a version mismatch", 60)


@pytest.mark.parametrize("release", RELEASES.values(), ids=RELEASES)
async def test_helm_upgrade_from_an_earlier_release(release):
    earlier = await asyncio.to_thread(release.image)
    async with bare_nodes("upgrade") as lab:
        await lab.load_images(earlier)
        image = () if release is FIRST_RELEASE else (f"--set=ovnbridge.image={release.image_name}",)
        await helm(lab, "install", release.chart, *image)
        await lab.kubectl("wait", "--for=condition=Ready", "node", "--all", "--timeout=300s", timeout=310)
        for workload in ("deploy/kube-ovn-webhook", "ds/kube-ovn-cni"):
            await lab.kubectl(*SYSTEM, "rollout", "status", workload, "--timeout=200s", timeout=210)
        await create(lab, *(server(release, f"old-{node}", node) for node in NODES))
        await lab.wait_pods("default", timeout=200)
        before = await addresses(lab, "default")
        assert await ovn_versions(lab) == {release.ovn}
        if release in (RELEASES["0.3.0"], RELEASES["0.4.0"]):
            await assert_check_finds_a_client(lab)

        async with pinging(lab, "helm upgrade", "default", "old-node1", before["old-node2"][0]):
            await helm(lab, "upgrade", CHART, "--wait", "--timeout=600s")
            await rolled_out(lab)

        assert await addresses(lab, "default") == before
        await on_the_new_version(lab)
        await pods_reach_each_other(lab, "new", "10.16.")
        await until(lambda: lab.kubectl("get", "nodemessages", "-o", "name"), "the first NodeMessage", 60)
        for_earlier_agents = (await get(lab, "subnet", "join"))["metadata"]["annotations"]["ovnbridge.io/tenant-grants"]
        assert (await get(lab, "nodemessage", "tenant-grants"))["spec"]["text"] == for_earlier_agents

        async with pinging(lab, "replacement of one ovs-ovn pod", "default", "old-node1", before["old-node2"][0]):
            log = await replace_switch_pod(lab, "node2")
        assert "restored the flows of br-int" in log


async def test_an_upgrade_loses_no_ping_of_a_tenant_and_its_rollback_keeps_open_vswitch_too():
    async def add_tenant_pod(name, node):
        await create(lab, server(release, name, node, namespace="team"))
        await lab.wait_pods("team", timeout=200)
        await lab.kubectl("-n", "team", "exec", name, "--", "ping", "-c1", "-w30", OUTSIDE)

    @asynccontextmanager
    async def undisturbed(what, *, lossless):
        before = await pods_of(lab, "ovs"), await addresses(lab, "team")
        earlier_drops = await route_cache_drops(lab)
        async with (
            pinging(lab, f"{what}, between pods", "team", "first", before[1]["second"][0]) as lost_between,
            pinging(lab, f"{what}, to the outside", "team", "second", OUTSIDE) as lost_outside,
        ):
            yield
            await rolled_out(lab)
        drops = await route_cache_drops(lab) - earlier_drops
        print(f"\n{what}: {drops} packets dropped while ovs-vswitchd reloaded its routes")
        if lossless:
            assert (lost_between, lost_outside) == ([], []), f"{what}: reloads of routes dropped {drops} packets"
        assert (await pods_of(lab, "ovs"), await addresses(lab, "team")) == before

    release = RELEASES["0.5.0"]
    earlier = await asyncio.to_thread(release.image)
    published = "registry.example/ovnbridge:0.5.0"  # The chart keeps no image that a new node could not pull.
    new_values = f"--values={IMAGE.with_name('values.yaml')}"
    async with bare_nodes("rollback") as lab:
        await lab.load_images(earlier)
        for node in NODES:
            ctr = (str(find_node_binaries() / "ctr"), "--namespace=k8s.io")
            await lab.node_exec(node, *ctr, "images", "tag", release.image_name, published)
            await lab.node_exec(node, "nft", TUNNEL_COUNTER)
        old_values = (f"--set=ovnbridge.image={published}", f"--values={earlier.with_name('values.yaml')}")
        await helm(lab, "install", release.chart, *old_values)
        await rolled_out(lab)
        example = yaml.safe_load_all((release.source / "examples/tutorial-tenant.yaml").read_text())
        await create(lab, *(item for item in example if item["kind"] != "Pod"))
        await add_tenant_pod("first", "node1")
        await add_tenant_pod("second", "node2")

        status, output = await check(lab, f"--helm={HELM}", *datapath_values(), new_values)
        assert (status, "will restart" in output) == (0, False)
        async with undisturbed("helm upgrade", lossless=True):
            await helm(lab, "upgrade", CHART, new_values, "--wait", "--timeout=600s")
        await add_tenant_pod("upgraded", "node1")

        # The agent of 0.4.0 replaces its whole nftables table, which can cost a ping.
        async with undisturbed("helm rollback", lossless=False):
            await run(str(HELM), "rollback", "ovnbridge", *SYSTEM, f"--kubeconfig={lab.kubeconfig}", timeout=700)
        await add_tenant_pod("returned", "node2")


async def check(lab, *options):
    command = [sys.executable, "-m", "ovnbridge", "upgrade", "check", f"--kubeconfig={lab.kubeconfig}", *options]
    done = await asyncio.to_thread(subprocess.run, command, stdout=subprocess.PIPE, text=True)
    print(done.stdout)
    return done.returncode, done.stdout


async def assert_check_finds_a_client(lab):
    with netns.entered(await host_netns(lab, "outside")):
        client = socket.socket()
    with client:
        status, output = await check(lab)
        assert (status, "Open vSwitch will restart" in output) == (0, True)
        client.settimeout(20)
        client.connect(("172.30.0.101", 6641))
        status, output = await check(lab)
        assert (status, "host 203.0.113.10" in output) == (2, True)
        await lab.kubectl(*re.search(r"    kubectl (.*)", output)[1].split())
        status, output = await check(lab, "--output=json")
        assert (status, json.loads(output)["findings"]) == (0, [])


async def replace_switch_pod(lab, node):
    """Delete a node's pod of ovs-ovn, and return the log of its successor's ovs-vswitchd."""
    selection = ("-l", "app=ovs", f"--field-selector=spec.nodeName={node}")
    await lab.kubectl(*SYSTEM, "delete", "pod", *selection, timeout=120)
    await lab.kubectl(*SYSTEM, "rollout", "status", "ds/ovs-ovn", "--timeout=200s", timeout=210)
    pod = await lab.kubectl(*SYSTEM, "get", "pod", *selection, "-o", "name")
    return await lab.kubectl(*SYSTEM, "logs", pod.strip(), "-c", "switch")


def recorded(objects, plural, kind, version, *names):
    """Recorded objects, without what belongs to the API server that they were read from."""
    for one in objects[plural]:
        if one["metadata"]["name"] in names:
            kept = {key: one["metadata"][key] for key in one["metadata"].keys() & KEPT}
            yield {**one, "apiVersion": version, "kind": kind, "metadata": kept}


KEPT = {"name", "namespace", "labels", "annotations", "finalizers"}


async def start_as_kube_ovn_left_it(lab):
    """Run OVN 25.03 and the node agents of release 0.1.0 on Kube-OVN's recorded NB, with no controller."""
    objects = json.loads((RECORDED / "k8s.json").read_text())
    (lab.directory / "nb.db").write_bytes((RECORDED / "nb.db").read_bytes())
    await lab.node_exec("node1", "install", "-D", str(lab.directory / "nb.db"), "/etc/origin/ovn/ovnnb_db.db")
    for node in recorded(objects, "nodes", "Node", "v1", *NODES):
        name, annotations = node["metadata"]["name"], node["metadata"]["annotations"]
        await lab.kubectl("annotate", "node", name, *(f"{key}={value}" for key, value in annotations.items()))
        identity = f"mkdir -p /etc/origin/openvswitch && echo chassis-{name} > /etc/origin/openvswitch/system-id.conf"
        await lab.node_exec(name, "sh", "-c", identity)
    manifest = yaml.safe_load_all(await helm(lab, "template", FIRST_RELEASE.chart, AS_KUBE_OVN))
    left_out = ("Deployment", "ValidatingWebhookConfiguration")
    await create(lab, *(one for one in manifest if one and one["kind"] not in left_out))
    await wait_for_crds(lab.kubectl)
    await create(
        lab,
        *recorded(objects, "namespaces", "Namespace", "v1", "sv"),
        *recorded(objects, "vpcs", "Vpc", "kubeovn.io/v1", "ovn-cluster"),
        *recorded(objects, "subnets", "Subnet", "kubeovn.io/v1", "join", "ovn-default", "sv-1"),
        *recorded(objects, "ips", "IP", "kubeovn.io/v1", "node-node1", "node-node2", "s1.sv", "s2.sv"),
        *recorded(objects, "services", "Service", "v1", "plain"),
    )
    await until(lambda: lab.kubectl("-n", "sv", "get", "serviceaccounts", "-o", "name"), "the default account")
    pods = recorded(objects, "pods", "Pod", "v1", "s1", "s2")
    await create(lab, *(server(FIRST_RELEASE, node=pod["spec"]["nodeName"], **pod["metadata"]) for pod in pods))
    await lab.wait_pods("sv", timeout=300)


async def service_answers(lab):
    fetch = "import urllib.request as u; print(u.urlopen('http://10.96.1.1', timeout=20).status)"
    return await lab.kubectl("-n", "sv", "exec", "s1", "--", "python3", "-c", fetch) == "200\n"


async def test_takeover_of_a_database_that_kube_ovn_wrote():
    earlier = await asyncio.to_thread(FIRST_RELEASE.image)
    async with bare_nodes("takeover") as lab:
        await lab.load_images(earlier)
        await start_as_kube_ovn_left_it(lab)
        before = await addresses(lab, "sv")
        assert before == {"s1": ("10.50.0.11", 0), "s2": ("10.50.0.12", 0)}
        assert await ovn_versions(lab) == {FIRST_RELEASE.ovn}
        assert await service_answers(lab)

        async with pinging(lab, "takeover", "sv", "s1", "10.50.0.12"):
            uninstall = (sys.executable, "-m", "ovnbridge", "uninstall", "--yes", "--keep-pods")
            await run(*uninstall, environment={"KUBECONFIG": str(lab.kubeconfig)}, timeout=400)
            await create(lab, *filter(None, yaml.safe_load_all(await helm(lab, "template", CHART, AS_KUBE_OVN))))
            await rolled_out(lab)

        assert await addresses(lab, "sv") == before
        await on_the_new_version(lab)
        assert await service_answers(lab)
        await pods_reach_each_other(lab, "new", "10.16.")
        await lab.kubectl("exec", "new-node1", "--", "ping", "-c1", "-w20", "10.50.0.12")
