"""Services whose address is that of a pod with a second interface (--enable-lb-svc)."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import Options
from tests.support.cluster import Cluster, Json, subnet
from tests.support.everything import attachment
from tests.support.scenarios.nodes import ready
from tests.support.scenarios.services import service
from tests.support.scenarios.tenancy import reported

NOTE = "ovn.kubernetes.io/attachmentprovider"
BY_POD = Options(enable_lb_svc=True, image="example/ovnbridge:1", service_address_pool="outside")
PLACE = subnet("outside", provider="macvlan.kube-system", cidrBlock="192.0.2.0/24", gateway="192.0.2.1")
MADE = ("Deployment", "app/lb-svc-web")


def balanced(attachment: str = "macvlan.kube-system", **spec: object) -> Json:
    return service(notes={NOTE: attachment} if attachment else {}, **{"type": "LoadBalancer", **spec})


def runs(address: str, phase: str = "Running") -> Json:
    """The Deployment's pod, as it is once it has its addresses."""
    labels = {"app": "lb-svc-web", "namespace": "app", "service": "web"}
    notes = {
        "k8s.v1.cni.cncf.io/networks": "kube-system/macvlan",
        "macvlan.kube-system.kubernetes.io/ip_address": address,
    }
    meta = {"name": "lb-svc-web-x", "namespace": "app", "labels": labels, "annotations": notes}
    return {"kind": "Pod", "metadata": meta, "spec": {}, "status": {"phase": phase}}


def ingress(cluster: Cluster) -> list[str]:
    status = cluster.get("Service", "app/web").get("status", {}).get("loadBalancer", {})
    return [entry["ip"] for entry in status.get("ingress") or ()]


def test_a_service_has_the_address_of_its_pod() -> None:
    macvlan = attachment("kube-system/macvlan", '{"type":"macvlan","ipam":{"type":"kube-ovn"}}')
    cluster = ready(PLACE, macvlan, balanced(loadBalancerIP="192.0.2.50"), options=BY_POD)
    made = cluster.api.objects[MADE]
    template = made["spec"]["template"]
    assert template["metadata"]["labels"] == {"app": "lb-svc-web", "namespace": "app", "service": "web"}
    assert template["metadata"]["annotations"] == {
        "k8s.v1.cni.cncf.io/networks": "kube-system/macvlan",
        "macvlan.kube-system.kubernetes.io/logical_switch": "outside",
        "macvlan.kube-system.kubernetes.io/ip_address": "192.0.2.50",
        "ovn.kubernetes.io/generate-hash": made["metadata"]["annotations"]["ovn.kubernetes.io/generate-hash"],
    }
    (container,) = template["spec"]["containers"]
    assert (container["name"], container["image"]) == ("lb-svc", "example/ovnbridge:1")
    assert ingress(cluster) == [], "nobody answers yet"
    cluster.apply(runs("192.0.2.50", "Pending")).run()
    assert ingress(cluster) == []
    cluster.apply(runs("192.0.2.50")).run()
    assert ingress(cluster) == ["192.0.2.50"]
    cluster.delete("Service", "app/web").run()
    assert MADE not in cluster.api.objects


def test_the_config_map_selects_the_nodes_of_the_pod() -> None:
    def with_selector(text: str) -> Json:
        metadata = {"name": "ovn-vpc-nat-config", "namespace": "kube-system"}
        return {"kind": "ConfigMap", "metadata": metadata, "data": {"nodeSelector": text}}

    def pod_spec() -> Json:
        return cluster.api.objects[MADE]["spec"]["template"]["spec"]

    cluster = ready(PLACE, balanced(), with_selector("kubernetes.io/os: linux\n uplink : a\n\n"), options=BY_POD)
    assert pod_spec()["nodeSelector"] == {"kubernetes.io/os": "linux", "uplink": "a"}

    cluster.apply(with_selector("uplink=a")).run()
    assert "nodeSelector" not in pod_spec()
    assert "the line 'uplink=a' in nodeSelector" in reported(cluster, "app/web", "Service")


@pytest.mark.parametrize(
    ("made", "options"),
    [
        (balanced(), Options()),
        (balanced(""), BY_POD),
        (balanced("unknown.kube-system"), BY_POD),
        (balanced(type="ClusterIP"), BY_POD),
        (balanced(loadBalancerClass="example.org/theirs"), BY_POD),
    ],
)
def test_others_have_no_pod(made: Json, options: Options) -> None:
    assert MADE not in ready(PLACE, made, options=options).api.objects


def test_another_port_makes_another_pod() -> None:
    cluster = ready(PLACE, balanced(), options=BY_POD)
    before = cluster.api.objects[MADE]["spec"]["template"]
    ports = [{"name": "dns", "port": 53, "protocol": "UDP"}]
    cluster.apply(balanced(ports=ports)).run()
    after = cluster.api.objects[MADE]["spec"]["template"]
    command = after["spec"]["containers"][0]["command"][-1]
    assert after != before
    assert "-p udp --dport 53 " in command
    assert "-p tcp" not in command


@pytest.mark.parametrize(("chosen", "expected"), [("second", "second"), ("missing", "outside")])
def test_a_service_chooses_the_subnet_of_its_pod(chosen: str, expected: str) -> None:
    second = subnet("second", provider="macvlan.kube-system", cidrBlock="198.51.100.0/24")
    key = "macvlan.kube-system.kubernetes.io/logical_switch"
    made = service(notes={NOTE: "macvlan.kube-system", key: chosen}, type="LoadBalancer")
    cluster = ready(PLACE, second, made, options=BY_POD)
    assert cluster.api.objects[MADE]["spec"]["template"]["metadata"]["annotations"][key] == expected
    reasons = {getattr(item, "reason", "") for item in cluster.state.reactor.items("Service", "app/web")}
    assert ("NoSuchSubnet" in reasons) == (chosen != expected)
