"""The causes of the failure table. Each is an async context manager: the cause is present during its block.

Leaving the block only removes the cause. It does nothing for ovnbridge that Kubernetes would not do.
"""

from __future__ import annotations

import asyncio
import base64
import json
import os
import shutil
import signal
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from ipaddress import ip_address

import yaml
from ovnbridge_lab.bgp import CLUSTER_AS, ROUTER_AS
from ovnbridge_lab.errors import LabError

from ovnbridge.model.resource import NODE
from ovnbridge.pki import openssl
from tests.failures.installation import DISK_BYTES, ROOT, SYSTEM, TLS_SECRET, eventually
from tests.support.nat_gateway_lab import cut_off

DAY = 86400


def dead(name):
    @asynccontextmanager
    async def cause(cluster):
        await cluster.containers[name].kill()
        try:
            yield
        finally:
            cluster.containers[name].start()

    return cause


def hung(name, program=""):
    @asynccontextmanager
    async def cause(cluster):
        container = cluster.containers[name]
        pid = container.pid(program)
        container.send(pid, signal.SIGSTOP)
        container.hung = program != "bgpd"  # the speaker's probe does not ask bgpd
        try:
            yield
        finally:
            container.send(pid, signal.SIGCONT)
            container.hung = False

    return cause


def together(*causes):
    @asynccontextmanager
    async def cause(cluster):
        async with AsyncExitStack() as stack:
            for part in causes:
                await stack.enter_async_context(part(cluster))
            yield

    return cause


def filtered(machine, match, verdict):
    """A firewall rejects or drops the packets that reach a machine and match an nft expression."""

    @asynccontextmanager
    async def cause(cluster):
        rule = f"{match} {'reject with tcp reset' if verdict == 'reject' else 'drop'}"
        table = f"table inet failure {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}"
        await cluster.lab.node_exec(machine, "nft", table)
        try:
            yield
        finally:
            await cluster.lab.node_exec(machine, "nft", "delete table inet failure")

    return cause


@asynccontextmanager
async def silent_api_server(cluster):
    """The kernel still accepts connections and answers keepalives for a stopped process."""
    pid = cluster.lab.component("kube-apiserver").pid
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)
        await _start_control_plane(cluster.lab)


@asynccontextmanager
async def stopped_api_server(cluster):
    await cluster.lab.component("kube-apiserver").kill()
    try:
        yield
    finally:
        await cluster.lab.component("kube-apiserver").start()
        await _start_control_plane(cluster.lab)


async def _start_control_plane(lab):
    """Wait for the API server, and start the components that have exited because they lost their Lease."""

    async def is_ready():
        with suppress(LabError):
            return await lab.kubectl("get", "--raw", "/readyz")
        return False

    await eventually(is_ready, "the API server is ready", 300)
    for name in ("kube-controller-manager", "kube-scheduler"):
        if lab.component(name).pid is None:
            await lab.component(name).start()


def _subnet(name, cidr, **spec):
    metadata = {"name": name}
    return {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": metadata, "spec": {"cidrBlock": cidr, **spec}}


@asynccontextmanager
async def restored_etcd(cluster):
    """The backup lacks a subnet, 300 writes and the leader's term. No component of ovnbridge is restarted after it."""
    lab = cluster.lab
    data, backup = lab.directory / "kubernetes/etcd", cluster.directory / "etcd-backup"

    async def routed_subnets():
        routes = (await lab.node_exec("node2", "ip", "route")).stdout.split()
        return {cidr for cidr in ("10.80.0.0/24", "10.81.0.0/24") if cidr in routes}

    async def routes_only(cidr):
        return await routed_subnets() == {cidr}

    await lab.component("etcd").kill()
    shutil.copytree(data, backup)
    await lab.component("etcd").start()
    client = await lab.client()
    for number in range(300):
        await client.request("POST", "/api/v1/namespaces/default/configmaps", {"metadata": {"name": f"lost-{number}"}})
    await cluster.containers["controller"].restart()
    await lab.apply(json.dumps(_subnet("lost", "10.80.0.0/24")))
    await eventually(lambda: routes_only("10.80.0.0/24"), "node2 has a route to the subnet that the backup lacks")
    for name in ("kube-apiserver", "etcd", "kube-controller-manager", "kube-scheduler"):
        await lab.component(name).kill()
    try:
        yield
    finally:
        shutil.rmtree(data)
        shutil.move(backup, data)
        await lab.component("etcd").start()
        await lab.component("kube-apiserver").start()
        await _start_control_plane(lab)
    await lab.apply(json.dumps(_subnet("later", "10.81.0.0/24")))
    await eventually(lambda: routes_only("10.81.0.0/24"), "node2 has the routes of the restored cluster", 180)
    await lab.kubectl("delete", "subnet", "later")


@asynccontextmanager
async def full_disk(cluster):
    lab = cluster.lab
    fill = ("dd", "if=/dev/zero", "of=/etc/ovn/filler", "bs=1M", f"count={DISK_BYTES >> 20}")
    assert "No space left" in (await lab.central_exec(*fill, check=False, timeout=60)).stderr
    try:
        # The last page of each file has room for some transactions.
        padding = f"external_ids:padding={'x' * 8192}"
        nbctl = ("ovn-nbctl", "--db=unix:/run/ovn/ovnnb_db.sock", "--timeout=5", "set", "NB_Global", ".", padding)
        assert (await lab.central_exec(*nbctl, check=False, timeout=30)).returncode
        yield
    finally:
        await lab.central_exec("rm", "/etc/ovn/filler")


@asynccontextmanager
async def expired_certificate(cluster):
    """The databases restart with an expired certificate. The controller must renew it before the kubelet mounts it."""
    client = await cluster.lab.client()
    secret = await client.request("GET", f"/api/v1/namespaces/{SYSTEM}/secrets/{openssl.DATABASE_CA}")
    authority = {name: base64.b64decode(text) for name, text in secret["data"].items()}
    expired = openssl.sign(authority, openssl.make_request(cluster.mounted / "key", "ovn").encode(), "0")
    cluster.refreshes_mount = False
    try:
        change = {"data": {"cert": base64.b64encode(expired).decode()}}
        await client.request("PATCH", TLS_SECRET, change, content_type="application/merge-patch+json")
        cluster.mount({"cert": expired})
        await asyncio.gather(*(cluster.containers[name].restart() for name in ("nb", "sb", "relay")))
        yield
    finally:
        cluster.refreshes_mount = True


def shifted_clock(seconds):
    @asynccontextmanager
    async def cause(cluster):
        cluster.set_clock(seconds)
        try:
            yield
        finally:
            cluster.set_clock(0)

    return cause


@asynccontextmanager
async def renamed_node(cluster):
    """node2 starts with another host name, and registers a second Node. Then it gets its name back."""
    lab, client = cluster.lab, await cluster.lab.client()
    former = await client.get(NODE, "", "node2")
    await client.create(NODE, {"metadata": {"name": "renamed"}, "spec": {"unschedulable": True}})
    await client.patch(NODE, "", "renamed", {"status": former["status"]}, subresource="status")

    async def start_as(name):
        for part in ("cni", "speaker", "switch", "ovn-controller"):
            container = cluster.containers[f"{part}-node2"]
            container.environment |= {"NODE_NAME": name, "KUBE_NODE_NAME": name}
            await container.restart()

    await start_as("renamed")
    try:
        yield
    finally:
        await start_as("node2")
        await client.delete(NODE, "", "renamed")
        # A kubelet with another name has stopped the pods of the former one.
        await lab.kubectl("delete", "pod", "-n", SYSTEM, cluster.pingers["node2"]["metadata"]["name"])
        await cluster.follow_pingers()


@asynccontextmanager
async def readdressed_node(cluster):
    """node2 gets another address for good. The failure lasts until its kubelet reports it and restarts the pods."""
    lab, old = cluster.lab, cluster.addresses["node2"]
    new = str(ip_address(old) + 20)
    await lab.node_exec("node2", "ip", "address", "del", f"{old}/24", "dev", lab.options.node_link)
    await lab.node_exec("node2", "ip", "address", "add", f"{new}/24", "dev", lab.options.node_link)
    await lab.node_exec("node2", "ip", "route", "replace", "default", "via", lab.options.router_addresses[0])
    try:
        yield
    finally:
        neighbour = ("configure terminal", f"router bgp {ROUTER_AS}", f"neighbor {new} remote-as {CLUSTER_AS}")
        vtysh = ("vtysh", "--vty_socket", str(lab.remote.paths.node("fabric") / "frr"), "-d", "bgpd")
        await lab.node_exec("fabric", *vtysh, *(word for line in neighbour for word in ("-c", line)))
        cluster.addresses["node2"] = new
        await cluster.connect_to_central("node2")
        addresses = [{"type": "InternalIP", "address": new}, {"type": "Hostname", "address": "node2"}]
        await (await lab.client()).patch(NODE, "", "node2", {"status": {"addresses": addresses}}, subresource="status")
        for name in ("cni-node2", "speaker-node2"):
            cluster.containers[name].environment |= {"POD_IP": new, "POD_IPS": new, "HOST_IP": new}
            await cluster.containers[name].restart()
        await cluster.follow_pingers()


@asynccontextmanager
async def cloned_node(cluster):
    """node2 starts with the system-id.conf of node1. The remedy is the one that `doctor` names."""
    paths = cluster.lab.remote.paths
    original, copy = (paths.node(node) / "etc/system-id.conf" for node in ("node1", "node2"))

    async def restart_switch():
        for name in ("switch-node2", "ovn-controller-node2"):
            await cluster.containers[name].restart()

    shutil.copy(original, copy)
    await restart_switch()
    try:
        yield
    finally:
        copy.unlink()
        await restart_switch()


@asynccontextmanager
async def exhausted_subnet(cluster):
    """A pod has the only address of the subnet in which the row starts its pod. Then the subnet is enlarged."""
    lab = cluster.lab
    await lab.kubectl("create", "namespace", "small")
    await lab.apply(json.dumps(_subnet("small", "10.82.0.0/30", namespaces=["small"])))
    await lab.kubectl("wait", "--for=condition=Ready", "subnet/small", "--timeout=60s")
    await lab.kubectl("run", "holder", "-n", "small", "--image=holder")
    await lab.wait_pods("small", timeout=120)
    try:
        yield "small"
    finally:
        await lab.kubectl("patch", "subnet", "small", "--type=merge", '-p={"spec":{"cidrBlock":"10.82.0.0/24"}}')
        await lab.kubectl("delete", "pod", "holder", "-n", "small", "--grace-period=1")


@asynccontextmanager
async def gateway_without_uplink(cluster):
    """The physical switch drops the frames of the external interface of the gateway's node."""
    lab = cluster.lab
    example = yaml.safe_load_all((ROOT / "examples/nat-gateway.yaml").read_text())
    objects = [one for one in example if one["kind"] != "Pod"]
    await lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    ready = ("wait", "vpc-nat-gateway/shop", "--for=jsonpath={.status.ready}=true", "--timeout=200s")
    await lab.kubectl(*ready, timeout=210)
    node = await lab.kubectl("get", "vpc-nat-gateway/shop", "-o=jsonpath={.status.workload.nodes[0]}")
    async with cut_off(lab, node, "eth1"):
        yield
    await lab.kubectl(*ready, timeout=210)
    await lab.kubectl("delete", "iptables-snat-rules,iptables-dnat-rules,iptables-eips,vpc-nat-gateways", "--all")


@asynccontextmanager
async def provider_network_without_link(cluster):
    """The physical switch shuts down the port of node2's external interface."""
    lab = cluster.lab
    network = {"kind": "ProviderNetwork", "metadata": {"name": "net1"}, "spec": {"defaultInterface": "eth1"}}
    await lab.apply(json.dumps({"apiVersion": "kubeovn.io/v1", **network}))
    await lab.kubectl("wait", "provider-network/net1", "--for=jsonpath={.status.ready}=true", "--timeout=100s")
    await lab.node_exec("fabric", "ip", "link", "set", "x-node2", "down")
    try:
        yield
    finally:
        await lab.node_exec("fabric", "ip", "link", "set", "x-node2", "up")

    async def has_ended():
        return "OvnbridgeUplinkDown" not in await cluster.prometheus.alerts("firing")

    await eventually(has_ended, "the alert ends while the network exists")
    await lab.kubectl("delete", "provider-network", "net1")
