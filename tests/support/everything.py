"""A cluster in which every feature has an object, and edits of these objects for property tests."""

from __future__ import annotations

from typing import Any

from ovnbridge.compile.options import Options
from tests.support.cluster import Cluster, Json, merged, namespace, node, pod, subnet, underlay, vpc

OVN = "ovn.kubernetes.io/"
PORTS = [{"name": "http", "port": 80, "protocol": "TCP"}]


def options(tenancy: str) -> Options:
    """Return options that turn every feature on."""
    return Options(
        tenancy=tenancy, enable_anp=True, enable_lb_svc=True, image="ovnbridge", service_address_pool="public"
    )


def made(kind: str, key: str, notes: dict[str, str] | None = None, /, **spec: Any) -> Json:
    """Return an object. `key` is `namespace/name` or a name."""
    space, _, name = key.rpartition("/")
    meta = {"name": name, "annotations": notes or {}, **({"namespace": space} if space else {})}
    return {"kind": kind, "metadata": meta, "spec": spec}


def noted(obj: Json, notes: dict[str, str]) -> Json:
    """Return the object with annotations added."""
    found: Json = merged(obj, {"metadata": {"annotations": notes}})
    return found


def service(key: str, number: int, notes: dict[str, str] | None = None, /, **spec: Any) -> Json:
    """Return a Service with the cluster IP 10.96.0.`number`."""
    address = f"10.96.0.{number}"
    return made("Service", key, notes, **{"clusterIP": address, "clusterIPs": [address], "ports": PORTS, **spec})


def endpoints(of: str, address: str, target: str = "") -> Json:
    """Return a slice of the Service `of` with one endpoint. `target` is its pod in the same namespace."""
    space, _, name = of.partition("/")
    named = {"targetRef": {"kind": "Pod", "namespace": space, "name": target}} if target else {}
    return {
        "kind": "EndpointSlice",
        "metadata": {"name": f"{name}-1", "namespace": space, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": [address], "nodeName": "n-1", **named}],
        "ports": PORTS,
    }


def attachment(key: str, config: str) -> Json:
    """Return a NetworkAttachmentDefinition."""
    return made("NetworkAttachmentDefinition", key, config=config)


_ALL = {"ovnbridge.io/namespaces": "*"}
_DNS = {"coredns-vip": "10.96.0.3", "nad-name": "lan", "nad-provider": "lan.default.ovn"}
_ADMIN_RULE = {"name": "r", "action": "Allow", "from": [{"namespaces": {}}]}
_EIP = {"externalSubnet": "edge", "type": "nat", "v4Ip": "172.31.0.50"}

NETWORKS: tuple[Json, ...] = (
    noted(namespace("a"), {"ovnbridge.io/external-ips": "203.0.113.0/24", "ovnbridge.io/total-egress-rate": "100"}),
    *map(namespace, ("b", "default", "kube-system")),
    node("n-1", "192.168.0.11", labels={"net1.provider-network.kubernetes.io/ready": "true"}, chassis="c-1"),
    node("n-2", "192.168.0.12", chassis="c-2"),
    *underlay("vlan1"),
    vpc("v1", namespaces=["b"]),
    subnet("s1", cidrBlock="10.21.0.0/24", namespaces=["a"], enableDHCP=True, natOutgoing=True),
    subnet("s2", cidrBlock="10.22.0.0/24", vpc="v1", namespaces=["b"]),
    subnet("s3", cidrBlock="10.23.0.0/24", vlan="vlan1", u2oInterconnection=True),
    subnet("s4", cidrBlock="10.24.0.0/24", gatewayType="centralized", gatewayNode="n-1,n-2"),
    subnet("edge", cidrBlock="172.31.0.0/24", vpc="v1"),
    subnet("public", cidrBlock="198.51.100.0/24"),
    subnet("macvlan", cidrBlock="10.25.0.0/24", provider="macvlan.a"),
    subnet("second", cidrBlock="10.26.0.0/24", provider="second.a.ovn"),
    attachment("a/macvlan", '{"type":"macvlan","ipam":{"type":"kube-ovn"}}'),
    attachment("a/second", '{"type":"kube-ovn","provider":"second.a.ovn"}'),
    made("IPPool", "pool", subnet="s1", ips=["10.21.0.64/28"], namespaces=["a"], enableAddressSet=True),
    made("Vip", "spare", subnet="s1", namespace="a", v4ip="10.21.0.40"),
    made("SecurityGroup", "group", _ALL, allowSameGroupTraffic=True),
    made("NetworkClass", "standard", namespaceSelector={}, pools=[{"cidr": "10.128.0.0/12"}]),
    made("TenantNetwork", "a/extra", className="standard", subnets=[{"name": "data"}]),
    made("PublicAddress", "a/www", network="extra"),
    made("TenantVPN", "a/office", network="extra"),
    made("OvnEip", "outer", **_EIP),
    made("OvnEip", "v1-edge", **_EIP | {"type": "lrp", "v4Ip": "172.31.0.2"}),
)
WORKLOADS: tuple[Json, ...] = (
    pod("a/p0", "n-1", phase="Running", ip_address="10.21.0.5", security_groups="group", aaps="spare"),
    noted(pod("a/p1", "n-2"), {"k8s.v1.cni.cncf.io/networks": "macvlan,second"}),
    pod("a/p2", "n-1", logical_switch="s3"),
    pod("b/p0", "n-1", phase="Running", ip_address="10.22.0.5"),
    service("a/web", 10, externalIPs=["203.0.113.9"], internalTrafficPolicy="Local"),
    endpoints("a/web", "10.21.0.5", "p0"),
    service("a/outer", 11, type="LoadBalancer"),
    service("a/by-pod", 12, {f"{OVN}attachmentprovider": "macvlan.a"}, type="LoadBalancer"),
    service("b/web", 13),
    endpoints("b/web", "10.22.0.5", "p0"),
    made("SwitchLBRule", "r", namespace="b", vip="192.0.2.9", selector=["app:web"], ports=PORTS),
    endpoints("b/slr-r", "10.22.0.5", "p0"),
    made("RouterLBRule", "r", namespace="b", vpc="v1", ovnEip="outer", endpoints=["10.22.0.5"], ports=PORTS),
    {"kind": "ConfigMap", "metadata": {"name": "vpc-dns-config", "namespace": "kube-system"}, "data": _DNS},
    made("VpcDns", "d", vpc="v1", subnet="s2", replicas=1),
    made("NetworkPolicy", "a/deny", {f"{OVN}enable_log": "true"}, podSelector={}, policyTypes=["Ingress"]),
    made("AdminNetworkPolicy", "first", priority=5, subject={"namespaces": {}}, ingress=[_ADMIN_RULE]),
    made("StatefulSet", "a/db", replicas=1),
)


def everything(tenancy: str = "strict") -> Cluster:
    """Return a fully reconciled cluster with all these objects."""
    cluster = Cluster(options=options(tenancy))
    cluster.apply(*NETWORKS).run()
    cluster.apply(*WORKLOADS).run()
    return cluster
