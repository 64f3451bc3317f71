"""VpcDns: what a DNS server of a VPC is made of, and when it is ready."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.support.cluster import Cluster, Json, node, pod, subnet, vpc
from tests.support.scenarios.nodes import ready
from tests.support.scenarios.services import READY, vips

CONFIG = {
    "enable-vpc-dns": "true",
    "coredns-vip": "10.96.0.3",
    "nad-name": "ovn-nad",
    "nad-provider": "ovn-nad.default.ovn",
    "k8s-service-host": "10.96.0.1",
    "coredns-image": "example/coredns:1",
}
DEPLOYMENT = ("Deployment", "kube-system/vpc-dns-d")


def config(**changes: str) -> Json:
    data = {k: v for k, v in {**CONFIG, **changes}.items() if v}
    return {"kind": "ConfigMap", "metadata": {"name": "vpc-dns-config", "namespace": "kube-system"}, "data": data}


def dns(name: str = "d", **spec: Any) -> Json:
    return {"kind": "VpcDns", "metadata": {"name": name}, "spec": {"replicas": 2, "vpc": "b", "subnet": "b-1", **spec}}


def answering() -> Json:
    """Write what Kubernetes reports once a server is ready."""
    server = {"kind": "Pod", "namespace": "kube-system", "name": "vpc-dns-d-1"}
    return {
        "kind": "EndpointSlice",
        "metadata": {
            "name": "slr-vpc-dns-d-x",
            "namespace": "kube-system",
            "labels": {"kubernetes.io/service-name": "slr-vpc-dns-d"},
        },
        "addressType": "IPv4",
        "endpoints": [{"addresses": ["10.20.0.5"], "conditions": READY, "targetRef": server}],
        "ports": [{"name": "dns", "port": 53, "protocol": "UDP"}],
    }


def state(cluster: Cluster, name: str = "d") -> tuple[bool, str, str]:
    status = cluster.get("VpcDns", name)["status"]
    (condition,) = status["conditions"]
    return status.get("active", False), condition["status"], condition.get("message", "")


PLACE = (vpc("b"), subnet("b-1", vpc="b", cidrBlock="10.20.0.0/24"))


def test_a_server_is_ready_while_it_resolves() -> None:
    """kube-ovn#4239, #2720, #2822: it can reach the API server, and its status is accurate."""
    cluster = ready(*PLACE, config(), dns())
    made = cluster.api.objects[DEPLOYMENT]
    template = made["spec"]["template"]
    assert made["metadata"]["labels"] == {"ovn.kubernetes.io/vpc-dns": "true", "ovnbridge.io/workload": "true"}
    assert [owner["kind"] for owner in made["metadata"]["ownerReferences"]] == ["VpcDns"]
    assert made["spec"]["replicas"] == 2
    assert template["spec"]["containers"][0]["image"] == "example/coredns:1"
    notes = template["metadata"]["annotations"]
    assert notes["ovn.kubernetes.io/logical_switch"] == "b-1"
    assert notes["k8s.v1.cni.cncf.io/networks"] == "default/ovn-nad"
    assert notes["ovn-nad.default.ovn.kubernetes.io/logical_switch"] == "ovn-default"
    assert json.loads(notes["ovn-nad.default.ovn.kubernetes.io/routes"]) == [{"dst": "10.96.0.1/32", "gw": "10.16.0.1"}]
    assert state(cluster)[:2] == (True, "False")
    assert notes["ovn.kubernetes.io/name_server"] == "10.96.0.3"
    cluster.apply(pod("kube-system/vpc-dns-d-1", "n1", logical_switch="b-1"), answering()).run()
    assert state(cluster) == (True, "False", "10.96.0.3 does not resolve names for pods of Vpc b")
    cluster.apply(node("n1", resolving="kube-system/other,kube-system/vpc-dns-d-1")).run()
    assert state(cluster) == (True, "True", "")
    assert vips(cluster)["vpc-b-udp-load"] == {"10.96.0.3:53": "10.20.0.5:53"}
    cluster.delete("EndpointSlice", "kube-system/slr-vpc-dns-d-x").run()
    assert state(cluster)[:2] == (True, "False")


def test_edits_and_deletion() -> None:
    cluster = ready(*PLACE, config(), dns())
    before = cluster.api.objects[DEPLOYMENT]["metadata"]["uid"]
    cluster.apply(dns(replicas=3)).run()
    assert cluster.api.objects[DEPLOYMENT]["spec"]["replicas"] == 3
    assert cluster.api.objects[DEPLOYMENT]["metadata"]["uid"] == before
    cluster.apply(config(**{"coredns-image": "example/coredns:2"})).run()
    made = cluster.api.objects[DEPLOYMENT]
    assert made["spec"]["template"]["spec"]["containers"][0]["image"] == "example/coredns:2"
    assert made["metadata"]["uid"] == before
    cluster.delete("VpcDns", "d").run()
    kinds = {kind for kind, key in cluster.api.objects if "vpc-dns-d" in key}
    assert kinds == set()


@pytest.mark.parametrize(
    ("objects", "text"),
    [
        ((dns(),), "ConfigMap vpc-dns-config must contain"),
        ((config(**{"nad-name": ""}), dns()), "lacks nad-name"),
        ((config(), dns(subnet="gone")), "there is no Vpc 'b' with a subnet 'gone'"),
        ((config(), dns("c"), dns()), "VpcDns c already serves Vpc b"),
    ],
)
def test_why_there_is_no_server(objects: tuple[Json, ...], text: str) -> None:
    cluster = ready(*PLACE, *objects)
    active, status, message = state(cluster)
    assert (active, status) == (False, "False")
    assert text in message
    assert DEPLOYMENT not in cluster.api.objects
