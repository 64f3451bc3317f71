"""A node's recorder, to which a test sends the IPFIX messages of ovs-vswitchd."""

from __future__ import annotations

import asyncio
import socket
import time
from contextlib import asynccontextmanager
from types import SimpleNamespace

import msgspec
from ipfix_messages import IPV4_TCP, a_set, message, template

from ovnbridge.engine.world import World
from ovnbridge.model import kube
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows.sampling import APPLICATION, SAMPLING, Sampling, rule_number
from ovnbridge.model.flows.wire import Answer, Request
from ovnbridge.model.kube import Pod
from ovnbridge.model.resource import NODE, POD, SUBNET
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile.flow_export import TARGET
from ovnbridge.node.flows import serving
from ovnbridge.node.flows.recorder import FlowLimits, Recorder
from tests.support.waiting import until

TUNNEL_KEY = 7
ALLOWED = rule_number("allowed", "ingress", "a")
DROPPED = rule_number("dropped", "ingress", "b")
WOULD_DROP = rule_number("would-drop", "egress", "c")
CREATED = 1_767_225_600
NODE_ADDRESS, JOIN_ADDRESS, GATEWAY = "192.168.0.1", "100.64.0.2", "10.0.0.254"
PROBED = 8081


def local_pod(name, subnet="net", **labels):
    metadata = {
        "name": name,
        "namespace": "shop",
        "labels": labels,
        "creationTimestamp": "2026-01-01T00:00:00Z",
        "annotations": {"ovn.kubernetes.io/logical_switch": subnet},
    }
    container = {
        "ports": [{"name": "health", "containerPort": PROBED}],
        "livenessProbe": {"httpGet": {"port": "health"}},
    }
    return convert({"metadata": metadata, "spec": {"nodeName": "n1", "containers": [container]}}, Pod)


def interface_ids(name, address="10.0.0.2/24"):
    return {"vendor": "kube-ovn", "pod_name": name, "pod_namespace": "shop", "iface-id": f"{name}.shop", "ip": address}


class Node:
    """A recorder whose Open vSwitch is the test."""

    def __init__(self, **limits):
        self.cluster = ClusterView("n1")
        self.cluster.replace(POD, {"shop/web": local_pod("web")})
        self.cluster.replace(SUBNET, {})
        metadata = {"name": "n1", "annotations": {"ovn.kubernetes.io/ip_address": JOIN_ADDRESS}}
        status = {"addresses": [{"type": "InternalIP", "address": NODE_ADDRESS}]}
        self.cluster.replace(NODE, {"n1": convert({"metadata": metadata, "status": status}, kube.Node)})
        self.world = World()
        switch = SimpleNamespace(
            subscribe=lambda listener: None,
            synced=lambda: asyncio.sleep(0),
            interfaces=lambda: [{"name": "veth", "external_ids": interface_ids("web")}],
        )
        machine = SimpleNamespace(world=self.world, wake=lambda: None)
        self.recorder = Recorder(cluster=self.cluster, switch=switch, machine=machine, limits=FlowLimits(**limits))

    def set_sampling(self, sampling):
        annotations = {SAMPLING: sampling.text()} if sampling else {}
        subnet = {"metadata": {"name": "net", "annotations": annotations}, "spec": {"gateway": GATEWAY}}
        self.cluster.apply(SUBNET, "net", convert(subnet, Subnet))

    @property
    def target(self):
        return self.world.get(TARGET, "")

    def send(self, *records, tunnel_key=TUNNEL_KEY, application=APPLICATION, fields=IPV4_TCP):
        host, port = self.target.split(":")
        domain = application << 24 | tunnel_key
        datagram = message(template(256, fields), a_set(256, *records), domain=domain, exported=int(time.time()))
        with socket.socket(type=socket.SOCK_DGRAM) as exporter:
            exporter.sendto(datagram, (host, int(port)))

    async def record(self, *records, fields=IPV4_TCP):
        expected = self.recorder.rings.added + len(records)
        self.send(*records, fields=fields)
        await until(lambda: self.recorder.rings.added == expected)

    async def answer(self, **request):
        status, body = await serving.answer(self.recorder, guard_with(200), msgspec.json.encode(Request(**request)))
        assert status == 200
        return msgspec.json.decode(body, type=Answer)

    async def metrics(self):
        families = {}

        async def family(name, _help, _labels, samples, kind="gauge"):
            families[name.removeprefix("ovnbridge_flow_")] = dict(samples)

        await serving.publish(self.recorder, SimpleNamespace(family=family))
        return families


def guard_with(status):
    async def guard(authorization, path, verb):
        return status

    return guard


@asynccontextmanager
async def recording(drop_one_in=1, **limits):
    node = Node(**limits)
    node.set_sampling(Sampling(mode="all", tunnel_key=TUNNEL_KEY, drop_one_in=drop_one_in))
    task = asyncio.create_task(node.recorder.run())
    try:
        await until(lambda: node.target)
        yield node
    finally:
        task.cancel()
