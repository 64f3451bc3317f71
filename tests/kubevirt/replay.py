"""Feeds recorded events to a controller, and reads what it and the agents make of them."""

import copy

from ovnbridge.compile.options import Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.service import ANNOUNCED_BY, chosen
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY, service_chains
from ovnbridge.node.compile.access import aliases
from ovnbridge.node.compile.options import OPTIONS, NodeOptions
from tests.boundary.neighbours import FROM_POOL, thing
from tests.cluster.machines import attachment
from tests.kubevirt.recordings import INSTANCE, events, is_ready
from tests.support.cluster import Cluster, key_of, namespace, node, subnet
from tests.support.scenarios.cluster_access import annotated
from tests.support.scenarios.tenant_networks import APPS, REQUIRED, network, network_class

NODES = ("node1", "node2")
KINDS = ("VirtualMachine", INSTANCE, "Pod", "EndpointSlice")
CLUSTER_IP = "10.96.0.70"


def is_ours(key):
    return "ovn.kubernetes.io/" in key or "ovnbridge.io/" in key


class Replay:
    """One machine behind a LoadBalancer with `externalTrafficPolicy: Local`."""

    def __init__(self, name):
        lease = next(e.object for e in events(f"{name}-") if e.kind == "IP" and key_of(e.object)[1].count(".") == 1)
        self.address, space = lease["spec"]["ipAddress"], lease["spec"]["namespace"]
        self.key, self.port = f"{space}/{name}", f"{name}.{space}"
        ports = [{"name": "h", "protocol": "TCP", "port": 80, "nodePort": 30070}]
        spec = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "selector": {"app": name}, "ports": ports}
        self.cluster = Cluster(options=Options(tenancy="strict"))
        self.cluster.apply(
            *(node(host, f"172.30.0.10{host[-1]}", chassis=host) for host in NODES),
            namespace("machines"),
            namespace("store", **REQUIRED),
            subnet("machines", cidrBlock="10.70.0.0/24", enableDHCP=True, namespaces=["machines"]),
            *attachment("blue", "machines", "10.77.0.0/24"),
            annotated(subnet("public", provider="lb.pool", cidrBlock="172.29.0.0/24"), namespaces="*"),
            network_class(),
            network("store/main", APPS),
        ).run()
        self.cluster.apply(
            network("store/main", APPS, {"name": "db"}),
            thing("Service", self.key, FROM_POOL, spec={"clusterIP": CLUSTER_IP, **spec}),
        ).run()
        # Other workloads had the lower addresses. Only the first launcher asks for the recorded one.
        self._request = {"ovn.kubernetes.io/ip_address": self.address}

    def deliver(self, event):
        """Store an event's object with this controller's annotations in place of the recorded ones."""
        api, at = self.cluster.api, key_of(event.object)
        stored = copy.deepcopy(event.object)
        if event.kind == "Pod":
            ours = api.objects[at]["metadata"]["annotations"] if at in api.objects else self._request
            theirs = {key: text for key, text in stored["metadata"]["annotations"].items() if not is_ours(key)}
            stored["metadata"]["annotations"] = theirs | {key: ours[key] for key in filter(is_ours, ours)}
            stored["metadata"]["finalizers"] = ["kubelet"]
            self._request = {}
        api.objects[at] = stored
        if event.type == "DELETED":
            del api.objects[at]
        api.events.append((*at, api.objects.get(at)))
        self.cluster.run()

    def rows(self, table):
        of_table = self.cluster.memory.snapshot(lambda name, _: name == table)
        return {key: dict(rows[0]) for (_, key), rows in of_table.items()}

    def backends_in_ovn(self):
        backends = (dict(row.get("vips") or {}).get(f"{CLUSTER_IP}:80") for row in self.rows("Load_Balancer").values())
        return set(filter(None, backends))

    def agent(self, name):
        world = World(WITHOUT_KUBE_PROXY.indexes)
        world.put(OPTIONS, "", NodeOptions(node_name=name))
        types = {kind.resource.kind: kind.type for kind in WITHOUT_KUBE_PROXY.kinds}
        for (kind, key), stored in self.cluster.api.objects.items():
            if kind in ("Service", "EndpointSlice"):
                world.put(kind, key, convert(stored, types[kind]))
        return Reader(Engine(world, ()))

    def serving_nodes(self):
        """Return the nodes whose agents have a local backend."""
        local = {name: service_chains.endpoints(self.agent(name), self.key)[1] for name in NODES}
        return [name for name in NODES if chosen(local[name], 4, "h", "TCP")]

    def check_serving(self, nodes):
        cluster = self.cluster
        assert cluster.get("IP", self.port)["spec"]["ipAddress"] == self.address
        assert self.backends_in_ovn() == {f"{self.address}:80"}
        (serving,) = self.serving_nodes()
        assert serving in nodes
        pods = [stored for (kind, _), stored in cluster.api.objects.items() if kind == "Pod"]
        running = [pod["spec"]["nodeName"] for pod in pods if pod["status"]["phase"] == "Running"]
        requested = dict(cluster.row("Logical_Switch_Port", self.port)["options"]).get("requested-chassis")
        # A port that was created before its pod had a node requests no chassis, until a second launcher exists.
        assert serving in requested.split(",") if requested else running == [serving]
        assert cluster.get("Service", self.key)["metadata"]["annotations"][ANNOUNCED_BY] == serving
        assert {endpoint.node for endpoint in aliases.of_service(self.agent("node1"), self.key)} == {serving}


def guest_nodes(changes):
    """Yield after each event the node of a guest that has been ready and is not being stopped, or else None."""
    running = None
    stopped = set()
    for event in changes:
        meta, status = event.object["metadata"], event.object.get("status", {})
        if event.kind == INSTANCE:
            state = status.get("migrationState", {})
            if meta.get("deletionTimestamp") or status.get("phase") != "Running" or meta["uid"] in stopped:
                running = None
            elif running or is_ready(event.object):
                running = state["targetNode"] if state.get("targetNodeDomainReadyTimestamp") else status["nodeName"]
        elif event.kind == "Pod" and meta.get("deletionTimestamp") and is_ready(event.object):
            running = None
            stopped.add(meta["ownerReferences"][0]["uid"])
        yield running


def inputs(prefix):
    return [event for event in events(prefix) if event.kind in KINDS]
