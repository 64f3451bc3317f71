"""Fills a lab of two nodes with the default VPC's pods and three tenants, and names the paths between them.

Each namespace has `client` on node1 and `far` on node2. node2 is the gateway of the tenant with a dedicated address.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge_lab.dataplane.paths import Path
from ovnbridge_lab.dataplane.places import UNFILTERED_BRIDGES, Place
from ovnbridge_lab.lab import Lab
from ovnbridge_lab.namespaces import NETNS_DIRECTORY
from ovnbridge_lab.options import Network

DUAL_STACK: Final = Network(
    pods="10.16.0.0/16,fd00:10:16::/112",
    join="100.64.0.0/16,fd00:100:64::/112",
    services="10.96.0.0/12,fd00:10:96::/112",
)
OUTSIDE: Final = "203.0.113.10"
NODE1: Final = "172.30.0.101"
EGRESS: Final = {"blue": "Node", "red": "Node", "green": "Dedicated"}
CLASS: Final = "teams"
CLUSTER_IPS: Final = {
    "plain/far": "10.96.7.1",
    "plain/near": "10.96.7.2",
    "plain/shared": "10.96.7.3",
    "blue/far": "10.96.7.4",
    "red/far": "10.96.7.5",
    "blue/nobody": "10.96.7.6",
    "plain/own": "10.96.7.7",
}
NODE_PORTS: Final = {"plain/far": 30701, "plain/near": 30702, "blue/far": 30704}
_PATIENCE_SECONDS: Final = 300
_Object = dict[str, Any]


def service_port(key: str) -> int:
    """Return the port of a Service and of its pod."""
    return 7000 + list(CLUSTER_IPS).index(key)


def _object(version: str, kind: str, key: str, spec: Mapping[str, Any] | None = None, **metadata: Any) -> _Object:
    namespace, _, name = key.rpartition("/")
    metadata |= {"name": name, **({"namespace": namespace} if namespace else {})}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **({"spec": spec} if spec else {})}


def pod(key: str, node: str) -> _Object:
    """Return a pod that does nothing, with its name as the label `name`."""
    spec = {"nodeName": node, "containers": [{"name": "main", "image": "pause", "command": ["sleep", "infinity"]}]}
    return _object("v1", "Pod", key, spec, labels={"name": key.partition("/")[2]})


def _service(key: str) -> _Object:
    name = key.partition("/")[2]
    port = {"port": service_port(key), **({"nodePort": NODE_PORTS[key]} if key in NODE_PORTS else {})}
    spec = {
        "type": "NodePort" if key in NODE_PORTS else "ClusterIP",
        "clusterIP": CLUSTER_IPS[key],
        "selector": {"name": "far" if name in ("shared", "own") else name},
        "ports": [{**port, "name": protocol.lower(), "protocol": protocol} for protocol in ("TCP", "UDP")],
    }
    return _object("v1", "Service", key, spec, annotations={"ovnbridge.io/namespaces": "*"} if name == "shared" else {})


def _administrators_objects() -> Iterator[_Object]:
    yield from (_object("v1", "Namespace", name) for name in ("plain", "guarded", "ingress"))
    yield _object("kubeovn.io/v1", "ProviderNetwork", "uplink", {"defaultInterface": "eth1"})
    yield _object("kubeovn.io/v1", "Vlan", "uplink", {"provider": "uplink", "id": 0})
    external = {"vlan": "uplink", "cidrBlock": "172.31.0.0/24", "excludeIps": ["172.31.0.1..172.31.0.127"]}
    yield _object("kubeovn.io/v1", "Subnet", "external", external)
    platform = {"pods": [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "ingress"}}}]}
    egress = {"egressModes": ["Node", "Dedicated"], "externalSubnet": "external"}
    rules = {"namespaceSelector": {}, "pools": [{"cidr": "10.128.0.0/12"}], "platform": platform, **egress}
    yield _object("ovnbridge.io/v1alpha1", "NetworkClass", CLASS, rules)


def _tenants() -> Iterator[_Object]:
    for name, egress in EGRESS.items():
        yield _object("v1", "Namespace", name, labels={"ovnbridge.io/tenant-network": "required"})
        spec = {"className": CLASS, "egress": egress, "subnets": [{"name": "apps", "primary": True}]}
        yield _object("ovnbridge.io/v1alpha1", "TenantNetwork", f"{name}/main", {**spec, "imports": ["plain/shared"]})


def _workloads() -> Iterator[_Object]:
    for namespace in ("plain", "guarded", *EGRESS):
        yield from (pod(f"{namespace}/client", "node1"), pod(f"{namespace}/far", "node2"))
    yield from (pod("plain/near", "node1"), pod("ingress/client", "node1"))
    yield from map(_service, CLUSTER_IPS)
    policy: _Object = {"podSelector": {}, "ingress": [{"from": [{"podSelector": {}}]}]}
    yield _object("networking.k8s.io/v1", "NetworkPolicy", "guarded/own", policy)


class Site:
    """The pods and hosts of such a lab."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self._sandboxes: Mapping[str, Mapping[str, Any]] = {}

    async def fill(self) -> None:
        """Create all objects, and wait until the nodes forward by them."""
        await self.lab.kubectl("label", "node", "node2", "ovn.kubernetes.io/external-gw=true")
        await self.apply(*_administrators_objects())
        await self.lab.kubectl("wait", "--for=condition=Ready", "--timeout=120s", "networkclass", CLASS, timeout=130)
        await self.apply(*_tenants())
        await self.add(*_workloads())
        if self.lab.options.datapath == "kernel":
            # The lab's router computes checksums for the userspace datapath, and so cuts each large packet.
            self["fabric"].shell(f"{UNFILTERED_BRIDGES}; ethtool -K underlay tx on; ethtool -K external tx on")
            self["outside"].shell("ethtool -K eth0 tx on")

    async def apply(self, *objects: _Object) -> None:
        """Create or change objects."""
        await self.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    async def add(self, *objects: _Object) -> None:
        """Create objects, and wait for their pods."""
        await self.apply(*objects)
        await self.lab.wait_pods(timeout=_PATIENCE_SECONDS)
        await self.lab.settle()
        self._sandboxes = await self.lab.remote.sandboxes()

    async def set_limits(self, **limits: int | str) -> None:
        """Replace the class's limits, and wait until they are in force."""
        patch = json.dumps([{"op": "add", "path": "/spec/limits", "value": limits}])
        await self.lab.kubectl("patch", "networkclass", CLASS, "--type=json", "-p", patch)
        await self.lab.settle()

    def __getitem__(self, name: str) -> Place:
        """Return a pod by `namespace/name`, or a machine."""
        netns = self._sandboxes[name]["netns"] if "/" in name else name
        return Place(f"/proc/{self.lab.remote.supervisor}/root{NETNS_DIRECTORY / netns}")

    def address(self, key: str, version: int = 4) -> str:
        """Return a pod's address."""
        return str(next(host for host in self._sandboxes[key]["addresses"] if (":" in host) == (version == 6)))

    async def tunnel_settings(self, node: str) -> dict[str, Any]:
        """Return the record of a node's tunnel."""
        annotation = r"jsonpath={.metadata.annotations.ovnbridge\.io/tunnel-settings}"
        return dict(json.loads(await self.lab.kubectl("get", "node", node, "-o", annotation) or "{}"))

    async def upcalls(self) -> int:
        """Return how many packets the nodes' datapaths had no flow for."""
        shown = [await self.lab.appctl(node, "ovs-vswitchd", "dpctl/show") for node in self.lab.node_names]
        return sum(map(int, re.findall(r"missed:(\d+)", "".join(shown))))

    def paths(self) -> dict[str, Path]:
        """Return each kind of path by its name."""

        def to_pod(name: str, client: str, server: str, port: int, version: int = 4) -> Path:
            return Path(name, self[client], self[server], self.address(server, version), port)

        def to_service(name: str, client: str, service: str, server: str = "") -> Path:
            return Path(name, self[client], self[server or service], CLUSTER_IPS[service], service_port(service))

        def to_node_port(name: str, service: str) -> Path:
            return Path(name, self["outside"], self[service], NODE1, NODE_PORTS[service], service_port(service))

        def to_outside(name: str, client: str, port: int) -> Path:
            return Path(name, self[client], self["outside"], OUTSIDE, port)

        paths = [
            to_pod("pods_one_node", "plain/client", "plain/near", 7101),
            to_pod("pods_two_nodes", "plain/client", "plain/far", 7102),
            to_service("cluster_ip", "plain/client", "plain/own", "plain/far"),
            to_pod("network_policy", "guarded/client", "guarded/far", 7103),
            to_outside("nat_outgoing", "plain/client", 7104),
            to_node_port("node_port_local", "plain/near"),
            to_node_port("node_port_remote", "plain/far"),
            to_pod("tenant_pods", "blue/client", "blue/far", 7105),
            to_service("tenant_shared_service", "blue/client", "plain/shared", "plain/far"),
            to_outside("tenant_egress_node", "blue/client", 7106),
            to_outside("tenant_egress_dedicated", "green/client", 7107),
            to_pod("platform_to_tenant", "ingress/client", "blue/far", 7108),
        ]
        if ":" in self.lab.options.network.pods:
            paths.append(to_pod("pods_two_nodes_ipv6", "plain/client", "plain/far", 7109, version=6))
        return {path.name: path for path in paths}
