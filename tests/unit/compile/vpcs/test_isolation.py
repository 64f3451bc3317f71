"""Who can route into a VPC from a physical network, as ovn-trace shows it, and what an upgrade and `doctor` do."""

from __future__ import annotations

import functools
import re

import msgspec
import pytest

from ovnbridge.compile.vpcs.isolation import exposing_subnets
from ovnbridge.engine.reader import Reader
from ovnbridge.operations.checks.cluster import examine
from ovnbridge.operations.findings import Facts
from ovnbridge.operations.tracing import command, ovn_trace
from ovnbridge.ovsdb.transport import TlsFiles
from tests.support.admission import review, validator_of, warned
from tests.support.cluster import Cluster, ip, namespace, node, pod, settled, subnet, underlay, vpc
from tests.support.everything import noted
from tests.support.scenarios.nat import EXTERNAL, TENANT, UNPATCHED, custom, eip, events, fip, snat, tenant
from tests.support.trace import needs_ovn, northd

ISOLATION, DEFAULT = "ovnbridge.io/isolation", "ovnbridge.io/default-isolation"
ROUTED = "ovnbridge.io/routed-vpcs"
NAT = (eip("a", 100), snat("all", "a"))
RULE_OF_ANOTHER_POD = (eip("a", 100), fip("web", "a", target="web.app"))
BLUE = vpc("blue", enableExternal=True)
U2O = {"vlan": "w", "cidrBlock": "172.17.0.0/24", "u2oInterconnection": True, "u2oInterconnectionIP": "172.17.0.2"}
PLANT = (*underlay("w", 20), subnet("plant", vpc="blue", **U2O))
UPGRADED = vpc("ovn-cluster")
"""The default Vpc as an earlier release or Kube-OVN created it."""
STRICT = msgspec.structs.replace(UNPATCHED, tenancy="strict")


@pytest.fixture
def ovn():
    with northd() as ovn:
        yield ovn


def started(ovn, *objects):
    cluster = Cluster(database=ovn.database, options=UNPATCHED)
    cluster.apply(namespace("app"), *TENANT, *objects).run()
    return cluster


def from_the_wire(ovn, switch, destination, source="172.16.0.77"):
    """Return whether a host's packet to the router's MAC address reaches the pod `db`."""
    packet = (
        f"eth.src == 0a:00:00:00:00:77 && eth.dst == {ovn.router_mac(f'blue-{switch}')}"
        f" && ip4.src == {source} && ip4.dst == {destination} && ip.ttl == 64 && tcp.dst == 80"
    )
    return ovn.inject(f"localnet.{switch}", packet).reaches("db.app")


@needs_ovn
@pytest.mark.parametrize(
    ("objects", "is_reachable"),
    [
        pytest.param([], False, id="without NAT"),
        pytest.param([noted(BLUE, {ISOLATION: "false"})], True, id="routed without NAT"),
        pytest.param(NAT, False, id="with NAT"),
        pytest.param([*NAT, noted(BLUE, {ISOLATION: "false"})], True, id="routed"),
        pytest.param([*NAT, UPGRADED], True, id="upgraded"),
        pytest.param([*NAT, UPGRADED, noted(BLUE, {ISOLATION: "true"})], False, id="upgraded and annotated"),
        pytest.param([*NAT, noted(UPGRADED, {DEFAULT: "true"})], False, id="upgraded with a new default"),
        pytest.param([*NAT, noted(BLUE, {ISOLATION: "no"})], False, id="an invalid value"),
    ],
)
def test_a_host_of_the_external_network(ovn, objects, is_reachable):
    started(ovn, *objects)
    assert from_the_wire(ovn, "external", "10.70.0.11") == is_reachable


@needs_ovn
@pytest.mark.parametrize(
    ("objects", "leaves"),
    [
        pytest.param([], False, id="without NAT"),
        pytest.param(NAT, True, id="with a rule"),
        pytest.param(RULE_OF_ANOTHER_POD, False, id="without a rule"),
        pytest.param([*RULE_OF_ANOTHER_POD, noted(BLUE, {ISOLATION: "false"})], True, id="routed"),
    ],
)
def test_a_pod_sends_to_the_external_network(ovn, objects, leaves):
    started(ovn, *objects)
    ovn.learn("blue", "blue-external", "172.16.0.77", "0a:00:00:00:00:77")
    assert ("localnet.external" in ovn.trace("db.app", "172.16.0.77").ports) == leaves


@needs_ovn
@pytest.mark.parametrize(("name", "sender"), [("blue", "app/db"), ("red", "app/other")])
def test_trace_names_the_vpc_whose_isolation_drops_a_packet(ovn, name, sender):
    red = (vpc("red", enableExternal=True), subnet("red-net", vpc="red", cidrBlock="10.71.0.0/24"))
    cluster = started(ovn, *red, pod("app/other", "n-1", logical_switch="red-net"))
    ovn.learn(name, f"{name}-external", "172.16.0.77", "0a:00:00:00:00:77")
    run = functools.partial(ovn_trace.run, [ovn.southbound_remote], TlsFiles("", "", ""))
    (path,) = command.trace(cluster.state, command.parse(sender, "172.16.0.77", []), run).value.paths
    assert re.search(r"stopped by (.*?):", path.text)[1].endswith(f" {name}")


@needs_ovn
def test_a_vpc_stays_closed_after_its_last_rule(ovn):
    cluster = started(ovn, *NAT)
    cluster.delete("OvnSnatRule", "all").run()
    assert not from_the_wire(ovn, "external", "10.70.0.11")


def closed_ports(cluster):
    groups = [row for (table, key), (row,) in cluster.memory.snapshot().items() if table == "Port_Group"]
    return {port for group in groups if group["name"].startswith("isolated.") for _, port in group["ports"]}


def upgraded_with_a_default():
    """Return a cluster that release 0.3.0 installed, which routed the VPC blue because it has no NAT rule."""
    cluster = tenant(noted(BLUE, {ISOLATION: "false"}))
    cluster.api.patch("Vpc", "blue", {"metadata": {"annotations": {ISOLATION: None}}})
    cluster.api.patch("Vpc", "ovn-cluster", {"metadata": {"annotations": {ROUTED: None}}})
    cluster.start()
    return cluster


def test_an_upgrade_keeps_a_vpc_without_rules_routed_and_doctor_reports_it():
    cluster = upgraded_with_a_default()
    assert cluster.run() == []
    cluster.apply(vpc("later", enableExternal=True)).run()
    cluster.start()
    cluster.run()
    assert closed_ports(cluster) == {"external-later"}
    assert exposing_subnets(Reader(cluster.engine), "blue") == ("external",)


@pytest.mark.parametrize("decision", [NAT, [noted(BLUE, {ISOLATION: "true"})]], ids=["a rule", "a setting"])
def test_a_vpc_that_an_upgrade_left_routed_closes_for_good(decision):
    cluster = upgraded_with_a_default()
    cluster.run()
    cluster.apply(*decision).run()
    cluster.delete("OvnSnatRule", "all").apply(noted(BLUE, {ISOLATION: ""})).run()
    assert closed_ports(cluster) == {"external-blue"}


def test_a_default_that_is_set_after_the_upgrade_closes_a_vpc_without_rules():
    cluster = tenant(UPGRADED)
    cluster.api.patch("Vpc", "ovn-cluster", {"metadata": {"annotations": {DEFAULT: "true"}}})
    cluster.run()
    assert closed_ports(cluster) == {"external-blue"}


@needs_ovn
@pytest.mark.parametrize("isolation", ["true", "false"])
@pytest.mark.parametrize("gateway", [{"u2oInterconnection": True}, {"logicalGateway": True}], ids=["U2O", "logical"])
def test_no_other_port_on_the_vlan_answers_arp_for_an_eip(ovn, isolation, gateway):
    floor = subnet("floor", vpc="blue", vlan="v", cidrBlock="192.168.7.0/24", **gateway)
    started(ovn, *RULE_OF_ANOTHER_POD, floor, noted(BLUE, {ISOLATION: isolation}))
    request = (
        "eth.src == 0a:00:00:00:00:77 && eth.dst == ff:ff:ff:ff:ff:ff && arp.op == 1"
        " && arp.sha == 0a:00:00:00:00:77 && arp.spa == 172.16.0.77 && arp.tpa == 172.16.0.100"
    )
    assert "localnet.external" in ovn.inject("localnet.external", request).ports
    assert "localnet.floor" not in ovn.inject("localnet.floor", request).ports


def test_the_nodes_learn_for_which_ipv6_eips_a_second_port_must_not_answer():
    def foreign_eips(name):
        return cluster.get("Subnet", name)["metadata"].get("annotations", {}).get("ovnbridge.io/foreign-eips")

    floor = subnet("floor", vpc="blue", vlan="v", cidrBlock="192.168.7.0/24", u2oInterconnection=True)
    cluster = tenant(floor)
    assert (foreign_eips("floor"), foreign_eips("external")) == (EXTERNAL["spec"]["cidrBlock"].split(",")[1], None)
    cluster.apply(vpc("blue")).run()
    assert foreign_eips("floor") is None


@needs_ovn
def test_an_eip_of_a_routed_range_stays_reachable(ovn):
    routed_range = subnet("range", cidrBlock="198.51.100.0/24", provider="range.app")
    routed = custom("OvnEip", "routed", externalSubnet="range", v4Ip="198.51.100.7")
    started(ovn, routed_range, routed, fip("db", "routed", target="db.app"))
    assert from_the_wire(ovn, "external", "198.51.100.7")
    assert not from_the_wire(ovn, "external", "10.70.0.11")


@needs_ovn
@pytest.mark.parametrize("annotations", [{}, {"ovnbridge.io/router-nodes": "n-1"}], ids=["distributed", "router-nodes"])
def test_only_pods_use_a_u2o_address(ovn, annotations):
    on_the_vlan = pod("app/under", "n-2", logical_switch="plant", ip_address="172.17.0.9")
    cluster = started(ovn, *PLANT, noted(PLANT[-1], annotations), on_the_vlan)
    assert ovn.trace("under.app", "10.70.0.11").reaches("db.app")
    assert not from_the_wire(ovn, "plant", "10.70.0.11", source="172.17.0.77")
    # A pod's packets cross the physical network only to a router port that is bound to another node.
    assert from_the_wire(ovn, "plant", "10.70.0.11", source="172.17.0.9") == bool(annotations)
    cluster.apply(noted(BLUE, {ISOLATION: "false"})).run()
    assert from_the_wire(ovn, "plant", "10.70.0.11", source="172.17.0.77")


@needs_ovn
def test_a_u2o_address_answers_no_arp_from_the_wire(ovn):
    cluster = started(ovn, *PLANT)
    request = (
        "eth.src == 0a:00:00:00:00:77 && eth.dst == ff:ff:ff:ff:ff:ff && arp.op == 1"
        " && arp.sha == 0a:00:00:00:00:77 && arp.spa == 172.17.0.77 && arp.tpa == 172.17.0.2"
    )
    assert ovn.inject("localnet.plant", request).dropped
    cluster.apply(noted(BLUE, {ISOLATION: "false"})).run()
    assert "localnet.plant" in ovn.inject("localnet.plant", request).ports


@pytest.mark.parametrize(
    ("of_vpc", "of_subnet", "hidden"),
    [({}, {}, "fd00:17::2/128"), ({ISOLATION: "false"}, {}, None), ({}, {"ovnbridge.io/router-nodes": "n-1"}, None)],
)
def test_the_nodes_hide_an_isolated_u2o_address_of_ipv6(of_vpc, of_subnet, hidden):
    spec = {"cidrBlock": "172.17.0.0/24,fd00:17::/64", "u2oInterconnectionIP": "172.17.0.2,fd00:17::2"}
    plant = subnet("plant", vpc="blue", vlan="w", u2oInterconnection=True, **spec)
    cluster = settled(noted(BLUE, of_vpc), *PLANT[:-1], noted(plant, of_subnet))
    assert cluster.get("Subnet", "plant")["metadata"].get("annotations", {}).get("ovnbridge.io/foreign-eips") == hidden


def test_a_u2o_address_that_a_pod_has_is_still_a_conflict():
    plant = subnet("plant", vlan="w", cidrBlock="172.17.0.0/24")
    cluster = settled(
        *PLANT[:-1], plant, node("n-1"), pod("app/under", "n-1", logical_switch="plant", ip_address="172.17.0.2")
    )
    cluster.api.patch("Subnet", "plant", {"spec": {"u2oInterconnection": True, "u2oInterconnectionIP": "172.17.0.2"}})
    cluster.run()
    assert "AddressConflict" in str(cluster.get("Subnet", "plant")["status"]["conditions"])


def test_a_u2o_subnet_moves_to_another_vpc_without_a_conflict_with_itself():
    plant = subnet(
        "plant", vlan="w", cidrBlock="172.17.0.0/24", u2oInterconnection=True, u2oInterconnectionIP="172.17.0.2"
    )
    cluster = settled(BLUE, *PLANT[:-1], plant)
    cluster.api.patch("Subnet", "plant", {"spec": {"vpc": "blue"}})
    events = []
    cluster.run(each=lambda: events.extend(str(items) for items in cluster.engine.desired.snapshot().values()))
    assert cluster.get("Subnet", "plant")["status"]["u2oInterconnectionVPC"] == "blue"
    assert "AddressConflict" not in str([events, cluster.written])


@pytest.mark.parametrize(
    ("objects", "exposed_on"),
    [
        ([*NAT, *PLANT], ()),
        ([UPGRADED], ("external",)),
        ([UPGRADED, *NAT, *PLANT], ("external", "plant")),
        ([UPGRADED, *NAT, *PLANT, noted(BLUE, {ISOLATION: "false"})], ()),
    ],
)
def test_doctor_reports_an_exposure_that_no_setting_asks_for(objects, exposed_on):
    assert exposing_subnets(Reader(tenant(*objects).engine), "blue") == exposed_on
    findings = examine(Facts(exposures={"blue": exposed_on} if exposed_on else {}))
    assert [finding.check for finding in findings] == (["vpc-exposed"] if exposed_on else [])


@pytest.mark.parametrize(("name", "value"), [(ISOLATION, "yes"), (DEFAULT, "true")])
def test_an_annotation_without_its_effect_is_reported(name, value):
    assert f"annotation {name}" in events(tenant(noted(BLUE, {name: value})), "Vpc", "blue")


@pytest.mark.parametrize(
    ("objects", "wanted", "is_permitted"),
    [
        pytest.param([], "external", False, id="another VPC's port"),
        pytest.param([subnet("near", vlan="v", cidrBlock="172.18.0.0/24")], "near", False, id="the same VLAN"),
        pytest.param([*PLANT, subnet("near", vlan="w", cidrBlock="172.18.0.0/24")], "near", False, id="a U2O port"),
        pytest.param([*underlay("w", 20), subnet("far", vlan="w", cidrBlock="172.18.0.0/24")], "far", True, id="none"),
        pytest.param([noted(EXTERNAL, {"ovnbridge.io/namespaces": "guests"})], "external", True, id="granted"),
    ],
)
def test_a_subnet_with_the_router_of_another_vpc_needs_a_grant(objects, wanted, is_permitted):
    cluster = tenant(namespace("guests"), *objects, options=STRICT)
    cluster.apply(pod("guests/p", "n-1", logical_switch=wanted)).run()
    assert (("IP", "p.guests") in cluster.api.objects) == is_permitted
    assert ("router of another VPC" in events(cluster, "Pod", "guests/p")) != is_permitted


def test_the_webhook_warns_that_pods_lose_their_u2o_gateway():
    without = subnet("plant", vpc="blue", vlan="w", cidrBlock="172.17.0.0/24")
    validator = validator_of(BLUE, *PLANT, ip("app/under", "plant", "172.17.0.9"))
    warned(review(validator, "UPDATE", without, PLANT[-1]), "recreate", "under.app")
