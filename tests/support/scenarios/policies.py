"""Network policies and security groups of each kind."""

from __future__ import annotations

from typing import Any

from tests.support.cluster import Json


def policy(name: str, space: str, spec: Json, **notes: str) -> Json:
    fields = {f"ovn.kubernetes.io/{key}": value for key, value in notes.items()}
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": name, "namespace": space, "annotations": fields},
        "spec": spec,
    }


FROM = "10.17.0.0/24"


def named(kind: str, name: str, spec: Json, space: str = "") -> Json:
    return {"kind": kind, "metadata": {"name": name, **({"namespace": space} if space else {})}, "spec": spec}


def group(tier: int, allow: bool) -> Json:
    rule = {"ipVersion": "ipv4", "priority": 1, "remoteType": "address", "remoteAddress": FROM}
    return named(
        "SecurityGroup", "sg", {"tier": tier, "ingressRules": [{**rule, "policy": "allow" if allow else "drop"}]}
    )


def cluster_policy(tier: str, allow: bool) -> Json:
    rule = {"action": "Accept" if allow else "Deny", "from": [{"namespaces": {}}]}
    spec = {"tier": tier, "priority": 7, "subject": {"namespaces": {}}, "ingress": [rule]}
    return named("ClusterNetworkPolicy", tier.lower(), spec)


def admin(kind: str, allow: bool) -> Json:
    rule = {"action": "Allow" if allow else "Deny", "from": [{"namespaces": {}}]}
    more = {"priority": 3} if kind == "AdminNetworkPolicy" else {}
    return named(kind, "default", {**more, "subject": {"namespaces": {}}, "ingress": [rule]})


def network_policy(allow: bool) -> Json:
    peers: list[Any] = [{"podSelector": {}}] if allow else [{"ipBlock": {"cidr": "192.0.2.0/24"}}]
    return named("NetworkPolicy", "np", {"podSelector": {}, "ingress": [{"from": peers}]}, "app")
