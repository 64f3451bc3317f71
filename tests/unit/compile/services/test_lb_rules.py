"""SwitchLBRule and RouterLBRule: the Services that they become, and their VIPs."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import Options
from tests.support.cluster import Json, ip, namespace, node, pod, subnet, vpc
from tests.support.scenarios.edits import everything
from tests.support.scenarios.nodes import ready
from tests.support.scenarios.services import PORTS, READY, A, condition, rule, vips

TENANT = (
    namespace("t"),
    vpc("b"),
    subnet("b-1", vpc="b", cidrBlock="10.20.0.0/24"),
    pod("t/p", "n-1", logical_switch="b-1"),
    ip("t/p", "b-1", "10.20.0.5"),
)


def found_by_kubernetes(service: str, address: str, name: str) -> Json:
    """The slice that Kubernetes makes for a Service's selector."""
    target = {"kind": "Pod", "namespace": "t", "name": name}
    return {
        "kind": "EndpointSlice",
        "metadata": {"name": f"{service}-x", "namespace": "t", "labels": {"kubernetes.io/service-name": service}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": [address], "conditions": READY, "targetRef": target}],
        "ports": [{"name": "http", "port": 8080, "protocol": "TCP"}],
    }


def test_a_rule_becomes_a_service() -> None:
    """Names, annotations and kubectl columns are Kube-OVN's. Deleting the rule deletes all that it created."""
    cluster = ready(*TENANT)
    before = cluster.memory.snapshot()
    cluster.apply(rule("r", vip="192.0.2.9", selector=["app:web"], sessionAffinity="ClientIP")).run()
    made = cluster.get("Service", "t/slr-r")
    assert made["metadata"]["annotations"]["ovn.kubernetes.io/switch_lb_vip"] == "192.0.2.9"
    assert made["spec"]["clusterIP"] == "None"
    assert (made["spec"]["selector"], made["spec"]["sessionAffinity"]) == ({"app": "web"}, "ClientIP")
    status = cluster.get("SwitchLBRule", "r")["status"]
    assert (status["ports"], status["service"]) == ("80/TCP", "t/slr-r")
    assert condition(cluster, "SwitchLBRule", "r") == ("True", "")
    cluster.apply(found_by_kubernetes("slr-r", "10.20.0.5", "p")).run()
    assert vips(cluster) == {"vpc-b-tcp-sess-load": {"192.0.2.9:80": "10.20.0.5:8080"}}
    cluster.apply(rule("r", vip="192.0.2.10", selector=["app:web"])).run()
    assert vips(cluster) == {"vpc-b-tcp-load": {"192.0.2.10:80": "10.20.0.5:8080"}}
    cluster.delete("SwitchLBRule", "r").run()
    assert ("Service", "t/slr-r") not in cluster.api.objects
    assert ("Vip", "b-1") not in cluster.api.objects
    assert cluster.memory.snapshot() == before


def test_a_rule_is_not_ready_while_load_balancers_are_off():
    cluster = ready(*TENANT, rule("r", vip="192.0.2.9", selector=["app:web"]), options=Options(enable_lb=False))
    status, message = condition(cluster, "SwitchLBRule", "r")
    assert status == "False"
    assert "func.ENABLE_LB=true" in message


def test_health_checks() -> None:
    """OVN probes from a dedicated address; mappings go with their VIP (kube-ovn#6181, #7458, #3017)."""
    cluster = ready(*TENANT, rule("r", vip="192.0.2.9", selector=["app:web"]))
    cluster.apply(found_by_kubernetes("slr-r", "10.20.0.5", "p")).run()
    asking = cluster.get("Vip", "b-1")["status"]["v4ip"]
    assert asking not in ("10.20.0.1", "10.20.0.5")
    assert cluster.row("Load_Balancer", "vpc-b-tcp-load")["ip_port_mappings"] == {"10.20.0.5": f"p.t:{asking}"}
    check = cluster.row("Load_Balancer_Health_Check", ("vpc-b-tcp-load", "192.0.2.9:80"))
    assert check["options"] == {"timeout": "20", "interval": "5", "success_count": "3", "failure_count": "3"}
    assert check["external_ids"] == {"switch_lb_subnet": "b-1"}
    quiet = rule("r", vip="192.0.2.9", selector=["app:web"])
    quiet["metadata"]["annotations"] = {"ovn.kubernetes.io/service_health_check": "false"}
    cluster.apply(quiet).run()
    assert cluster.row("Load_Balancer", "vpc-b-tcp-load")["ip_port_mappings"] == {}
    assert not [key for table, key in cluster.memory.row_keys() if table == "Load_Balancer_Health_Check"]
    assert vips(cluster) == {"vpc-b-tcp-load": {"192.0.2.9:80": "10.20.0.5:8080"}}


def test_a_rule_waits_for_the_vpc_of_its_backends():
    without_vpc = [item for item in TENANT if item["kind"] != "Vpc"]
    cluster = ready(*without_vpc, rule("r", vip="192.0.2.9", selector=["app:web"]))
    cluster.apply(found_by_kubernetes("slr-r", "10.20.0.5", "p")).run()
    status, message = condition(cluster, "SwitchLBRule", "r")
    assert status == "False"
    assert "Vpc 'b', which does not exist" in message
    assert everything(cluster) == []
    cluster.apply(vpc("b")).run()
    assert condition(cluster, "SwitchLBRule", "r") == ("True", "")
    assert cluster.row("Load_Balancer_Health_Check", ("vpc-b-tcp-load", "192.0.2.9:80"))["vip"] == "192.0.2.9:80"


def test_a_subnets_health_check_vip_goes_with_its_last_rule() -> None:
    """A rule of another subnet does not keep it."""
    other = (subnet("b-2", vpc="b", cidrBlock="10.21.0.0/24"), pod("t/q", "n-1", logical_switch="b-2"))
    cluster = ready(*TENANT, *other, ip("t/q", "b-2", "10.21.0.5"))
    for number, (address, backend) in enumerate((("10.20.0.5", "p"), ("10.20.0.5", "p"), ("10.21.0.5", "q"))):
        made = rule(f"r{number}", vip=f"192.0.2.{number + 1}", selector=["app:web"])
        cluster.apply(made, found_by_kubernetes(f"slr-r{number}", address, backend)).run()
    for name, left in (("r0", {"b-1", "b-2"}), ("r1", {"b-2"}), ("r2", set())):
        cluster.delete("SwitchLBRule", name).run()
        assert {key for kind, key in cluster.api.objects if kind == "Vip"} == left


def test_an_annotated_service_without_a_rule_gets_its_vip_once() -> None:
    meta = {"name": "own", "namespace": "t", "annotations": {"ovn.kubernetes.io/switch_lb_vip": "192.0.2.9"}}
    own = {"kind": "Service", "metadata": meta, "spec": {"clusterIP": "None", "ports": PORTS}}
    cluster = ready(*TENANT, own, found_by_kubernetes("own", "10.20.0.5", "p"))
    verbs = [write.verb for key, write in cluster.written if key == ("Vip", "b-1")]
    assert [verb for verb in verbs if verb != "patch"] == ["create"]
    cluster.delete("Service", "t/own").run()
    assert ("Vip", "b-1") not in cluster.api.objects


def test_listed_endpoints_are_an_endpoints_object_too() -> None:
    """One that Kube-OVN or Kubernetes left is replaced, or Kubernetes would mirror its old addresses."""
    old = {"kind": "Endpoints", "metadata": {"name": "slr-r", "namespace": "t"}, "subsets": [{"addresses": []}]}
    cluster = ready(*TENANT, old)
    for listed in (["10.20.0.6", "10.20.0.7"], ["10.20.0.8"]):
        cluster.apply(rule("r", vip="192.0.2.9", endpoints=listed)).run()
        made = cluster.get("Endpoints", "t/slr-r")
        ports = [{"name": "http", "protocol": "TCP", "port": 8080}]
        assert made["subsets"] == [{"addresses": [{"ip": address} for address in listed], "ports": ports}]
        assert made["metadata"]["labels"]["endpointslice.kubernetes.io/skip-mirror"] == "true"
    cluster.apply(rule("r", vip="192.0.2.9", selector=["app:web"])).run()
    assert ("Endpoints", "t/slr-r") not in cluster.api.objects
    cluster.apply(old).run()  # Kubernetes makes this one for the selector
    assert ("Endpoints", "t/slr-r") in cluster.api.objects


def test_listed_endpoints() -> None:
    cluster = ready(*TENANT, rule("r", vip="192.0.2.9,2001:db8::9", endpoints=["10.20.0.7", "10.20.0.6", "fd20::6"]))
    assert vips(cluster) == {
        "vpc-b-tcp-load": {"192.0.2.9:80": "10.20.0.6:8080,10.20.0.7:8080", "[2001:db8::9]:80": "[fd20::6]:8080"}
    }
    cluster.apply(rule("r", vip="192.0.2.9", endpoints=["10.20.0.8"])).run()
    assert vips(cluster) == {"vpc-b-tcp-load": {"192.0.2.9:80": "10.20.0.8:8080"}}
    assert len([key for kind, key in cluster.api.objects if kind == "EndpointSlice"]) == 1


def test_another_vpc_is_left_alone() -> None:
    """kube-ovn#6701: rules of VPC b change nothing in the default VPC, cluster DNS included."""
    dns = {
        "kind": "Service",
        "metadata": {"name": "dns", "namespace": "app"},
        "spec": {"clusterIP": "10.96.0.10", "clusterIPs": ["10.96.0.10"], "ports": PORTS},
    }
    slices = found_by_kubernetes("dns", A, "dns-1")
    slices["metadata"]["namespace"] = "app"
    cluster = ready(dns, slices, *TENANT)
    before = cluster.row("Load_Balancer", "cluster-tcp-loadbalancer")
    assert before["vips"] == {"10.96.0.10:80": f"{A}:8080"}
    for step in (
        rule("r", vip="10.96.0.10", endpoints=["10.20.0.5"]),
        rule("r", vip="192.0.2.1", endpoints=["10.20.0.6"]),
    ):
        cluster.apply(step).run()
        assert cluster.row("Load_Balancer", "cluster-tcp-loadbalancer") == before
    cluster.delete("SwitchLBRule", "r").run()
    assert cluster.row("Load_Balancer", "cluster-tcp-loadbalancer") == before


@pytest.mark.parametrize(
    ("spec", "text"),
    [
        ({"vip": "nonsense"}, "vip 'nonsense' is not an address"),
        ({"vip": "192.0.2.9", "ports": []}, "at least one port is required"),
        ({"vip": "192.0.2.9", "ports": [{"port": 80, "protocol": "ICMP"}]}, "protocol 'ICMP' must be one of"),
        ({"vip": "192.0.2.9", "selector": ["app=web"]}, "selector 'app=web' is not key:value"),
        ({"vip": "10.20.0.200"}, "reserve it with a Vip of type switch_lb_vip"),
    ],
)
def test_errors_are_reported_on_the_rule(spec: Json, text: str) -> None:
    cluster = ready(*TENANT, rule("r", **spec))
    state, message = condition(cluster, "SwitchLBRule", "r")
    assert state == "False"
    assert text in message


def eip(name: str, *, kind: str = "nat", address: str = "172.31.0.50") -> Json:
    return {
        "kind": "OvnEip",
        "metadata": {"name": name},
        "spec": {"externalSubnet": "ext", "type": kind, "v4Ip": address},
    }


def test_a_rule_of_the_router() -> None:
    """The router balances the rule's VIP and no other; conditions report what is missing, and which rule was first."""
    gateway = node("gw", "192.168.0.77", labels={"ovn.kubernetes.io/external-gw": "true"}, chassis="gw")
    cluster = ready(*TENANT, gateway, subnet("ext", cidrBlock="172.31.0.0/16"))
    cluster.api.patch("Vpc", "b", {"spec": {"enableExternal": True, "extraExternalSubnets": ["ext"]}})
    balanced = rule("r", "RouterLBRule", vpc="b", ovnEip="e", endpoints=["10.20.0.5"])
    cluster.apply(balanced).run()
    assert condition(cluster, "RouterLBRule", "r") == (
        "False",
        "OvnEip e does not exist: create it, or name another one",
    )
    cluster.apply(eip("e")).run()
    assert condition(cluster, "RouterLBRule", "r") == ("True", "")
    vip = {"172.31.0.50:80": "10.20.0.5:8080"}
    assert vips(cluster) == {"vpc-b-tcp-load": vip, "vpc-b-router-tcp-load": vip}
    router = cluster.row("Logical_Router", "b")
    assert router["load_balancer"] == {("Load_Balancer", "vpc-b-router-tcp-load")}
    late = rule("z", "RouterLBRule", vpc="b", ovnEip="e", endpoints=["10.20.0.6"])  # of the same second
    cluster.apply(late).run()
    assert condition(cluster, "RouterLBRule", "z") == (
        "False",
        "the older RouterLBRule r uses tcp port 80 of OvnEip e: use another port or address",
    )
    assert vips(cluster)["vpc-b-router-tcp-load"] == vip
    cluster.delete("RouterLBRule", "z").delete("RouterLBRule", "r").run()
    assert vips(cluster) == {}
    assert cluster.row("Logical_Router", "b")["load_balancer"] == frozenset()
