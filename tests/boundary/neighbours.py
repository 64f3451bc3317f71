"""A dual-stack cluster whose users mind their own business, with what Kubernetes and the kubelets would add."""

from __future__ import annotations

import hashlib

from ovnbridge.compile.options import Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY
from ovnbridge.node.compile.access import links
from ovnbridge.node.compile.options import HOST_ADDRESSES, HOST_NETWORKS, OPTIONS, TUNNEL_ENDS, NodeOptions
from ovnbridge.node.compile.switch import PodPort
from ovnbridge.node.dataplane.tables import wanted_rows
from ovnbridge.node.names import link_number, nic_names, pod_ids
from ovnbridge.operations.policy.check import check
from tests.support.cluster import Cluster, merged, namespace, node, subnet, underlay
from tests.support.paths import checker_of
from tests.support.scenarios.cluster_access import annotated
from tests.support.scenarios.tenant_networks import APPS, REQUIRED, network, network_class

NODES = {"n-1": ("172.30.0.11", "fd00:172:30::11"), "n-2": ("172.30.0.12", "fd00:172:30::12")}
NODE_NETWORK = ("172.30.0.0/24", "fd00:172:30::/64")
PODS = ("10.16.0.0/16", "fd00:10:16::/112")
JOIN = ("100.64.0.0/16", "fd00:100:64::/112")
SERVICES = ("10.96.0.0/12", "fd00:10:96::/112")
EXTERNAL = ("172.31.0.0/24", "fd00:172:31::/112")
CHOSEN = ("192.168.10.0/24", "fd00:192:168:10::/112")
OFFICE = ("192.168.77.0/24", "fd00:192:168:77::/112")
"""A network outside the cluster, in the range from which tenants may choose."""
FROM_POOL = {"ovn.kubernetes.io/service_external_ip_from_subnet": "public"}
PROBE = {"readinessProbe": {"httpGet": {"port": 80}}}
MANAGED = {"endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"}


def thing(kind, key, annotations=None, labels=None, **fields):
    space, _, name = key.rpartition("/")
    metadata = {"name": name, "namespace": space, "annotations": annotations or {}, "labels": labels or {}}
    return {"kind": kind, "metadata": metadata, **fields}


def named(name, **labels):
    return namespace(name, **{"kubernetes.io/metadata.name": name}, **labels)


def pod(key, on="n-1", annotations=None, **container):
    spec = {"nodeName": on, "containers": [{"name": "c", **container}]}
    return thing("Pod", key, annotations, {"app": key.partition("/")[2]}, spec=spec, status={"phase": "Pending"})


def cluster_ips(number):
    return [f"10.96.0.{number}", f"fd00:10:96::{number}"]


def service(key, number, annotations=None, port=80, protocol="TCP", **spec):
    """The API server allocates the cluster IPs and the node port. Here they follow from the number."""
    ports = [{"name": "p", "port": port, "protocol": protocol, "nodePort": 30000 + number}]
    addresses = {"clusterIP": cluster_ips(number)[0], "clusterIPs": cluster_ips(number)}
    defaults = {"type": "NodePort", "ports": ports, "selector": {"app": key.partition("/")[2]}}
    return thing("Service", key, annotations, spec={**addresses, **defaults, **spec})


def endpoint_slice(service_key, host, port=80, protocol="TCP", labels=None, **endpoint):
    family = "IPv6" if ":" in host else "IPv4"
    labels = {"kubernetes.io/service-name": service_key.partition("/")[2], **(labels or {})}
    ports = [{"name": "p", "port": port, "protocol": protocol}]
    key = f"{service_key}-{hashlib.sha256(host.encode()).hexdigest()[:5]}"
    endpoints = [{"addresses": [host], **endpoint}]
    return thing("EndpointSlice", key, None, labels, addressType=family, ports=ports, endpoints=endpoints)


def policy(key, **spec):
    return thing("NetworkPolicy", key, spec={"podSelector": {}, **spec})


def lease_of(cluster, pod_key):
    space, _, name = pod_key.partition("/")
    return cluster.api.objects.get(("IP", f"{name}.{space}"), {}).get("spec")


def addresses_of(cluster, pod_key):
    lease = lease_of(cluster, pod_key)
    return lease["ipAddress"].split(",") if lease else []


def start(cluster, *keys):
    """Let pods run, and fill the slices of the Services of their names."""
    for key in keys:
        hosts = addresses_of(cluster, key)
        if hosts:
            cluster.api.patch("Pod", key, {"status": {"phase": "Running", "podIPs": [{"ip": host} for host in hosts]}})
        spec = cluster.api.objects.get(("Service", key), {}).get("spec", {})
        if spec.get("selector"):
            where = {
                "nodeName": cluster.get("Pod", key)["spec"]["nodeName"],
                "targetRef": {"kind": "Pod", "name": key.partition("/")[2]},
            }
            protocol = spec["ports"][0]["protocol"]
            cluster.apply(*(endpoint_slice(key, host, 80, protocol, MANAGED, **where) for host in hosts))
    cluster.run()
    return cluster


def standard_class(**spec):
    pools = [{"cidr": "10.128.0.0/12"}, {"cidr": "fd00:10:128::/96", "defaultPrefixLength": 112}]
    return network_class(pools=pools, allowedCIDRs=["192.168.0.0/16", "fd00:192:168::/48"], **spec)


def selecting(space):
    return {"matchLabels": {"kubernetes.io/metadata.name": space}}


def platform(space, **selectors):
    return {"pods": [{"namespaceSelector": selecting(space), **selectors}]}


def condition(cluster, kind, key, name):
    return next((found for found in cluster.get(kind, key)["status"]["conditions"] if found["type"] == name), None)


def _host_networks(name):
    return tuple(f"{host}/{cidr.partition('/')[2]}" for host, cidr in zip(NODES[name], NODE_NETWORK))


def _node(name):
    made = node(name, *NODES[name], chassis=f"c{name}", labels={"ovn.kubernetes.io/external-gw": "true"})
    return annotated(made, host_addresses=",".join(_host_networks(name)))


def neighbours(*more, **flags):
    """`shop` has an allocated CIDR and SNAT, `blog` a chosen CIDR, and `plain` is in the default VPC."""
    cidrs = {"default_cidr": PODS, "node_switch_cidr": JOIN}
    options = Options(
        tenancy="strict",
        enable_anp=True,
        service_cidrs=SERVICES,
        **flags,
        **{name: ",".join(pair) for name, pair in cidrs.items()},
    )
    pool = subnet("public", provider="lb.pool", cidrBlock=NODE_NETWORK[0], excludeIps=["172.30.0.1..172.30.0.199"])
    cluster = Cluster(options=options)
    cluster.apply(
        *map(_node, NODES),
        *underlay(),
        subnet("external", cidrBlock=",".join(EXTERNAL), vlan="v"),
        annotated(pool, namespaces="*"),
        standard_class(),
        *(named(name, **REQUIRED) for name in ("shop", "blog", "evil")),
        *map(named, ("plain", "kube-system")),
        network("shop/main", egress="Dedicated"),
        network("blog/main", APPS | {"cidr": ",".join(CHOSEN)}, egress="Node"),
    ).run()
    servers = {"shop/web": "n-1", "blog/web": "n-1", "plain/web": "n-2", "kube-system/kube-dns": "n-2"}
    cluster.apply(
        *(pod(key, on, ports=[{"name": "http", "containerPort": 80}], **PROBE) for key, on in servers.items()),
        service("shop/web", 21, FROM_POOL, type="LoadBalancer"),
        service("blog/web", 22),
        service("plain/web", 23, FROM_POOL, type="LoadBalancer"),
        service("kube-system/kube-dns", 10, port=53, protocol="UDP"),
    ).run()
    start(cluster, *servers).apply(*more).run()
    return cluster


def agent(cluster, name, edits=None, features=WITHOUT_KUBE_PROXY):
    """Return a node's engine. `edits` has annotations by kind and key, which the controller has not restored yet."""
    world = World(features.indexes)
    world.put(OPTIONS, "", NodeOptions(node_name=name, service_cidrs=SERVICES))
    world.put(HOST_ADDRESSES, "", NODES[name])
    world.put(HOST_NETWORKS, "", _host_networks(name))
    world.replace(TUNNEL_ENDS, {host: True for other, hosts in NODES.items() if other != name for host in hosts})
    types = {kind.resource.kind: kind.type for kind in features.kinds}
    for (kind, key), stored in cluster.api.objects.items():
        if kind in types and (kind != "Pod" or stored["spec"]["nodeName"] == name):
            edited = merged(stored, {"metadata": {"annotations": (edits or {}).get((kind, key), {})}})
            world.put(kind, key, convert(edited, types[kind]))
            if kind == "Pod" and stored["status"].get("podIPs"):
                _connect(world, key, lease_of(cluster, key))
    engine = Engine(world, features.units)
    engine.settle()
    for interface, columns in wanted_rows(engine.desired, "Interface").items():
        if link_number(interface):
            world.put(links.FACT.kind, *links.FACT.fact("", interface, {**columns, "ifindex": 1}))
    engine.settle()
    return engine


def host_interface(pod_key):
    return nic_names(hashlib.sha256(pod_key.encode()).hexdigest(), "eth0")[0]


def _connect(world, key, lease):
    space, _, name = key.partition("/")
    ids = pod_ids(port=f"{name}.{space}", owner=name, namespace=space, netns="", ips=lease["ipAddress"].split(","))
    confirmed = {"pod_subnet": lease["subnet"], "pod_mac": lease["macAddress"]}
    world.put("PodPort", host_interface(key), PodPort(ids | confirmed))


def is_allowed(cluster, source, target, port="80", protocol="tcp"):
    """Follow a packet through the desired rows of OVN and of the nodes."""
    return check(checker_of(cluster), source, target, f"{protocol}/{port}").value.allowed


def annotate(cluster, kind, key, **annotations):
    cluster.api.patch(kind, key, annotated({"metadata": {}}, **annotations))
    cluster.run()


def elements(engine, name):
    members = engine.desired.members("NftSet", name) or engine.desired.members("NftMap", name)
    return set(members.get("elements", ()))


def rules_of(engine, chain):
    return engine.desired.row("NftChain", chain).columns["rules"].splitlines()
