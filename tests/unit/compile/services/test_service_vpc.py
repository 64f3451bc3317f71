"""Which VPC a Service belongs to. VPCs have separate address spaces, so an address does not identify one."""

from __future__ import annotations

import json
from typing import Any

import pytest

from ovnbridge.compile.options import Options
from tests.support.cluster import Cluster, Json, namespace, pod, subnet, vpc
from tests.support.scenarios.nodes import ready
from tests.support.scenarios.services import READY, TCP, TENANT, condition, endpoints, of_tenant, rule, service, vips

VPC = "ovn.kubernetes.io/vpc"
B_TCP = "vpc-b-tcp-load"
LISTED = endpoints("s", ("10.20.0.5", READY))
"""An address without `targetRef`. A pod of the same namespace has it in VPC b."""
BOUND = (namespace("app"), vpc("b", namespaces=["app"]), subnet("b-1", vpc="b", cidrBlock="10.20.0.0/24"))


def shown(cluster: Cluster, key: str = "app/web") -> str:
    return str(cluster.get("Service", key)["metadata"]["annotations"][VPC])


def annotate(cluster: Cluster, value: str | None) -> None:
    cluster.api.patch("Service", "app/web", {"metadata": {"annotations": {VPC: value}}})
    cluster.run()


def test_a_subnet_that_covers_an_endpoint_does_not_take_the_service() -> None:
    cluster = ready(service(), LISTED)
    before = vips(cluster)
    cluster.apply(*TENANT).run()
    assert vips(cluster) == before == {TCP: {"10.96.0.10:80": "10.20.0.5:8080"}}
    assert shown(cluster) == "ovn-cluster"


@pytest.mark.parametrize("name", ["vpc", "logical_router", "logical_switch"])
def test_a_service_without_pods_names_its_vpc(name: str) -> None:
    notes = {f"ovn.kubernetes.io/{name}": "b-1" if name == "logical_switch" else "b"}
    cluster = ready(service(notes=notes), LISTED, *TENANT)
    assert (list(vips(cluster)), shown(cluster)) == ([B_TCP], "b")


def test_a_service_without_pods_is_in_the_vpc_of_its_namespace() -> None:
    assert list(vips(ready(*BOUND, service(), endpoints("s", ("203.0.113.10", READY))))) == [B_TCP]


def test_the_api_servers_service_stays_in_the_default_vpc() -> None:
    """Whatever its namespace is bound to, and whatever an earlier release wrote on it."""
    api, found = service("kubernetes", notes={VPC: "b"}), endpoints("k", ("10.20.0.5", READY), of="kubernetes")
    api["metadata"]["namespace"] = found["metadata"]["namespace"] = "default"
    cluster = ready(namespace("default"), vpc("b", namespaces=["default"]), BOUND[2], api, found)
    assert (list(vips(cluster)), shown(cluster, "default/kubernetes")) == ([TCP], "ovn-cluster")


def test_the_annotation_that_the_controller_wrote_decides_nothing() -> None:
    cluster = ready(service("theirs"), of_tenant(), *TENANT)
    assert shown(cluster, "app/theirs") == "b"
    cluster.apply(endpoints("theirs-1", ("203.0.113.10", READY), of="theirs")).start()
    cluster.run()
    assert (list(vips(cluster)), shown(cluster, "app/theirs")) == ([TCP], "ovn-cluster")


def test_a_user_sets_and_removes_the_annotation() -> None:
    cluster = ready(service(), LISTED, *TENANT)
    annotate(cluster, "b")
    assert (list(vips(cluster)), shown(cluster)) == ([B_TCP], "b")
    annotate(cluster, None)
    assert (list(vips(cluster)), shown(cluster)) == ([TCP], "ovn-cluster")


def test_a_takeover_keeps_what_kube_ovn_wrote() -> None:
    cluster = ready(*TENANT, service(notes={VPC: "b"}), LISTED)
    assert list(vips(cluster)) == [B_TCP]
    assert [write for key, write in cluster.written if key == ("Service", "app/web")] == []


def test_a_vpc_that_does_not_exist_is_reported() -> None:
    cluster = ready(service(notes={VPC: "gone"}), LISTED)
    assert (list(vips(cluster)), shown(cluster)) == ([TCP], "gone")
    assert "gone" in event_texts(cluster)


def test_a_given_address_never_falls_back_to_the_default_vpc() -> None:
    given = {"ovn.kubernetes.io/switch_lb_vip": "10.16.0.50"}
    assert vips(ready(service(notes={**given, VPC: "gone"}), LISTED)) == {}
    assert vips(ready(service("theirs", notes=given), of_tenant())) == {}  # its pod is gone before its endpoint


def event_texts(cluster: Cluster) -> str:
    items = cluster.state.reactor.items("Service", "app/web")
    return " ".join(str(getattr(item, "message", "")) for item in items)


def test_a_rule_with_endpoints_is_where_its_namespace_has_them() -> None:
    """VPC a has the same range, and comes first by name."""
    other = (vpc("a"), subnet("a-1", vpc="a", cidrBlock="10.20.0.0/24"))
    cluster = ready(namespace("app"), namespace("t"), *TENANT, *other)
    cluster.apply(rule("r", namespace="app", vip="192.0.2.9", endpoints=["10.20.0.5"])).run()
    assert list(vips(cluster)) == [B_TCP]
    cluster.apply(rule("r", namespace="t", vip="192.0.2.9", endpoints=["10.20.0.5"])).run()
    assert list(vips(cluster)) == [TCP]
    state, message = condition(cluster, "SwitchLBRule", "r")
    assert state == "False"
    assert "ovn.kubernetes.io/logical_router" in message


def attached(**notes: str) -> Json:
    made = pod("app/p", "n-1")
    made["metadata"]["annotations"] = {"net.app.ovn.kubernetes.io/logical_switch": "b-1", **notes}
    return made


def machine() -> Json:
    made = pod("app/p", "n-1", logical_switch="b-1")
    made["metadata"]["ownerReferences"] = [
        {"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "name": "vm", "uid": "1"}
    ]
    return made


@pytest.mark.parametrize(
    ("backend", "port"),
    [
        pytest.param(attached(**{"v1.multus-cni.io/default-network": "app/net"}), "p.app.net.app.ovn", id="default"),
        pytest.param(attached(**{"k8s.v1.cni.cncf.io/networks": "app/net"}), "p.app.net.app.ovn", id="second"),
        pytest.param(machine(), "vm.app", id="virtual machine"),
    ],
)
def test_an_endpoint_is_found_on_the_network_that_has_its_address(backend: Json, port: str) -> None:
    """The health check of a rule goes through the same port."""
    config = json.dumps({"type": "kube-ovn", "provider": "net.app.ovn"})
    meta = {"name": "net", "namespace": "app"}
    network: dict[str, Any] = {"kind": "NetworkAttachmentDefinition", "metadata": meta, "spec": {"config": config}}
    provider = {} if port == "vm.app" else {"provider": "net.app.ovn"}
    place = subnet("b-1", vpc="b", cidrBlock="10.20.0.0/24", **provider)
    cluster = ready(namespace("app"), vpc("b"), place, network, backend)
    address = cluster.get("IP", port)["spec"]["v4IpAddress"]
    given = {"ovn.kubernetes.io/switch_lb_vip": "192.0.2.9"}
    cluster.apply(service("theirs", notes=given), of_tenant(addresses=[address])).run()
    assert vips(cluster) == {B_TCP: {"192.0.2.9:80": f"{address}:8080"}}
    assert cluster.row("Load_Balancer", B_TCP)["ip_port_mappings"][address].startswith(f"{port}:")


def test_a_vip_is_not_reserved_for_a_port_that_the_pod_does_not_have() -> None:
    backend = attached(**{"v1.multus-cni.io/default-network": "app/net", "ovn.kubernetes.io/vip": "v"})
    vip = {"kind": "Vip", "metadata": {"name": "v"}, "spec": {"subnet": "b-1"}}
    cluster = ready(namespace("app"), vpc("b"), subnet("b-1", vpc="b", cidrBlock="10.20.0.0/24"), vip, backend)
    assert not cluster.get("Vip", "v")["metadata"]["labels"].get("ovn.kubernetes.io/ip_reserved")


def test_under_strict_tenancy_the_annotation_names_no_foreign_vpc() -> None:
    objects = (namespace("app"), *TENANT[:2], service(notes={VPC: "b"}), endpoints("s", ("203.0.113.10", READY)))
    assert list(vips(ready(*objects, options=Options(tenancy="strict")))) == [TCP]
