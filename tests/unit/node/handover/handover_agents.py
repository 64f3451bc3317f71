"""Agents on loopback addresses, with real TLS. A dictionary stands for the Nodes, and another for each one's zones."""

from __future__ import annotations

from types import SimpleNamespace

from ovnbridge.engine.engine import Engine
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.resource import NODE, POD
from ovnbridge.node.cluster import ClusterView

JOIN_ADDRESS = "ovn.kubernetes.io/ip_address"
SERVER = "ovnbridge.io/handover-server"


class Agent:
    """What the handover needs of an agent: its cache, and the methods of its `Reporter`."""

    def __init__(self, nodes, name, address="127.0.0.1,fd00::2"):
        self.nodes = nodes
        self.cluster = ClusterView(name)
        self.engine = Engine(self.cluster.world, ())
        self.events = []
        self.writes = 0
        self.annotate({JOIN_ADDRESS: address})

    def annotate(self, values):
        name = self.cluster.node_name
        annotations = self.nodes[name] = self.nodes.get(name, {}) | values
        self.cluster.apply(NODE, name, convert({"metadata": {"name": name, "annotations": annotations}}, Node))

    def put_launcher(self, annotations, *, name="launcher", machine="vm", phase="Running"):
        if machine:
            annotations = annotations | {"ovn.kubernetes.io/virtualmachine": machine}
        metadata = {"namespace": "app", "name": name, "uid": "1", "annotations": annotations}
        pod = {"metadata": metadata, "spec": {"nodeName": self.cluster.node_name}, "status": {"phase": phase}}
        self.cluster.apply(POD, f"app/{name}", convert(pod, Pod))

    def of(self, pod):
        """As `PodPorts.of`."""
        port = f"{pod.metadata.annotation('ovn.kubernetes.io/virtualmachine')}.app"
        return {"tap": SimpleNamespace(ids={"iface-id": port, "ip": "fd00::5,10.16.0.5"})}

    async def annotate_node(self, values):
        self.writes += 1
        self.annotate(values)

    async def node_annotation(self, node, name):
        return self.nodes.get(node, {}).get(name, "")

    def pod_event(self, namespace, pod, uid, *, kind, reason, message):
        self.events.append(f"{kind} {reason} {namespace}/{pod} {uid}: {message}")
