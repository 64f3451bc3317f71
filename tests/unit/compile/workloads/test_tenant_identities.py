"""With strict tenancy, a pod gets neither another VPC's subnet nor a MAC address of a shared physical network."""

from __future__ import annotations

import pytest

from tests.support.addresses import attachment, with_notes
from tests.support.cluster import namespace, pod, subnet, underlay, vpc
from tests.support.scenarios.tenancy import cluster, listing, reported

MAC = "02:00:00:00:00:aa"
GRANT = "ovnbridge.io/mac-addresses"
SHARED = (*underlay(), subnet("wire", cidrBlock="172.31.0.0/24", vlan="v"))
ALONE = (*underlay(), subnet("wire", cidrBlock="172.31.0.0/24", vlan="v", namespaces=["mine"]))
NEIGHBOUR = subnet("next", cidrBlock="172.32.0.0/24", vlan="v", namespaces=["victim"])
OVERLAY = subnet("wire", cidrBlock="172.31.0.0/24")


def granted(value):
    return listing(namespace("mine"), "mac-addresses", value)


@pytest.mark.parametrize(
    ("tenancy", "objects", "is_permitted"),
    [
        pytest.param("strict", SHARED, False, id="a shared subnet"),
        pytest.param("strict", [*ALONE, NEIGHBOUR], False, id="a shared VLAN"),
        pytest.param("strict", [*SHARED, granted("02:00:00:00:00:bb")], False, id="another address is granted"),
        pytest.param("strict", [*SHARED, granted(f"02:00:00:00:00:bb, {MAC.upper()}")], True, id="granted"),
        pytest.param("strict", [*SHARED, granted("*")], True, id="all are granted"),
        pytest.param("strict", ALONE, True, id="its own VLAN"),
        pytest.param("strict", [OVERLAY], True, id="an overlay"),
        pytest.param("open", SHARED, True, id="open tenancy"),
    ],
)
def test_a_chosen_mac_address(tenancy, objects, is_permitted):
    at = cluster(tenancy, *objects, pod("mine/p", "n-1", logical_switch="wire", mac_address=MAC))
    at.run()
    assert (("IP", "p.mine") in at.api.objects) == is_permitted
    assert (GRANT in reported(at, "mine/p")) != is_permitted


@pytest.mark.parametrize("provider", ["net.victim.ovn", "net.victim"], ids=["OVN", "macvlan"])
def test_a_mac_address_in_the_networks_annotation_needs_the_grant(provider):
    is_ovn = provider.endswith(".ovn")
    config = {"type": "kube-ovn", "provider": provider}
    if not is_ovn:
        config = {"type": "macvlan", "ipam": config}
    wire = subnet("wire", cidrBlock="172.31.0.0/24", provider=provider, **({"vlan": "v"} if is_ovn else {}))
    wire = listing(wire, "namespaces", "*")
    networks = {"k8s.v1.cni.cncf.io/networks": f'[{{"namespace": "victim", "name": "net", "mac": "{MAC}"}}]'}
    at = cluster("strict", *underlay(), attachment("victim/net", config), wire, with_notes(pod("mine/p"), networks))
    at.run()
    assert ("IP", f"p.mine.{provider}") not in at.api.objects
    assert GRANT in reported(at, "mine/p")


def test_a_pod_keeps_the_mac_address_that_it_has():
    at = cluster("strict", *SHARED, granted("*"), pod("mine/p", "n-1", logical_switch="wire", mac_address=MAC))
    at.run()
    at.apply(granted("")).run()
    assert at.get("IP", "p.mine")["spec"]["macAddress"] == MAC
    assert reported(at, "mine/p") == ""


SECONDARY = (
    *underlay(),
    attachment("victim/net", {"type": "kube-ovn", "provider": "net.victim.ovn"}),
    subnet("wire", cidrBlock="172.31.0.0/24", vlan="v", provider="net.victim.ovn"),
)
ON_THE_WIRE = [
    pytest.param(SHARED, {"ovn.kubernetes.io/logical_switch": "wire"}, "ovn", "p.mine", id="primary"),
    pytest.param(
        SECONDARY,
        {"k8s.v1.cni.cncf.io/networks": "victim/net"},
        "net.victim.ovn",
        "p.mine.net.victim.ovn",
        id="secondary",
    ),
]


@pytest.mark.parametrize(("objects", "annotations", "provider", "owner"), ON_THE_WIRE)
def test_a_running_pod_whose_ip_object_is_lost_keeps_its_mac_address(objects, annotations, provider, owner):
    at = cluster("strict", *objects, with_notes(pod("mine/p", "n-1"), annotations))
    at.run()
    at.api.patch(
        "Pod", "mine/p", {"status": {"phase": "Running", "podIP": at.get("IP", "p.mine")["spec"]["ipAddress"]}}
    )
    before = at.api.objects.pop(("IP", owner))["spec"]
    at.start()
    at.run()
    assert at.get("IP", owner)["spec"] == before


@pytest.mark.parametrize(("objects", "annotations", "provider", "owner"), ON_THE_WIRE)
def test_a_record_in_a_new_pod_gives_its_address_and_not_its_mac_address(objects, annotations, provider, owner):
    """A backup tool restores such a pod, and a tenant can write one."""
    values = {"allocated": "true", "logical_switch": "wire", "ip_address": "172.31.0.77", "mac_address": MAC}
    records = {f"{provider}.kubernetes.io/{suffix}": value for suffix, value in values.items()}
    at = cluster("strict", *objects, with_notes(pod("mine/p", "n-1", phase="Pending"), annotations | records))
    at.run()
    assert at.get("IP", owner)["spec"]["ipAddress"] == "172.31.0.77"
    assert MAC not in str(at.memory.snapshot())


@pytest.mark.parametrize("subnets", [[], [subnet("unbound", vpc="new", cidrBlock="10.40.0.0/24")]], ids=["none", "one"])
def test_a_pod_waits_until_its_vpc_has_a_subnet_for_it(subnets):
    at = cluster("strict", namespace("early"), vpc("new", namespaces=["early"]), *subnets)
    at.apply(pod("early/p", "n-1"), pod("early/q", "n-1", logical_switch="ovn-default")).run()
    assert not {("IP", "p.early"), ("IP", "q.early")} & at.api.objects.keys()
    assert "vpc new has no subnet for namespace early" in reported(at, "early/p")
    at.apply(subnet("late", vpc="new", cidrBlock="10.41.0.0/24", namespaces=["early"])).run()
    assert at.get("IP", "p.early")["spec"]["subnet"] == "late"


def test_a_running_pod_keeps_its_address_when_its_namespace_joins_a_vpc_without_subnets():
    at = cluster("strict", namespace("early"), pod("early/p", "n-1"))
    at.run()
    before = at.row("Logical_Switch_Port", "p.early")
    at.apply(vpc("new", namespaces=["early"])).run()
    assert at.row("Logical_Switch_Port", "p.early") == before
    assert "ovn.kubernetes.io/logical_switch" not in at.get("Namespace", "early")["metadata"]["annotations"]
