"""What Services and EndpointSlices may choose under `--tenancy=strict` (CVE-2020-8554, CVE-2021-25740)."""

from __future__ import annotations

from typing import Any

import pytest

from ovnbridge.bgp.announce import FEATURE as ANNOUNCED
from ovnbridge.bgp.announce import Announcements, Speaker
from ovnbridge.compile.options import OPEN, STRICT, Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY
from ovnbridge.node.compile.options import OPTIONS, NodeOptions
from tests.support.admission import accepted, rejected, review, validator_of
from tests.support.cluster import Cluster, Json, ip, namespace, pod, subnet
from tests.support.scenarios.services import vips
from tests.support.scenarios.tenancy import cluster, listing, reported

OWN, NEIGHBOUR, OUTSIDE = "10.32.0.5", "10.32.0.6", "203.0.113.10"
PODS = (
    pod("mine/web", "n-1", logical_switch="office"),
    ip("mine/web", "office", OWN),
    pod("victim/db", "n-1", logical_switch="office"),
    ip("victim/db", "office", NEIGHBOUR),
)
PORTS = [{"name": "http", "port": 80, "protocol": "TCP"}]
SERVED = {"cluster-tcp-loadbalancer": {"10.96.0.9:80": f"{OWN}:80"}}
ADMIN = namespace("mine", **{"ovnbridge.io/network-admin": "true"})


def service(name: str = "web", /, notes: dict[str, str] | None = None, **spec: Any) -> Json:
    given = {f"ovn.kubernetes.io/{suffix}": text for suffix, text in (notes or {}).items()}
    return {
        "kind": "Service",
        "metadata": {"name": name, "namespace": "mine", "annotations": given},
        "spec": {"clusterIP": "10.96.0.9", "clusterIPs": ["10.96.0.9"], "ports": PORTS, **spec},
    }


def endpoints(*addresses: str, of: str = "web", target: str = "") -> Json:
    space, _, name = target.partition("/")
    named = {"targetRef": {"kind": "Pod", "namespace": space, "name": name}} if target else {}
    return {
        "kind": "EndpointSlice",
        "metadata": {"name": f"{of}-1", "namespace": "mine", "labels": {"kubernetes.io/service-name": of}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": [address], **named} for address in addresses],
        "ports": PORTS,
    }


def running(*objects: Json, tenancy: str = STRICT, **options: Any) -> Cluster:
    found = cluster(tenancy, *PODS, **options)
    found.run()
    found.apply(*objects).run()
    return found


def warned(found: Cluster, key: str = "mine/web") -> str:
    return reported(found, key, "Service")


@pytest.mark.parametrize(
    ("requested", "message"),
    [
        (service(notes={"switch_lb_vip": NEIGHBOUR}), "ask an administrator for a SwitchLBRule"),
        (service(notes={"router_lb_vip": NEIGHBOUR}), "ask an administrator for a RouterLBRule"),
        (service(notes={"switch_lb_vip": "192.0.2.9", "logical_router": "apart"}), "may not use vpc apart"),
        (service(notes={"logical_router": "apart"}), "may not use vpc apart"),
        (service(notes={"logical_switch": "far"}), "may not use subnet far"),
        (service(externalIPs=[OUTSIDE]), "ovnbridge.io/external-ips"),
        (service(externalIPs=[NEIGHBOUR]), f"may not use the externalIPs {NEIGHBOUR}"),
        (service(notes={"bgp": "true"}), "ovnbridge.io/allow-bgp"),
    ],
)
def test_a_service_keeps_its_cluster_ip_and_takes_nothing_else(requested: Json, message: str) -> None:
    found = running(requested, endpoints(OWN, target="mine/web"))
    assert vips(found) == SERVED
    assert message in warned(found)
    at = validator_of(*found.api.objects.values())
    at.world.put("Options", "", Options(tenancy=STRICT))
    rejected(review(at, "CREATE", requested), "", message)
    rejected(review(at, "UPDATE", requested, service()), "", message)
    accepted(review(at, "UPDATE", requested | {"spec": requested["spec"] | {"sessionAffinity": "ClientIP"}}, requested))


def test_a_service_that_is_being_deleted_gains_no_external_ip() -> None:
    at = validator_of(namespace("mine"))
    at.world.put("Options", "", Options(tenancy=STRICT))
    old, new = service(externalIPs=[OUTSIDE, "203.0.113.11"]), service(externalIPs=[OUTSIDE, "203.0.113.12"])
    new["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    rejected(review(at, "UPDATE", new, old), "spec.externalIPs")
    accepted(review(at, "UPDATE", service(externalIPs=[OUTSIDE]), old))


def on_a_node(found: Cluster) -> str:
    """Return the rows that a node without kube-proxy wants, as text. The node reads no Namespace."""
    world = World(WITHOUT_KUBE_PROXY.indexes)
    world.put(OPTIONS, "", NodeOptions(node_name="n-1"))
    types = {kind.resource.kind: kind.type for kind in WITHOUT_KUBE_PROXY.kinds}
    for (kind, key), obj in found.api.objects.items():
        if kind in types:
            world.put(kind, key, convert(obj, types[kind]))
    engine = Engine(world, WITHOUT_KUBE_PROXY.units)
    engine.settle()
    return str(engine.desired.snapshot())


@pytest.mark.parametrize(
    ("tenancy", "space", "served"),
    [
        (STRICT, namespace("mine"), False),
        (STRICT, listing(namespace("mine"), "external-ips", "198.51.100.0/24, 2001:db8::/32"), False),
        (STRICT, listing(namespace("victim"), "external-ips", "203.0.113.0/24"), False),
        (STRICT, listing(namespace("mine"), "external-ips", "198.51.100.7, 203.0.113.0/24"), True),
        (STRICT, listing(namespace("mine"), "external-ips", OUTSIDE), True),
        (STRICT, ADMIN, True),
        (OPEN, namespace("mine"), True),
    ],
)
def test_ovn_and_nodes_serve_granted_external_ips(tenancy: str, space: Json, served: bool) -> None:
    found = running(space, service(externalIPs=[OUTSIDE]), endpoints(OWN, target="mine/web"), tenancy=tenancy)
    assert (OUTSIDE in str(vips(found))) == served
    rules = on_a_node(found)
    assert "10.96.0.9" in rules
    assert (OUTSIDE in rules) == served
    assert bool(warned(found)) != served


def test_a_node_deletes_conntrack_entries_only_for_the_address_of_a_rule() -> None:
    udp = [{"name": "http", "port": 80, "protocol": "UDP"}]
    spec = {"namespace": "mine", "vip": "192.0.2.9", "ports": udp, "endpoints": [OWN]}
    rule = {"kind": "SwitchLBRule", "metadata": {"name": "r"}, "spec": spec}
    rules = on_a_node(
        running(rule, service(notes={"switch_lb_vip": OUTSIDE}, ports=udp), endpoints(OWN) | {"ports": udp})
    )
    assert "192.0.2.9" in rules
    assert OUTSIDE not in rules


def test_nodes_learn_that_tenancy_is_open_again() -> None:
    found = running(service(externalIPs=[OUTSIDE]), endpoints(OWN, target="mine/web"))
    found.options = Options(tenancy=OPEN)
    found.start()
    found.run()
    assert OUTSIDE in on_a_node(found)


def test_a_grant_that_cannot_be_read_is_reported() -> None:
    found = running(listing(namespace("mine"), "external-ips", "203.0.113.0/33"), service(externalIPs=[OUTSIDE]))
    assert "'203.0.113.0/33' in annotation ovnbridge.io/external-ips" in reported(found, "mine", "Namespace")
    assert "may not use" in warned(found)


@pytest.mark.parametrize(
    ("space", "allowed"), [(namespace("mine"), False), (listing(namespace("mine"), "allow-bgp", "true"), True)]
)
def test_speakers_follow_the_annotation_only_with_a_grant(space: Json, allowed: bool) -> None:
    found = running(space, service(notes={"bgp": "true"}))
    found.api.patch("Pod", "mine/web", {"metadata": {"annotations": {"ovn.kubernetes.io/bgp": "cluster"}}})
    found.api.patch("Pod", "mine/web", {"status": {"phase": "Running", "podIPs": [{"ip": OWN}]}})
    found.run()
    speaker = Announcements(Speaker(node="n-1", cluster_ips=True))
    types = {kind.resource.kind: kind.type for kind in ANNOUNCED.kinds}
    for (kind, key), obj in found.api.objects.items():
        if kind in types:
            speaker.world.put(kind, key, convert(obj, types[kind]))
    assert speaker.prefixes() == ({f"{OWN}/32", "10.96.0.9/32"} if allowed else set())
    assert ("ovnbridge.io/allow-bgp" in reported(found, "mine/web")) != allowed


def test_the_service_of_a_rule_has_the_rules_address_regardless_of_its_annotation() -> None:
    spec = {"namespace": "mine", "vip": "192.0.2.9", "ports": PORTS, "endpoints": [NEIGHBOUR]}
    found = running({"kind": "SwitchLBRule", "metadata": {"name": "r"}, "spec": spec})
    served = {"cluster-tcp-loadbalancer": {"192.0.2.9:80": f"{NEIGHBOUR}:80"}}
    assert vips(found) == served
    assert warned(found, "mine/slr-r") == ""
    edit = {"ovn.kubernetes.io/switch_lb_vip": OUTSIDE, "ovn.kubernetes.io/logical_router": "apart"}
    found.api.patch("Service", "mine/slr-r", {"metadata": {"annotations": edit}})
    found.hear()
    found.commit()  # before the controller restores the annotations
    assert vips(found) == served


@pytest.mark.parametrize(
    ("written", "served", "message"),
    [
        (endpoints(OWN, NEIGHBOUR), OWN, f"{NEIGHBOUR} is in subnet office"),
        (endpoints(NEIGHBOUR, target="mine/web"), "", f"{NEIGHBOUR} is in subnet office"),
        (endpoints("10.34.0.9", target="other/p"), "", "pod other/p of another namespace"),
        (endpoints("10.33.0.9"), "", "10.33.0.9 is in subnet vault"),
        (endpoints("10.32.0.78"), "", "no pod or Vip of namespace mine has it"),
        (endpoints("10.32.0.79"), "10.32.0.79", ""),
        (endpoints("10.30.0.99"), "10.30.0.99", ""),
        (endpoints("192.168.0.11"), "192.168.0.11", ""),
        (endpoints(OUTSIDE), OUTSIDE, ""),
    ],
)
def test_endpoints_lead_to_no_other_namespace(written: Json, served: str, message: str) -> None:
    found = running(service(), written)
    assert vips(found) == ({"cluster-tcp-loadbalancer": {"10.96.0.9:80": f"{served}:80"}} if served else {})
    assert message in warned(found)
    assert bool(warned(found)) == bool(message)
    at = validator_of(*found.api.objects.values())
    at.world.put("Options", "", Options(tenancy=STRICT))
    response = review(at, "CREATE", written)
    assert response["allowed"] != bool(message)


PUBLIC = subnet("public", cidrBlock="198.51.100.0/24", excludeIps=["198.51.100.1..198.51.100.20"], private=True)
RESERVED: Json = {
    "kind": "IPPool",
    "metadata": {"name": "reserved"},
    "spec": {"subnet": "public", "ips": ["198.51.100.64/28"], "namespaces": ["victim"]},
}


@pytest.mark.parametrize(
    ("notes", "wanted", "message"),
    [
        ({}, "", ""),
        ({}, "198.51.100.30", ""),
        ({}, "198.51.100.7", "is in excludeIps of subnet public"),
        ({}, "198.51.100.65", "ippool reserved, which is reserved for other namespaces"),
        ({"ip_pool": "reserved"}, "", "ippool reserved is reserved for other namespaces"),
        ({"service_external_ip_from_subnet": "theirs"}, "", "may not use subnet theirs"),
        ({"service_external_ip_from_subnet": "join"}, "", "subnet join is reserved for nodes"),
    ],
)
def test_a_load_balancer_gets_only_an_address_for_its_namespace(notes: Json, wanted: str, message: str) -> None:
    requested = service(notes=notes, type="LoadBalancer", loadBalancerIP=wanted)
    found = running(PUBLIC, RESERVED, requested, service_address_pool="public")
    assert message in warned(found)
    assert ("status" in found.get("Service", "mine/web")) != bool(message)


def test_a_pods_annotation_does_not_become_the_address_of_a_load_balancer() -> None:
    requested = service(notes={"attachmentprovider": "lan.mine"}, type="LoadBalancer")
    forged = pod("mine/forged", "n-1", phase="Running")
    forged["metadata"]["labels"] = {"app": "lb-svc-web", "service": "web"}
    forged["metadata"]["annotations"] = {"lan.mine.kubernetes.io/ip_address": OUTSIDE}
    lan = subnet("lan", cidrBlock="10.35.0.0/24", provider="lan.mine")
    found = running(lan, requested, forged, enable_lb_svc=True, image="ovnbridge")
    assert ("Deployment", "mine/lb-svc-web") in found.api.objects
    assert "status" not in found.get("Service", "mine/web")
