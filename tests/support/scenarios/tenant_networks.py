"""NetworkClasses and TenantNetworks, a cluster for them, and readers of what they generate."""

from __future__ import annotations

from ovnbridge.compile.options import Options
from ovnbridge.engine.items import Event
from tests.support.cluster import Cluster, namespace, node, subnet, underlay

API_VERSION = "ovnbridge.io/v1alpha1"
REQUIRED = {"ovnbridge.io/tenant-network": "required"}
OWNER_UID = "ovnbridge.io/owner-uid"
APPS = {"name": "apps", "primary": True}


def network_class(name="standard", **spec):
    """A field with the value None is left out."""
    defaults = {
        "namespaceSelector": {"matchLabels": REQUIRED},
        "pools": [{"cidr": "10.128.0.0/12", "minPrefixLength": 22}],
        "allowedCIDRs": ["192.168.0.0/16"],
        "egressModes": ["Node", "Dedicated"],
        "externalSubnet": "external",
    }
    fields = {field: value for field, value in (defaults | spec).items() if value is not None}
    return {"apiVersion": API_VERSION, "kind": "NetworkClass", "metadata": {"name": name}, "spec": fields}


OPEN_CLASS = network_class(publicAddresses=True, vpn=True, peering={})


def ordered(kind, key, **spec):
    """A PublicAddress or a TenantVPN."""
    return _tenant_network(key, spec) | {"kind": kind}


def peers(*keys, **more):
    return [dict(zip(("namespace", "name"), key.split("/"), strict=True), **more) for key in keys]


def _tenant_network(key, spec):
    space, _, name = key.partition("/")
    metadata = {"name": name, "namespace": space}
    return {"apiVersion": API_VERSION, "kind": "TenantNetwork", "metadata": metadata, "spec": spec}


def network(key, *entries, **spec):
    """A network of the class `standard`. Without entries, it has the primary subnet `apps`."""
    return _tenant_network(key, {"className": "standard", "subnets": list(entries or [APPS]), **spec})


def guest(key, host, spec=None, **join):
    space, _, name = host.partition("/")
    return _tenant_network(key, {"join": {"namespace": space, "name": name, **join}, **(spec or {})})


def tenant(name):
    return {"apiVersion": "v1", **namespace(name, **REQUIRED)}


BASE = (
    node("n-1", "192.168.0.11", chassis="c-1", labels={"ovn.kubernetes.io/external-gw": "true"}),
    *underlay(),
    subnet("external", cidrBlock="172.31.0.0/21", vlan="v"),
    network_class(),
    tenant("shop"),
    tenant("blog"),
    namespace("plain"),
)


def condition(cluster, key, name, kind="TenantNetwork"):
    (found,) = (one for one in cluster.get(kind, key)["status"]["conditions"] if one["type"] == name)
    return found["reason"], found.get("message", "")


def tenant_cluster(*objects):
    """Return a settled cluster with strict tenancy, `BASE`, and then these objects."""
    cluster = Cluster(options=Options(tenancy="strict", port_security=True, image="ovnbridge"))
    cluster.apply(*BASE).run()
    cluster.apply(*objects).run()
    return cluster


def generated(cluster, kind=""):
    """Return the kind and key of each object with an owner's label."""
    objects = cluster.api.objects.items()
    return sorted(at for at, obj in objects if OWNER_UID in obj["metadata"].get("labels", {}) and kind in ("", at[0]))


def status(cluster, key):
    return cluster.get("TenantNetwork", key)["status"]


def ready(cluster, key, kind="TenantNetwork"):
    """Return the reason and the message of the condition Ready. The reason of a true one is `True`."""
    (condition,) = (one for one in cluster.get(kind, key)["status"]["conditions"] if one["type"] == "Ready")
    return ("True", "") if condition["status"] == "True" else (condition["reason"], condition["message"])


def cidrs(cluster, key):
    return {entry["name"]: entry["cidr"] for entry in status(cluster, key)["subnets"]}


def vpc_of(cluster, key):
    return cluster.get("Vpc", status(cluster, key)["vpc"])


def subnet_of(cluster, key, name="apps"):
    (entry,) = (entry for entry in status(cluster, key)["subnets"] if entry["name"] == name)
    return cluster.get("Subnet", entry["subnet"])


def address_of(cluster, pod, provider="ovn"):
    annotations = cluster.get("Pod", pod)["metadata"].get("annotations", {})
    is_allocated = annotations.get(f"{provider}.kubernetes.io/allocated") == "true"
    return annotations[f"{provider}.kubernetes.io/ip_address"] if is_allocated else None


def warnings(cluster, kind, key):
    items = cluster.state.reactor.items(kind, key)
    return {item.reason: item.message for item in items if isinstance(item, Event) and item.type == "Warning"}
