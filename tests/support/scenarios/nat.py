"""A VPC with an external port, and builders for the objects of NAT in OVN."""

from __future__ import annotations

from ovnbridge.compile.options import Options
from tests.support.cluster import ip, namespace, node, pod, settled, subnet, underlay, vpc

GATEWAY = "ovn.kubernetes.io/external-gw"
UNPATCHED = Options(vpc_source_routes=False)
GATEWAYS = tuple(node(f"n-{n}", f"192.168.0.1{n}", labels={GATEWAY: "true"}, chassis=f"c{n}") for n in (1, 2))
EXTERNAL = subnet(
    "external", vlan="v", cidrBlock="172.16.0.0/24,fd00:16::/64", excludeIps=["172.16.0.100..172.16.0.199"]
)
TENANT = (
    *GATEWAYS,
    *underlay(),
    EXTERNAL,
    vpc("blue", enableExternal=True),
    subnet("inside", vpc="blue", cidrBlock="10.70.0.0/24"),
    pod("app/web", "n-1", logical_switch="inside", ip_address="10.70.0.10", mac_address="02:00:00:00:00:10"),
    pod("app/db", "n-2", logical_switch="inside", ip_address="10.70.0.11"),
)


def tenant(*objects, options=UNPATCHED):
    joins = (ip("n-1", "join", "100.64.0.2"), ip("n-2", "join", "100.64.0.3"))
    return settled(namespace("app"), *joins, *TENANT, *objects, options=options)


def custom(kind, name, **spec):
    return {"kind": kind, "metadata": {"name": name}, "spec": spec}


def eip(name, number, **spec):
    return custom("OvnEip", name, v4Ip=f"172.16.0.{number}", **spec)


def fip(name, on, target="web.app", **spec):
    return custom("OvnFip", name, ovnEip=on, ipName=target, **spec)


def snat(name, on, **spec):
    return custom("OvnSnatRule", name, ovnEip=on, **(spec or {"vpcSubnet": "inside"}))


def dnat(name, on, port=8080, target="db.app", **spec):
    return custom(
        "OvnDnatRule", name, **{"ovnEip": on, "ipName": target, "externalPort": str(port), "internalPort": "80", **spec}
    )


def config(namespace="kube-system", **data):
    """The ConfigMap, with underscores for the dashes of its keys."""
    meta = {"name": "ovn-external-gw-config", "namespace": namespace}
    return {"kind": "ConfigMap", "metadata": meta, "data": {key.replace("_", "-"): text for key, text in data.items()}}


def created(cluster, kind, key, second):
    """Set the creation time of an object."""
    cluster.api.patch(kind, key, {"metadata": {"creationTimestamp": f"2025-01-01T00:00:{second:02}Z"}})


def rows(cluster, table, router):
    """Return the natural keys of a router's rows, without the router."""
    return {key[1:] for found, key in cluster.memory.row_keys() if found == table and key[0] == router}


def ready(cluster, kind, name, condition="Ready"):
    """Return whether a condition is true, and its message."""
    status = cluster.get(kind, name)["status"]
    (found,) = (one for one in status["conditions"] if one["type"] == condition)
    return found["status"] == "True", found.get("message", "")


def events(cluster, kind, key):
    return "\n".join(item.message for item in cluster.state.reactor.items(kind, key) if hasattr(item, "reason"))
