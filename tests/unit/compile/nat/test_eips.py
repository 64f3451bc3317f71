"""OvnEips: allocation, status and deletion."""

from __future__ import annotations

import pytest

from ovnbridge.bgp import configuration
from ovnbridge.bgp.announce import Announcements, Speaker
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.ovn_nat import OvnEip
from tests.support.cluster import merged, pod, subnet, vpc
from tests.support.scenarios.nat import custom, dnat, eip, events, fip, ready, rows, snat, tenant


def test_addresses_are_requested_or_chosen_and_recorded_as_kube_ovn_does():
    cluster = tenant(eip("fixed", 20), custom("OvnEip", "free"), custom("OvnEip", "six", v6Ip="fd00:16::66"))
    fixed, free, six = (cluster.get("OvnEip", name) for name in ("fixed", "free", "six"))
    assert (fixed["status"]["v4Ip"], six["status"]["v6Ip"]) == ("172.16.0.20", "fd00:16::66")
    for found in (fixed, free, six):
        assert found["status"]["ready"]
        assert {key: found["spec"][key] for key in ("v4Ip", "v6Ip", "macAddress", "type")}.items() <= found[
            "status"
        ].items()
    assert six["metadata"]["labels"] == {
        "ovn.kubernetes.io/subnet": "external",
        "ovn.kubernetes.io/ovn_eip_type": "nat",
        "ovn.kubernetes.io/eip_v4_ip": six["status"]["v4Ip"],
        "ovn.kubernetes.io/eip_v6_ip": "fd00-16--66",
    }
    cluster.start()
    cluster.apply(pod("app/wired", "n-1", logical_switch="external")).run()
    taken = [obj["status"]["v4Ip"] for (kind, _), obj in cluster.api.objects.items() if kind == "OvnEip"]
    assert len({*taken, cluster.get("IP", "wired.app")["spec"]["v4IpAddress"]}) == len(taken) + 1 == 5


def test_fifty_eips_that_are_created_together_get_different_addresses():
    cluster = tenant(*(custom("OvnEip", f"e{n}") for n in range(50)))
    assert len({cluster.get("OvnEip", f"e{n}")["status"]["v4Ip"] for n in range(50)}) == 50


def test_a_taken_address_is_granted_when_its_holder_is_deleted():
    cluster = tenant(eip("first", 20)).apply(eip("second", 20))
    cluster.run()
    assert not ready(cluster, "OvnEip", "second")[0]
    assert "172.16.0.20" in ready(cluster, "OvnEip", "second")[1]
    cluster.delete("OvnEip", "first").run()
    assert cluster.get("OvnEip", "second")["status"]["v4Ip"] == "172.16.0.20"


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"externalSubnet": "absent"}, "subnet absent does not exist"),
        ({"v4Ip": "fd00:16::9"}, "is not an IPv4 address"),
        ({"v4Ip": "192.0.2.9"}, "request another address"),
        ({"v4Ip": "172.16.0.1"}, "is the gateway"),
        ({"macAddress": "x"}, "is not a MAC address"),
    ],
)
def test_an_invalid_eip_reports_what_to_change(spec, words):
    cluster = tenant(custom("OvnEip", "e", **spec))
    assert not cluster.get("OvnEip", "e")["status"].get("ready")
    assert words in ready(cluster, "OvnEip", "e")[1]
    assert words in events(cluster, "OvnEip", "e")


def test_an_edit_of_the_address_changes_no_translation():
    cluster = tenant(eip("e", 20), snat("s", "e"))
    cluster.api.patch("OvnEip", "e", {"spec": {"v4Ip": "172.16.0.21", "externalSubnet": "join"}})
    assert cluster.run() == []
    assert "cannot change" in ready(cluster, "OvnEip", "e")[1]


def test_the_deletion_waits_for_the_rules_and_frees_the_address():
    cluster = tenant(eip("e", 20), snat("s", "e"), dnat("d", "e"), fip("f", "e"))
    assert cluster.get("OvnEip", "e")["status"]["nat"] == "dnat,fip,snat"
    assert cluster.delete("OvnEip", "e").run() == []
    assert "OvnSnatRule s" in events(cluster, "OvnEip", "e")
    cluster.delete("OvnSnatRule", "s").delete("OvnDnatRule", "d").delete("OvnFip", "f").run()
    assert ("OvnEip", "e") not in cluster.api.objects
    assert rows(cluster, "NAT", "blue") == set()
    cluster.apply(eip("next", 20)).run()
    assert ready(cluster, "OvnEip", "next")[0]


@pytest.mark.parametrize("order", [1, -1])
def test_everything_can_be_deleted_in_any_order(order):
    cluster = tenant(eip("e", 20), snat("s", "e"))
    doomed = [("Subnet", "external"), ("OvnEip", "e"), ("Vpc", "blue"), ("OvnSnatRule", "s"), ("Subnet", "inside")]
    doomed += [("Pod", "app/web"), ("Pod", "app/db")]
    for key in doomed[::order]:
        cluster.delete(*key).run()
    assert not {*doomed, ("OvnEip", "blue-external")} & cluster.api.objects.keys()


def test_only_the_port_address_that_the_controller_created_goes_with_the_port():
    cluster = tenant(eip("red-external", 9, type="lrp"), vpc("red", enableExternal=True))
    assert cluster.row("Logical_Router_Port", "red-external")["networks"] >= {"172.16.0.9/24"}
    cluster.apply(vpc("red"), vpc("blue")).run()
    assert [name for kind, name in cluster.api.objects if kind == "OvnEip"] == ["red-external"]


def test_an_existing_port_keeps_its_address_when_its_eip_is_lost():
    cluster = tenant(eip("red-external", 9, type="lrp"), vpc("red", enableExternal=True))
    del cluster.api.objects["OvnEip", "red-external"]
    cluster.start()
    assert cluster.run() == []
    assert cluster.get("OvnEip", "red-external")["status"]["v4Ip"] == "172.16.0.9"


def test_an_eip_of_a_routed_range_is_announced_with_the_router_port_as_next_hop():
    routed = custom("OvnEip", "e", externalSubnet="range", v4Ip="198.51.100.7")
    routed = merged(routed, {"metadata": {"annotations": {"ovn.kubernetes.io/bgp": "true"}}})
    cluster = tenant(subnet("range", cidrBlock="198.51.100.0/24", provider="eips.kube-system"), routed)

    def announced():
        speaker = Announcements(Speaker(node="n-1"))
        speaker.world.put("OvnEip", "e", convert(cluster.get("OvnEip", "e"), OvnEip))
        return speaker.prefixes()

    assert announced() == set()
    cluster.apply(fip("f", "e")).run()
    assert ready(cluster, "OvnFip", "f")[0]
    assert cluster.row("NAT", ("blue", "dnat_and_snat", "198.51.100.7", "10.70.0.10"))["external_mac"] is None
    port = cluster.get("OvnEip", "blue-external")["status"]["v4Ip"]
    assert announced() == {f"198.51.100.7/32{configuration.VIA}{port}"}
    cluster.delete("OvnFip", "f").run()
    assert announced() == set()
