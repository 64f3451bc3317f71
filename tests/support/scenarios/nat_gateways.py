"""A VPC with a NAT gateway, and stand-ins for the StatefulSet controller and the node agent."""

from __future__ import annotations

from typing import Any

from ovnbridge.compile.options import Options
from ovnbridge.engine.items import Event
from ovnbridge.gateway.nat.wanted import Wanted
from ovnbridge.gateway.nat.watch import KINDS, Objects
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.nat_gateway import PLAN, REPORTS, Plan, Report, decode, encode, plan_digest
from tests.support.cluster import Cluster, Json, merged, namespace, subnet, vpc
from tests.support.everything import attachment, made
from tests.support.scenarios.nodes import ready

SET = ("StatefulSet", "kube-system/vpc-nat-gw-g")
POD = ("Pod", "kube-system/vpc-nat-gw-g-0")
NETWORKS = (
    namespace("kube-system"),
    vpc("v"),
    subnet("lan", vpc="v", cidrBlock="10.0.1.0/24,fd01::/64"),
    subnet("wan", cidrBlock="198.51.100.0/24,2001:db8::/64", provider="wan.kube-system"),
    attachment("kube-system/wan", '{"type":"macvlan","ipam":{"type":"kube-ovn"}}'),
)


def gateway(name: str = "g", **spec: Any) -> Json:
    defaults = {"vpc": "v", "subnet": "lan", "lanIp": "10.0.1.254", "externalSubnets": ["wan"]}
    return made("VpcNatGateway", name, **defaults | spec)


def eip(name: str = "e", **spec: Any) -> Json:
    return made("IptablesEIP", name, **{"natGwDp": "g"} | spec)


def fip(name: str = "f", **spec: Any) -> Json:
    return made("IptablesFIPRule", name, **{"eip": "e", "internalIp": "10.0.1.5"} | spec)


def snat(name: str = "s", **spec: Any) -> Json:
    return made("IptablesSnatRule", name, **{"eip": "e", "internalCIDR": "10.0.1.0/24"} | spec)


def dnat(name: str = "d", **spec: Any) -> Json:
    defaults = {"eip": "e", "protocol": "tcp", "externalPort": "80", "internalIp": "10.0.1.5", "internalPort": "8080"}
    return made("IptablesDnatRule", name, **defaults | spec)


def owner(obj: Json) -> Json:
    return {
        "apiVersion": "apps/v1",
        "kind": obj["kind"],
        "name": obj["metadata"]["name"],
        "uid": obj["metadata"]["uid"],
    }


def start_pod(cluster: Cluster, key: str = SET[1], number: int = 0) -> Cluster:
    """Create a pod of a StatefulSet. Pod 0 is on node n-1."""
    found = cluster.get("StatefulSet", key)
    space, _, name = key.partition("/")
    meta = {"name": f"{name}-{number}", "namespace": space, "ownerReferences": [owner(found)]}
    pod = {"kind": "Pod", "metadata": meta, "spec": {"nodeName": f"n-{number + 1}"}, "status": {"phase": "Running"}}
    cluster.apply(merged({"metadata": found["spec"]["template"]["metadata"]}, pod)).run()
    return cluster


def seen(cluster: Cluster) -> tuple[Wanted, str] | None:
    """Return what the agent's cache makes of the objects."""
    objects = Objects(frozenset({"g"}), lambda _: None)
    for resource, kind in KINDS.items():
        stored = cluster.api.objects.items()
        objects.replace(resource, {key: convert(obj, kind) for (k, key), obj in stored if k == resource.kind})
    plan = decode(cluster.get("VpcNatGateway", "g")["metadata"]["annotations"][PLAN], Plan)
    assert plan is not None
    return objects.wanted("g", plan)


def applied(cluster: Cluster, problem: str = "") -> Wanted:
    """Let the controller settle, report as the agent of n-1 does, and return what that agent applied."""
    cluster.run()
    found = seen(cluster)
    assert found is not None
    wanted, entries = found
    report = Report(pod=wanted.plan.pod, plan=plan_digest(wanted.plan), entries=entries, problem=problem)
    cluster.api.patch("Node", "n-1", {"metadata": {"annotations": {REPORTS: encode({"g": report})}}})
    cluster.run()
    return wanted


def created(*objects: Json, **options: Any) -> Cluster:
    """Return a settled cluster with the networks and these objects."""
    return ready(*NETWORKS, *objects, options=Options(image="ovnbridge:1", **options))


def running(*objects: Json, **options: Any) -> Cluster:
    """Return a cluster whose gateway `g` has applied these objects."""
    cluster = start_pod(created(gateway(), **options))
    applied(cluster.apply(*objects))
    return cluster


def edit(cluster: Cluster, kind: str, name: str, **spec: Any) -> Cluster:
    cluster.api.patch(kind, name, {"spec": spec})
    cluster.run()
    return cluster


def problem(cluster: Cluster, kind: str, name: str) -> str:
    """Return the message of the condition Ready, or "" if it is true. A gateway has events instead."""
    if kind == "VpcNatGateway":
        return " ".join(one.message for one in cluster.state.reactor.items(kind, name) if isinstance(one, Event))
    (found,) = (one for one in cluster.get(kind, name)["status"]["conditions"] if one["type"] == "Ready")
    return "" if found["status"] == "True" else str(found["message"])
