"""The objects of a cluster with many tenants.

A tenant has a namespace, a VPC with cluster access on the shared external subnet, two subnets with SNAT, a Service, a
NetworkPolicy and five pods. All tenants use the same CIDRs. Pods have fixed addresses, so the EndpointSlice can be
written with them.
"""

from __future__ import annotations

import ipaddress
import json
from collections.abc import Sequence
from typing import Any, Final

from bench import generate
from bench.generate import Object
from ovnbridge.model.cluster_access import CLUSTER_ACCESS
from ovnbridge.model.tenant_objects import NAMESPACE_LABEL, REQUIRED

TENANT_API: Final = "ovnbridge.io/v1alpha1"
PODS: Final = 5
EXTERNAL_CIDRS: Final = ("172.31.0.0/20", "fd00:172:31::/64")
_SUBNETS: Final = {"front": ("10.0.0.0/24", "fd00:10::/112"), "back": ("10.0.1.0/24", "fd00:10:1::/112")}
_CLOSE_CLUSTER: Final = "ovnbridge.io/close-cluster"
"""Not imported, because the bench also runs with release 0.4.0."""
_FIRST_VIP: Final = ipaddress.IPv4Address("10.100.0.1")


def _custom(kind: str, name: str, **spec: Any) -> Object:
    return {"apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def _of_families(values: Sequence[str], *, dual_stack: bool) -> str:
    return ",".join(values) if dual_stack else values[0]


def uplink(*, dual_stack: bool = False) -> list[Object]:
    """Return the external subnet, and its physical network."""
    cidrs = _of_families(EXTERNAL_CIDRS, dual_stack=dual_stack)
    return [
        _custom("ProviderNetwork", "uplink", defaultInterface="eth1"),
        _custom("Vlan", "uplink", provider="uplink", id=0),
        _custom("Subnet", "external", vlan="uplink", cidrBlock=cidrs, excludeIps=["172.31.0.1..172.31.0.255"]),
    ]


def tenant_name(number: int) -> str:
    """Return the name of a tenant's namespace and Vpc."""
    return f"t{number}"


def network(number: int, *, dual_stack: bool = False) -> list[Object]:
    """Return a tenant's namespace, VPC, subnets and SNAT rules. The namespace's pods are in the subnet `front`."""
    name = tenant_name(number)
    vpc = _custom("Vpc", name, namespaces=[name], enableExternal=True, defaultSubnet=f"{name}-front")
    vpc["metadata"]["annotations"] = {CLUSTER_ACCESS: "true", _CLOSE_CLUSTER: "true"}
    objects: list[Object] = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}, vpc]
    for part, cidrs in _SUBNETS.items():
        subnet = f"{name}-{part}"
        objects.append(_custom("Subnet", subnet, vpc=name, cidrBlock=_of_families(cidrs, dual_stack=dual_stack)))
        objects.append(_custom("OvnSnatRule", subnet, ovnEip=f"{name}-external", vpcSubnet=subnet))
    return objects


def network_class() -> Object:
    """Return the class of the TenantNetworks."""
    ranges = ["10.0.0.0/16", "fd00:10::/47"]
    spec = {"namespaceSelector": {}, "allowedCIDRs": ranges, "egressModes": ["Dedicated"], "externalSubnet": "external"}
    return {"apiVersion": TENANT_API, "kind": "NetworkClass", "metadata": {"name": "teams"}, "spec": spec}


def network_key(number: int) -> str:
    """Return the key of a tenant's TenantNetwork."""
    return f"{tenant_name(number)}/main"


def tenant_network(number: int, *, dual_stack: bool = False) -> list[Object]:
    """Return a namespace and a TenantNetwork, from which the controller makes the objects of `network`."""
    name = tenant_name(number)
    subnets = [
        {"name": part, "primary": part == "front", "cidr": _of_families(cidrs, dual_stack=dual_stack)}
        for part, cidrs in _SUBNETS.items()
    ]
    spec = {"className": "teams", "egress": "Dedicated", "subnets": subnets}
    metadata = {"name": "main", "namespace": name}
    return [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": {NAMESPACE_LABEL: REQUIRED}}},
        {"apiVersion": TENANT_API, "kind": "TenantNetwork", "metadata": metadata, "spec": spec},
    ]


def in_other_cidrs(made: list[Object]) -> list[Object]:
    """Return a tenant's objects with other IPv4 subnets."""
    return list(json.loads(json.dumps(made).replace('"10.0.0.', '"10.0.4.').replace('"10.0.1.', '"10.0.5.')))


def _place(index: int, *, in_primary: bool = False) -> tuple[str, list[str]]:
    """Return the tier of a tenant's pod, and its address in each family."""
    part = "front" if index < 3 else "back"
    return part, [str(ipaddress.ip_network(cidr)[100 + index]) for cidr in _SUBNETS["front" if in_primary else part]]


def pod(number: int, index: int, node: str, *, dual_stack: bool = False, in_primary: bool = False) -> Object:
    """Return one of a tenant's pods. In a TenantNetwork, the pods of both tiers must be `in_primary`."""
    name = tenant_name(number)
    part, hosts = _place(index, in_primary=in_primary)
    annotations = {generate.ADDRESS: _of_families(hosts, dual_stack=dual_stack)}
    if not in_primary:
        annotations["ovn.kubernetes.io/logical_switch"] = f"{name}-{part}"
    metadata = {"name": f"pod-{index}", "namespace": name, "labels": {"tier": part}, "annotations": annotations}
    spec = {"nodeName": node, "containers": [{"name": "main", "image": "x"}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def application(
    number: int, nodes: Sequence[str], *, dual_stack: bool = False, in_primary: bool = False
) -> list[Object]:
    """Return a tenant's pods, one on each of `nodes`, its policy, and the Service of those in the subnet `back`."""
    name = tenant_name(number)
    pods = [pod(number, index, node, dual_stack=dual_stack, in_primary=in_primary) for index, node in enumerate(nodes)]
    endpoints = [
        generate.endpoint(f"pod-{index}", name, _place(index, in_primary=in_primary)[1][0], node)
        for index, node in enumerate(nodes)
        if _place(index)[0] == "back"
    ]
    rule = {"from": [{"podSelector": {"matchLabels": {"tier": "front"}}}], "ports": [{"protocol": "TCP", "port": 8080}]}
    policy = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "from-front", "namespace": name},
        "spec": {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": [rule]},
    }
    service = generate.service("back", name, str(_FIRST_VIP + number))
    return [policy, *pods, service, generate.endpoint_slice("back", name, endpoints)]
