"""Two VPCs with cluster access and equal addresses, for tests without a lab."""

from __future__ import annotations

from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY
from ovnbridge.node.compile.options import HOST_ADDRESSES, HOST_NETWORKS, OPTIONS, TUNNEL_ENDS, NodeOptions
from ovnbridge.node.compile.switch import PodPort
from ovnbridge.node.names import nic_names, pod_ids
from tests.support.cluster import namespace, node, pod, subnet, vpc

NODES = {"n-1": "192.168.0.11", "n-2": "192.168.0.12"}
WEB = "10.40.0.10"
CLIENT = "10.40.0.11"
DNS_POD = "10.16.0.53"
CLUSTER_IPS = {"kube-system": "10.96.0.10", "red": "10.96.40.2", "blue": "10.96.40.3", "plain": "10.96.40.1"}
NODE_PORTS = {"red": 30402, "blue": 30403, "plain": 30401}


def annotated(obj, **annotations):
    """Return an object with more annotations of the group ovnbridge.io."""
    more = {f"ovnbridge.io/{name.replace('_', '-')}": value for name, value in annotations.items()}
    return obj | {"metadata": obj["metadata"] | {"annotations": obj["metadata"].get("annotations", {}) | more}}


def connected(name, **spec):
    return annotated(vpc(name, namespaces=[name], **spec), cluster_access="true")


def network(name, cidr="10.40.0.0/24", **spec):
    return subnet(f"{name}-net", vpc=name, cidrBlock=cidr, namespaces=[name], **{"natOutgoing": True, **spec})


def running(key, on, address, **container):
    made = pod(key, on, spec={"containers": [{"name": "c", **container}]}, ip_address=address)
    made["metadata"]["labels"] = {"app": key.partition("/")[2]}
    return made | {"status": {"phase": "Running", "podIPs": [{"ip": address}]}}


def service(space, name="web", port=80, protocol="TCP", **spec):
    ports = [{"name": "p", "port": port, "protocol": protocol, "nodePort": NODE_PORTS.get(space, 0)}]
    cluster_ip = CLUSTER_IPS[space]
    spec = {"clusterIP": cluster_ip, "clusterIPs": [cluster_ip], "ports": ports, "selector": {"app": name}, **spec}
    return {"kind": "Service", "metadata": {"name": name, "namespace": space}, "spec": spec}


def endpoints(space, name, *pods, port=8080, protocol="TCP"):
    """`pods` are triples of a name, a node and an address."""
    listed = [
        {"addresses": [address], "nodeName": on, "targetRef": {"kind": "Pod", "name": pod_name, "namespace": space}}
        for pod_name, on, address in pods
    ]
    metadata = {"name": name, "namespace": space, "labels": {"kubernetes.io/service-name": name}}
    ports = [{"name": "p", "port": port, "protocol": protocol}]
    return {"kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4", "endpoints": listed, "ports": ports}


def _named_namespace(name):
    return namespace(name, **{"kubernetes.io/metadata.name": name})


def _tenant(name):
    return (
        _named_namespace(name),
        connected(name),
        network(name),
        running(f"{name}/web", "n-2", WEB),
        running(f"{name}/client", "n-1", CLIENT),
        service(name),
        endpoints(name, "web", ("web", "n-2", WEB)),
    )


TWINS = (
    *(node(name, address) for name, address in NODES.items()),
    *map(_named_namespace, ("plain", "kube-system")),
    running("kube-system/kube-dns", "n-2", DNS_POD, ports=[{"name": "dns", "containerPort": 5353, "protocol": "UDP"}]),
    service("kube-system", "kube-dns", 53, "UDP"),
    endpoints("kube-system", "kube-dns", ("kube-dns", "n-2", DNS_POD), port=5353, protocol="UDP"),
    running("plain/web", "n-1", "10.16.0.80"),
    service("plain"),
    endpoints("plain", "web", ("web", "n-1", "10.16.0.80")),
    *_tenant("red"),
    *_tenant("blue"),
)


def agent(cluster, name, *forged, features=WITHOUT_KUBE_PROXY):
    """Return the engine of a node's agent. `forged` are objects that the controller has not corrected yet."""
    world = World(features.indexes, features.tables)
    world.put(OPTIONS, "", NodeOptions(node_name=name, service_cidrs=("10.96.0.0/12",)))
    world.put(HOST_ADDRESSES, "", (NODES[name],))
    world.put(HOST_NETWORKS, "", (f"{NODES[name]}/24",))
    world.replace(TUNNEL_ENDS, {address: True for other, address in NODES.items() if other != name})
    types = {kind.resource.kind: kind.type for kind in features.kinds}
    for obj in (*cluster.api.objects.values(), *forged):
        kind = obj["kind"]
        if kind in types and (kind != "Pod" or obj["spec"]["nodeName"] == name):
            value = convert(obj, types[kind])
            world.put(kind, value.metadata.key, value)
            if kind == "Pod" and value.status.pod_ips:
                _connect(world, value)
    engine = Engine(world, features.units)
    engine.settle()
    return engine


def _connect(world, value):
    meta = value.metadata
    ips = [entry.ip for entry in value.status.pod_ips]
    ids = pod_ids(port=f"{meta.name}.{meta.namespace}", owner=meta.name, namespace=meta.namespace, netns="", ips=ips)
    world.put("PodPort", nic_names(f"{meta.namespace[:5]}{meta.name}".ljust(12, "0"), "eth0")[0], PodPort(ids))
