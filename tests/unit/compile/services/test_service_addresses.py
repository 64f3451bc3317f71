"""Services of type LoadBalancer get addresses of a pool, and a node that answers for each."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.engine.items import Event
from tests.support.cluster import Cluster, Json, node, subnet
from tests.support.scenarios.nodes import ready
from tests.support.scenarios.services import READY, A, B, endpoints, service

POOL = subnet("public", cidrBlock="192.0.2.0/24", gateway="192.0.2.1", provider="lb.pool")
IPPOOL = {
    "kind": "IPPool",
    "metadata": {"name": "few"},
    "spec": {"subnet": "public", "ips": ["192.0.2.80..192.0.2.81"]},
}
BY_DEFAULT = Options(service_address_pool="public")


def balanced(name: str = "web", /, *, notes: Json | None = None, **spec: object) -> Json:
    return service(name, notes=notes, type="LoadBalancer", **spec)


def given(cluster: Cluster, name: str = "web") -> str:
    status = cluster.get("Service", f"app/{name}")["status"]["loadBalancer"]
    return ",".join(entry["ip"] for entry in status.get("ingress") or ())


def announcer(cluster: Cluster) -> str | None:
    notes: dict[str, str] = cluster.get("Service", "app/web")["metadata"]["annotations"]
    return notes.get("ovn.kubernetes.io/announced_by")


@pytest.mark.parametrize(
    ("flag", "made", "expected"),
    [
        ("public", balanced(), "192.0.2.2"),
        ("", balanced(), ""),
        ("", balanced(notes={"ovn.kubernetes.io/service_external_ip_from_subnet": "public"}), "192.0.2.2"),
        ("", balanced(notes={"ovn.kubernetes.io/ip_pool": "few"}), "192.0.2.80"),
        ("few", balanced(loadBalancerClass="kubeovn.io/pool"), "192.0.2.80"),
        ("public", balanced(loadBalancerClass="example.org/theirs"), ""),
        ("public", balanced(loadBalancerIP="192.0.2.99"), "192.0.2.99"),
        ("public", service(type="NodePort"), ""),
    ],
)
def test_where_the_address_comes_from(flag: str, made: Json, expected: str) -> None:
    assert given(ready(POOL, IPPOOL, made, options=Options(service_address_pool=flag))) == expected


def test_an_address_is_exclusive_and_is_free_afterwards() -> None:
    cluster = ready(POOL, balanced(loadBalancerIP="192.0.2.50"), options=BY_DEFAULT)
    cluster.apply(balanced("late", clusterIP="10.96.0.11", loadBalancerIP="192.0.2.50")).run()
    assert (given(cluster), given(cluster, "late")) == ("192.0.2.50", "")
    assert [e for e in cluster.state.reactor.items("Service", "app/late") if "192.0.2.50" in getattr(e, "message", "")]
    cluster.delete("Service", "app/web").run()
    assert given(cluster, "late") == "192.0.2.50"


@pytest.mark.parametrize("flag", ["", "few"])
def test_an_address_in_use_stays_whatever_becomes_of_its_pool(flag: str) -> None:
    """A later Service gets an event about what is missing, and an address once there is one."""
    notes = None if flag else {"ovn.kubernetes.io/ip_pool": "few"}
    cluster = ready(POOL, IPPOOL, balanced(notes=notes), options=Options(service_address_pool=flag))
    invalid = {**IPPOOL, "spec": {"subnet": "public", "ips": ["nonsense"]}}
    for step in (lambda: cluster.apply(invalid), lambda: cluster.delete("IPPool", "few")):
        step().run()
        assert given(cluster) == "192.0.2.80"
        assert cluster.get("IP", "lb.web.app")["spec"]["v4IpAddress"] == "192.0.2.80"
    cluster.apply(balanced("late", notes=notes, clusterIP="10.96.0.11")).run()
    (text,) = (item for item in cluster.state.reactor.items("Service", "app/late") if isinstance(item, Event))
    assert (text.faults[0].waits, text.message) == (True, "IPPool 'few' does not exist or is not valid")
    cluster.apply(IPPOOL).run()
    assert (given(cluster), given(cluster, "late")) == ("192.0.2.80", "192.0.2.81")


def test_an_address_of_another_load_balancer_is_preserved() -> None:
    """Kube-OVN notes the subnet around it on Services that MetalLB serves."""
    theirs = balanced(notes={"ovn.kubernetes.io/service_external_ip_from_subnet": "public"})
    theirs["status"] = {"loadBalancer": {"ingress": [{"ip": "192.0.2.200"}]}}
    cluster = ready(POOL, theirs)
    assert (given(cluster), announcer(cluster)) == ("192.0.2.200", None)


@pytest.mark.parametrize("theirs", [{"ip": "203.0.113.9"}, {"hostname": "lb.example.org"}])
@pytest.mark.parametrize("notes", [None, {"ovn.kubernetes.io/service_external_ip_from_subnet": "public"}])
def test_the_controller_releases_its_address_when_another_controller_replaces_it(notes, theirs):
    cluster = ready(POOL, balanced(notes=notes), options=BY_DEFAULT)
    assert given(cluster) == "192.0.2.2"
    cluster.api.patch("Service", "app/web", {"status": {"loadBalancer": {"ingress": [theirs]}}})
    cluster.run()
    assert cluster.get("Service", "app/web")["status"]["loadBalancer"]["ingress"] == [theirs]
    assert announcer(cluster) is None
    assert ("IP", "lb.web.app") not in cluster.api.objects


@pytest.mark.parametrize("note", ["metallb.io/ip-allocated-from-pool", "metallb.universe.tf/address-pool"])
def test_a_restored_service_of_metallb_gets_no_address(note):
    notes = {note: "pool", "ovn.kubernetes.io/service_external_ip_from_subnet": "public"}
    assert given(ready(POOL, balanced(notes=notes), options=BY_DEFAULT)) == ""


def test_an_edit_of_the_requested_address_replaces_the_controllers_own():
    cluster = ready(POOL, balanced(loadBalancerIP="192.0.2.50"), options=BY_DEFAULT)
    for address in ("192.0.2.51", "192.0.2.52"):
        cluster.api.patch("Service", "app/web", {"spec": {"loadBalancerIP": address}})
        cluster.run()
        assert given(cluster) == address


def test_a_ready_node_answers_for_it() -> None:
    """The same one while it is ready; with the policy Local one that has an endpoint."""
    cluster = ready(POOL, balanced(), options=BY_DEFAULT)
    first = announcer(cluster)
    assert first in ("n-1", "n-2")
    other = {"n-1": "n-2", "n-2": "n-1"}[first]
    address = {"n-1": "192.168.0.11", "n-2": "192.168.0.12"}
    cluster.apply(node(first, address[first], ready=False)).run()
    assert announcer(cluster) == other
    cluster.apply(node(first, address[first])).run()
    assert announcer(cluster) == first
    near = endpoints("web-1", (A, READY), (B, {"ready": False}))
    near["endpoints"][0]["nodeName"], near["endpoints"][1]["nodeName"] = other, first
    cluster.apply(near, balanced(externalTrafficPolicy="Local")).run()
    assert announcer(cluster) == other


@pytest.mark.parametrize("spec", [{}, {"loadBalancerClass": "metallb.io/metallb"}])
@pytest.mark.parametrize(("before", "during"), [("", "wire"), ("wire", "wire"), ("public", "public")])
def test_the_underlay_subnet_of_another_programs_address_is_an_output(before: str, during: str, spec: Json) -> None:
    """The value of Kube-OVN or of the controller must not request an address once MetalLB withdraws its own."""
    note = "ovn.kubernetes.io/service_external_ip_from_subnet"
    theirs = balanced(notes={note: before} if before else None, **spec)
    theirs["status"] = {"loadBalancer": {"ingress": [{"ip": "198.51.100.200"}]}}
    cluster = ready(
        POOL,
        {"kind": "ProviderNetwork", "metadata": {"name": "net1"}, "spec": {"defaultInterface": "eth1"}},
        {"kind": "Vlan", "metadata": {"name": "v"}, "spec": {"provider": "net1", "id": 7}},
        subnet("wire", cidrBlock="198.51.100.0/24", vlan="v"),
        theirs,
    )
    assert cluster.get("Service", "app/web")["metadata"]["annotations"][note] == during
    cluster.api.patch("Service", "app/web", {"status": {"loadBalancer": {"ingress": None}}})
    cluster.run()
    requested = before == "public"
    assert (note in cluster.get("Service", "app/web")["metadata"]["annotations"]) is requested
    assert given(cluster) == ("192.0.2.2" if requested and not spec else "")
