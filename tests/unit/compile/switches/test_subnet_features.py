"""Subnet features, one table each: objects in, exact NB rows and status out.

Expected values are derived from Kube-OVN's behaviour or from `tests/data/kube-ovn`, never from our output.
"""

from __future__ import annotations

import hashlib
from functools import partial
from typing import Any

import pytest

from bench import subnets
from ovnbridge.compile.options import Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from tests.support.cluster import (
    NOW,
    Cluster,
    Json,
    conditions,
    ip,
    namespace,
    node,
    pod,
    settled,
    subnet,
    underlay,
    vpc,
)
from tests.support.memory import MemoryDatabase, schema

VENDOR = {"vendor": "kube-ovn"}
NODES = (node("n-1", "192.168.0.11", "fd01::11"), node("n-2", "192.168.0.12"))
LEASES = (ip("n-1", "join", "100.64.0.2"), ip("n-2", "join", "100.64.0.3"))
S1: Json = {"cidrBlock": "10.17.0.0/24"}
DUAL: Json = {"cidrBlock": "10.17.0.0/24,fd17::/64"}


ready = partial(settled, namespace("app"), *NODES, *LEASES)


def keys(cluster: Cluster, table: str) -> set[Any]:
    return {key for found, key in cluster.memory.row_keys() if found == table}


def message(cluster: Cluster, name: str) -> str:
    return str(cluster.get("Subnet", name)["status"]["conditions"][0].get("message", ""))


def status(cluster: Cluster, name: str) -> Json:
    found: Json = cluster.get("Subnet", name)["status"]
    return found


def policies(cluster: Cluster, of_subnet: str, router: str = "ovn-cluster") -> set[tuple[Any, ...]]:
    """(priority, match, action, next hops, external ids besides vendor and subnet) of a subnet's policies."""
    found = set()
    for (table, key), (row,) in cluster.memory.snapshot().items():
        if table == "Logical_Router_Policy" and key[0] == router and row["external_ids"].get("subnet") == of_subnet:
            assert row["external_ids"]["vendor"] == "kube-ovn"
            more = {k: v for k, v in row["external_ids"].items() if k not in ("vendor", "subnet")}
            hops = ",".join(sorted(row["nexthops"]))
            found.add((row["priority"], row["match"], row["action"], hops, tuple(sorted(more.items()))))
    return found


def acls(cluster: Cluster, switch: str) -> dict[tuple[str, int, str], tuple[str, int]]:
    """Return a switch's ACLs but that for echo replies, which `tests/cluster/test_denials.py` covers."""
    return {
        (row["direction"], row["priority"], row["match"]): (row["action"], row.get("tier", 0))
        for (table, key), (row,) in cluster.memory.snapshot().items()
        if table == "ACL" and key[0] == switch and row["external_ids"].get("ovn-workaround") != "echo-reply"
    }


# -- localnet, Vlan, ProviderNetwork


@pytest.mark.parametrize(("tag", "expected"), [(0, None), (1, 1), (10, 10), (4095, 4095)])
def test_localnet_port(tag: int, expected: int | None) -> None:
    cluster = ready(*underlay(tag=tag), subnet("s1", **DUAL, vlan="v"))
    row = cluster.row("Logical_Switch_Port", "localnet.s1")
    assert row["type"] == "localnet"
    assert row["addresses"] == {"unknown"}
    assert row["options"] == {"network_name": "net1"}
    assert row["tag"] == expected
    networks = {"ipv4_network": "10.17.0.0/24", "ipv6_network": "fd17::/64"}
    assert row["external_ids"] == {**VENDOR, "ls": "s1", **networks}
    assert keys(cluster, "Logical_Switch_Port") >= {"localnet.s1"}
    assert "s1-ovn-cluster" not in keys(cluster, "Logical_Switch_Port")


def test_statuses_of_vlan_and_provider_network() -> None:
    cluster = ready(*underlay(), subnet("s2", cidrBlock="10.18.0.0/24", vlan="v"), subnet("s1", **S1, vlan="v"))
    assert cluster.get("Vlan", "v")["status"]["subnets"] == ["s1", "s2"]
    assert cluster.get("Vlan", "v")["status"]["conflict"] is False
    assert cluster.get("ProviderNetwork", "net1")["status"]["vlans"] == ["v"]
    cluster.apply(subnet("s1", **S1)).run()
    assert cluster.get("Vlan", "v")["status"]["subnets"] == ["s2"]


def test_a_vlan_with_the_tag_of_an_older_one_is_in_conflict() -> None:
    cluster = ready(*underlay("a"), underlay("b")[1], underlay("c", 11)[1], subnet("s1", **S1, vlan="b"))
    assert [cluster.get("Vlan", name).get("status", {}).get("conflict", False) for name in "abc"] == [
        False,
        True,
        False,
    ]
    assert cluster.get("ProviderNetwork", "net1")["status"]["vlans"] == ["a", "c"]
    assert conditions(cluster, "s1")["Error"] == ("True", "ValidateSubnetVlanFailed")
    assert "s1" not in keys(cluster, "Logical_Switch")
    cluster.apply(underlay("b", 12)[1]).run()
    assert conditions(cluster, "s1")["Ready"] == ("True", "ResetLogicalSwitchAclSuccess")
    assert cluster.row("Logical_Switch_Port", "localnet.s1")["tag"] == 12


def test_old_field_names_of_a_vlan() -> None:
    old = {"kind": "Vlan", "metadata": {"name": "v"}, "spec": {"vlanId": 7, "providerInterfaceName": "net1"}}
    cluster = ready(underlay()[0], old, subnet("s1", **S1, vlan="v"))
    assert cluster.row("Logical_Switch_Port", "localnet.s1")["tag"] == 7
    assert cluster.get("Vlan", "v")["spec"] == {"id": 7, "provider": "net1"}


def test_a_subnet_waits_for_its_provider_network_without_conditions() -> None:
    cluster = ready(underlay()[1], subnet("s1", **S1, vlan="v"))
    assert conditions(cluster, "s1") == {}
    assert "s1" not in keys(cluster, "Logical_Switch")
    cluster.apply(underlay()[0]).run()
    assert conditions(cluster, "s1")["Ready"] == ("True", "ResetLogicalSwitchAclSuccess")
    rows = cluster.memory.snapshot()
    cluster.delete("ProviderNetwork", "net1").run()
    assert conditions(cluster, "s1")["Ready"] == ("True", "ResetLogicalSwitchAclSuccess")
    assert cluster.memory.snapshot() == rows


def test_a_missing_vlan_is_a_failure() -> None:
    cluster = ready(subnet("s1", **S1, vlan="gone"))
    assert conditions(cluster, "s1") == {
        "Validated": ("True", "ValidateSubnetVlanFailed"),
        "Ready": ("False", "ValidateSubnetVlanFailed"),
        "Error": ("True", "ValidateSubnetVlanFailed"),
    }


def test_a_subnet_without_addresses() -> None:
    cluster = ready(*underlay(), subnet("s1", vlan="v"))
    assert cluster.get("Subnet", "s1")["spec"]["protocol"] == "Mac"
    row = cluster.row("Logical_Switch_Port", "localnet.s1")
    assert row["external_ids"] == {**VENDOR, "ls": "s1"}
    assert "s1-ovn-cluster" not in keys(cluster, "Logical_Switch_Port")
    assert policies(cluster, "s1") == set()


# -- U2O

U2O: Json = {**S1, "vlan": "v", "u2oInterconnection": True}
MARK = (("isU2ORoutePolicy", "true"),)


def test_u2o_in_the_default_vpc() -> None:
    cluster = ready(*underlay(), subnet("s1", **U2O))
    lease = cluster.get("IP", "u2o-interconnection.ovn-cluster.s1")
    mac = lease["spec"]["macAddress"]
    assert lease["spec"]["v4IpAddress"] == "10.17.0.2"
    assert (lease["spec"]["namespace"], lease["spec"]["podName"]) == ("default", "u2o-interconnection.ovn-cluster.s1")
    assert [o["kind"] for o in lease["metadata"]["ownerReferences"]] == ["Subnet"]
    found = status(cluster, "s1")
    assert found["u2oInterconnectionIP"] == "10.17.0.2"
    assert found["u2oInterconnectionMAC"] == mac
    assert found["u2oInterconnectionVPC"] == "ovn-cluster"
    port = cluster.row("Logical_Router_Port", "ovn-cluster-s1")
    assert (port["networks"], port["mac"]) == ({"10.17.0.2/24"}, mac)
    assert cluster.row("Logical_Switch_Port", "s1-ovn-cluster")["options"] == {"router-port": "ovn-cluster-s1"}
    nodes = "ip4.dst == $s1.u2o_exclude_ip.ip4 && ip4.src == 10.17.0.0/24"
    assert policies(cluster, "s1") == {
        (31000, nodes, "reroute", "10.17.0.1", MARK),
        (29400, "ip4.dst == 10.17.0.0/24", "allow", "", MARK),
        (29000, "ip4.src == 10.17.0.0/24", "reroute", "10.17.0.1", MARK),
    }
    for name, addresses in (("ip4", {"192.168.0.11", "192.168.0.12"}), ("ip6", {"fd01::11"})):
        row = cluster.row("Address_Set", f"s1.u2o_exclude_ip.{name}")
        assert row["addresses"] == addresses
        assert row["external_ids"] == {**VENDOR, "subnet": "s1", "isU2ORoutePolicy": "true"}
    assert not any(key.startswith("s1.n") for key in keys(cluster, "Port_Group"))
    assert "always_learn_from_arp_request" not in cluster.row("Logical_Router", "ovn-cluster")["options"]


@pytest.mark.parametrize(("router", "namespaces"), [("ovn-cluster", []), ("v1", ["app"])])
def test_u2o_for_overlay_only(router: str, namespaces: list[str]) -> None:
    spec = {**U2O, "u2oFeatures": {"overlayOnlyRouting": True}, "vpc": router}
    cluster = ready(vpc("v1", namespaces=namespaces), *underlay(), subnet("s1", **spec))
    mark = (("isU2OOverlayOnlyRoutePolicy", "true"), *MARK)
    nodes = "ip4.dst == $s1.u2o_exclude_ip.ip4 && ip4.src == 10.17.0.0/24"
    overlay = "ovn.cluster" if router == "ovn-cluster" else "v1"
    expected = {
        (31000, nodes, "reroute", "10.17.0.1", mark),
        (30060, "ip4.src == 10.17.0.0/24 && ip4.dst == 10.17.0.0/24", "allow", "", mark),
        (30050, "ip4.src == 10.17.0.0/24", "reroute", "10.17.0.1", mark),
        (29400, f"ip4.src == ${overlay}.u2o_overlay_cidrs.ip4 && ip4.dst == 10.17.0.0/24", "allow", "", mark),
    }
    if router == "v1":
        expected.add((31000, "ip4.dst == 10.17.0.0/24", "allow", "", ()))
    assert policies(cluster, "s1", router) == expected


def test_u2o_in_a_custom_vpc() -> None:
    cluster = ready(vpc("v1"), *underlay(), subnet("s1", **U2O, vpc="v1"))
    assert policies(cluster, "s1", "v1") == {
        (31000, "ip4.dst == 10.17.0.0/24", "allow", "", ()),
        (29000, "ip4.src == 10.17.0.0/24", "reroute", "10.17.0.1", MARK),
    }
    assert status(cluster, "s1")["u2oInterconnectionVPC"] == "v1"
    assert cluster.row("Logical_Router_Port", "v1-s1")["networks"] == {"10.17.0.2/24"}


def test_a_rejected_move_of_a_u2o_subnet_changes_neither_router() -> None:
    cluster = ready(vpc("v1"), *underlay(), subnet("s1", **U2O, namespaces=["app"]))
    before = cluster.memory.snapshot()
    cluster.api.patch("Subnet", "s1", {"spec": {"vpc": "v1"}})
    cluster.run()
    errors = [one["message"] for one in status(cluster, "s1")["conditions"] if one["type"] == "Error"]
    assert errors == ["namespace app is not bound to vpc v1"]
    assert cluster.memory.snapshot() == before


def test_a_u2o_subnet_reports_its_router_port_while_its_spec_names_a_missing_vpc() -> None:
    """The agents take the router's address and MAC address from the status."""
    cluster = ready(vpc("v1"), *underlay(), subnet("s1", **U2O, vpc="v1"))
    before = cluster.memory.snapshot()
    cluster.api.patch("Subnet", "s1", {"spec": {"vpc": "mistyped"}})
    cluster.run()
    assert cluster.memory.snapshot() == before
    found = status(cluster, "s1")
    assert found["u2oInterconnectionIP"] == "10.17.0.2"
    assert found["u2oInterconnectionMAC"] == cluster.row("Logical_Router_Port", "v1-s1")["mac"]
    assert found["u2oInterconnectionVPC"] == "v1"


def test_u2o_without_load_balancer() -> None:
    options = Options(service_cidrs=("10.96.0.0/12", "fd96::/112"))
    here = pod("app/p", "n-1", phase="Running", logical_switch="s1")
    cluster = ready(*underlay(), subnet("s1", **U2O, enableLb=False), here, options=options)
    for name, hop in (("n-1", "100.64.0.2"), ("n-2", "100.64.0.3")):
        group = f"s1.{name.replace('-', '.')}"
        ids = {**VENDOR, "lr": "ovn-cluster", "ls": "s1", "u2o": "true"}
        assert cluster.row("Port_Group", group)["external_ids"] == ids
        more = {"isU2ORoutePolicy": "true", "isU2ONoLBRoutePolicy": "true", "node": name, "svcCidr": "10.96.0.0/12"}
        match = f"ip4.src == ${group}_ip4 && ip4.dst == 10.96.0.0/12"
        assert (29400, match, "reroute", hop, tuple(sorted(more.items()))) in policies(cluster, "s1")
    assert {name for _, name in cluster.row("Port_Group", "s1.n.1")["ports"]} == {"p.app"}
    assert {name for _, name in cluster.row("Port_Group", "node.n.1")["ports"]} == {"p.app"}
    assert len(policies(cluster, "s1")) == 5
    cluster.apply(subnet("s1", **U2O, enableLb=True)).run()
    assert len(policies(cluster, "s1")) == 3
    assert "s1.n.1" not in keys(cluster, "Port_Group")


def test_u2o_with_a_given_address_then_another_then_none() -> None:
    cluster = ready(*underlay(), subnet("s1", **U2O, u2oInterconnectionIP="10.17.0.50"))
    owner = "u2o-interconnection.ovn-cluster.s1"
    assert cluster.get("IP", owner)["spec"]["v4IpAddress"] == "10.17.0.50"
    cluster.apply(subnet("s1", **U2O, u2oInterconnectionIP="10.17.0.60")).run()
    assert cluster.get("IP", owner)["spec"]["v4IpAddress"] == "10.17.0.60"
    port = cluster.row("Logical_Router_Port", "ovn-cluster-s1")
    assert (port["networks"], port["mac"]) == ({"10.17.0.60/24"}, cluster.get("IP", owner)["spec"]["macAddress"])
    cluster.apply(subnet("s1", **S1, vlan="v")).run()
    assert ("IP", owner) not in cluster.api.objects
    assert "ovn-cluster-s1" not in keys(cluster, "Logical_Router_Port")
    assert policies(cluster, "s1") == set()
    assert not any("u2o_exclude" in key for key in keys(cluster, "Address_Set"))
    assert status(cluster, "s1")["u2oInterconnectionIP"] == ""


def test_u2o_with_a_taken_address_reports_it() -> None:
    taken = ip("app/p", "s1", "10.17.0.50")
    cluster = ready(taken, pod("app/p", "n-1", logical_switch="s1", ip_address="10.17.0.50"), *underlay())
    cluster.apply(subnet("s1", **U2O, u2oInterconnectionIP="10.17.0.50")).run()
    assert conditions(cluster, "s1")["Ready"] == ("False", "AcquireAddressFailed")
    assert "AddressConflict" in message(cluster, "s1")
    assert "ovn-cluster-s1" not in keys(cluster, "Logical_Router_Port")


def test_the_vpc_of_an_underlay_subnet_changes() -> None:
    cluster = ready(vpc("v1"), vpc("v2"), *underlay(), subnet("s1", **U2O, vpc="v1"))
    cluster.apply(subnet("s1", **U2O, vpc="v2")).run()
    assert ("IP", "u2o-interconnection.v1.s1") not in cluster.api.objects
    assert ("IP", "u2o-interconnection.v2.s1") in cluster.api.objects
    assert policies(cluster, "s1", "v1") == set()
    assert "v1-s1" not in keys(cluster, "Logical_Router_Port")
    assert "v2-s1" in keys(cluster, "Logical_Router_Port")


def test_a_subnet_with_an_external_address_cannot_go() -> None:
    """OvnEips are among the users that keep a subnet."""
    eip = {
        "kind": "OvnEip",
        "metadata": {"name": "e"},
        "spec": {"externalSubnet": "s1"},
        "status": {"v4Ip": "10.17.0.9"},
    }
    cluster = ready(subnet("s1", **S1), eip)
    cluster.delete("Subnet", "s1").run()
    assert "s1" in keys(cluster, "Logical_Switch")
    assert status(cluster, "s1")["v4usingIPs"] == 1
    cluster.delete("OvnEip", "e").run()
    assert ("Subnet", "s1") not in cluster.api.objects


def test_a_subnet_with_only_its_own_addresses_can_go() -> None:
    cluster = ready(*underlay(), subnet("s1", **U2O, enableMulticastSnoop=True))
    assert {("IP", "u2o-interconnection.ovn-cluster.s1"), ("IP", "mcast-querier.s1")} <= cluster.api.objects.keys()
    cluster.delete("Subnet", "s1").run()
    assert ("Subnet", "s1") not in cluster.api.objects
    assert not [o for o in cluster.api.objects if o[0] == "IP" and "s1" in o[1]]
    assert not [key for _, key in cluster.memory.row_keys() if "s1" in str(key)]


def test_a_broken_subnet_keeps_its_own_addresses() -> None:
    cluster = ready(*underlay(), subnet("s1", **U2O, enableMulticastSnoop=True))
    rows, objects = cluster.memory.snapshot(), {k for k in cluster.api.objects if k[0] == "IP"}
    cluster.apply(subnet("s1", **U2O, enableMulticastSnoop=True, gateway="10.99.0.1")).run()
    cluster.start()
    cluster.run()
    assert conditions(cluster, "s1")["Validated"] == ("False", "ValidateLogicalSwitchFailed")
    assert cluster.memory.snapshot() == rows
    assert {k for k in cluster.api.objects if k[0] == "IP"} == objects


# -- ACLs


def test_a_private_subnet() -> None:
    cluster = ready(subnet("s1", **DUAL, private=True, allowSubnets=["10.99.0.0/24", "fd99::/64"]))
    related = ("allow-related", 2)
    assert acls(cluster, "s1") == {
        ("to-lport", 1000, "ip"): ("drop", 2),
        ("to-lport", 1001, "ip4.src == 10.17.0.0/24 && ip4.dst == 10.17.0.0/24"): related,
        ("to-lport", 1001, "ip6.src == fd17::/64 && ip6.dst == fd17::/64"): related,
        ("to-lport", 1001, "ip4.src == 100.64.0.0/16"): related,
        (
            "to-lport",
            1001,
            "(ip4.src == 10.17.0.0/24 && ip4.dst == 10.99.0.0/24)"
            " || (ip4.src == 10.99.0.0/24 && ip4.dst == 10.17.0.0/24)",
        ): related,
        (
            "to-lport",
            1001,
            "(ip6.src == fd17::/64 && ip6.dst == fd99::/64) || (ip6.src == fd99::/64 && ip6.dst == fd17::/64)",
        ): related,
    }
    drop = cluster.row("ACL", ("s1", "to-lport", 1000, "ip", 2))
    assert (drop["log"], drop["severity"], drop["name"]) == (True, "warning", "s1")
    assert drop["external_ids"] == {**VENDOR, "parent": "s1"}
    assert conditions(cluster, "s1")["Ready"] == ("True", "SetPrivateLogicalSwitchSuccess")
    cluster.apply(subnet("s1", **DUAL)).run()
    assert acls(cluster, "s1") == {}
    assert conditions(cluster, "s1")["Ready"] == ("True", "ResetLogicalSwitchAclSuccess")


ACL_SPEC: Json = {"direction": "to-lport", "priority": 1010, "match": "ip4.src == 10.0.0.0/8", "action": "drop"}
TRACKING = ("to-lport", 0, "0")
"""The ACL that turns on connection tracking beside a drop."""


@pytest.mark.parametrize("tiers", [True, False])
def test_acls_of_the_user(tiers: bool) -> None:
    database = MemoryDatabase(schema(() if tiers else ("ACL.tier",)))
    cluster = ready(subnet("s1", **S1, acls=[ACL_SPEC], allowEWTraffic=True), database=database)
    tier = 2 if tiers else 0
    own = "ip4.src == 10.17.0.0/24 && ip4.dst == 10.17.0.0/24"
    assert acls(cluster, "s1") == {
        ("to-lport", 1010, "ip4.src == 10.0.0.0/8"): ("drop", tier),
        ("to-lport", 1900, own): ("allow", tier),
        ("from-lport", 1900, own): ("allow", tier),
        TRACKING: ("allow-related", 0),
    }
    for key in acls(cluster, "s1").keys() - {TRACKING}:
        ids = cluster.row("ACL", ("s1", *key, tier))["external_ids"]
        assert ids == {**VENDOR, "parent": "s1", "subnet": "s1"}
    cluster.apply(subnet("s1", **S1, allowEWTraffic=True)).run()
    assert acls(cluster, "s1") == {}, "allowEWTraffic alone does nothing"


@pytest.mark.parametrize("tiers", [True, False])
def test_an_acl_that_only_newer_servers_have(tiers: bool) -> None:
    """`pass` came with tiers; an older server rejects the row."""
    database = MemoryDatabase(schema(() if tiers else ("ACL.tier",)))
    cluster = ready(subnet("s1", **S1, acls=[{**ACL_SPEC, "action": "pass"}]), database=database)
    assert len(acls(cluster, "s1")) == (1 if tiers else 0)
    assert conditions(cluster, "s1")["Ready"][1] == (
        "ResetLogicalSwitchAclSuccess" if tiers else "SetLogicalSwitchAclsFailed"
    )


def test_an_edit_of_one_acl_touches_no_other() -> None:
    cluster = ready(subnet("s1", **S1, private=True, acls=[ACL_SPEC]))
    cluster.apply(subnet("s1", **S1, private=True, acls=[{**ACL_SPEC, "priority": 1011}]))
    written = cluster.run()
    assert sorted((type(c).__name__, c.key[2]) for c in written) == [("Delete", 1010), ("Insert", 1011)]  # type: ignore[misc]


@pytest.mark.parametrize(
    "bad",
    [{"direction": "up"}, {"priority": 40000}, {"action": "explode"}, {"match": " "}],
    ids=lambda bad: next(iter(bad)),
)
def test_a_bad_acl_changes_none(bad: Json) -> None:
    cluster = ready(subnet("s1", **S1, acls=[ACL_SPEC]))
    before = acls(cluster, "s1")
    cluster.apply(subnet("s1", **S1, acls=[{**ACL_SPEC, **bad}, {**ACL_SPEC, "priority": 7}])).run()
    assert acls(cluster, "s1") == before
    assert conditions(cluster, "s1")["Ready"] == ("False", "SetLogicalSwitchAclsFailed")
    assert next(iter(bad)) in message(cluster, "s1")
    cluster.apply(subnet("s1", **S1, acls=[{**ACL_SPEC, "priority": 7}])).run()
    assert {priority for _, priority, _ in acls(cluster, "s1").keys() - {TRACKING}} == {7}


# -- DHCP, IPv6 RA, MTU


def test_dhcp_options_of_the_parity_scenario() -> None:
    """The row of tests/data/kube-ovn/06-addresses."""
    text = "lease_time=3600,router=10.55.0.1,server_id=169.254.0.254,server_mac=00:00:00:2E:2F:B8"
    cluster = ready(subnet("ad-1", cidrBlock="10.55.0.0/24", enableDHCP=True, dhcpV4Options=text))
    row = cluster.row("DHCP_Options", ("ad-1", "IPv4", ""))
    assert row["cidr"] == "10.55.0.0/24"
    assert row["external_ids"] == {**VENDOR, "ls": "ad-1", "protocol": "IPv4"}
    assert row["options"] == {
        "lease_time": "3600",
        "mtu": "1400",
        "router": "10.55.0.1",
        "server_id": "169.254.0.254",
        "server_mac": "00:00:00:2E:2F:B8",
    }


def test_dhcp_options_by_default() -> None:
    cluster = ready(subnet("s1", **DUAL, enableDHCP=True, dhcpV4Options="dns_server={10.0.0.10;10.0.0.11},mtu=1300"))
    v4 = cluster.row("DHCP_Options", ("s1", "IPv4", ""))["options"]
    assert int(v4.pop("server_mac")[:2], 16) & 3 == 2
    assert v4 == {
        "lease_time": "3600",
        "router": "10.17.0.1",
        "server_id": "169.254.0.254",
        "mtu": "1300",
        "dns_server": "{10.0.0.10,10.0.0.11}",
    }
    v6 = cluster.row("DHCP_Options", ("s1", "IPv6", ""))
    assert (v6["cidr"], set(v6["options"])) == ("fd17::/64", {"server_id"})
    known = {
        v: u for u, v in ((u, r["external_ids"]["protocol"]) for u, r in cluster.database.rows["DHCP_Options"].items())
    }
    found = status(cluster, "s1")
    assert (found["dhcpV4OptionsUUID"], found["dhcpV6OptionsUUID"]) == (known["IPv4"], known["IPv6"])
    cluster.apply(subnet("s1", **DUAL)).run()
    assert keys(cluster, "DHCP_Options") == set()
    assert (status(cluster, "s1")["dhcpV4OptionsUUID"], status(cluster, "s1")["dhcpV6OptionsUUID"]) == ("", "")


def test_dhcp_keeps_the_macs_of_a_database_that_is_taken_over() -> None:
    cluster = ready(subnet("s1", **DUAL))
    ids = {**VENDOR, "ls": "s1"}
    theirs = {"server_mac": "00:00:00:00:00:09", "server_id": "10.9.9.9", "lease_time": "1"}
    cluster.memory.put("DHCP_Options", cidr="10.17.0.0/24", options=theirs, external_ids={**ids, "protocol": "IPv4"})
    theirs6 = {"server_id": "00:00:00:00:00:08"}
    cluster.memory.put("DHCP_Options", cidr="fd17::/64", options=theirs6, external_ids={**ids, "protocol": "IPv6"})
    cluster.apply(subnet("s1", **DUAL, enableDHCP=True)).run()
    v4 = cluster.row("DHCP_Options", ("s1", "IPv4", ""))["options"]
    assert (v4["server_mac"], v4["server_id"], v4["lease_time"]) == ("00:00:00:00:00:09", "169.254.0.254", "3600")
    assert cluster.row("DHCP_Options", ("s1", "IPv6", ""))["options"] == theirs6
    cluster.apply(subnet("s1", **DUAL, enableDHCP=True, dhcpV4Options="server_mac=00:00:00:00:00:01")).run()
    assert cluster.row("DHCP_Options", ("s1", "IPv4", ""))["options"]["server_mac"] == "00:00:00:00:00:01"


@pytest.mark.parametrize(
    ("network_type", "spec", "expected"),
    [
        ("geneve", {}, "1400"),
        ("vlan", {}, "1400"),
        ("vxlan", {}, "1450"),
        ("stt", {}, "1428"),
        ("geneve", {"vlan": "v"}, "1500"),
        ("geneve", {"mtu": 1342}, "1342"),
    ],
)
def test_mtu(network_type: str, spec: Json, expected: str) -> None:
    cluster = ready(
        *underlay(), subnet("s1", **S1, **spec, enableDHCP=True), options=Options(network_type=network_type)
    )
    assert cluster.row("DHCP_Options", ("s1", "IPv4", ""))["options"]["mtu"] == expected


@pytest.mark.parametrize(
    ("of_subnet", "notes", "v4", "v6"),
    [
        ({}, {}, None, None),
        ({"enableDHCP": True}, {}, "", ""),
        ({"enableDHCP": True}, {"dhcp-v4-options": "lease_time=7"}, "p.app", ""),
        ({}, {"dhcp-v4-options": "lease_time=7"}, "p.app", None),
        ({}, {"dhcp-v6-options": "dns_server=fd00::1"}, None, "p.app"),
    ],
)
def test_dhcp_options_of_a_port(of_subnet: Json, notes: dict[str, str], v4: str | None, v6: str | None) -> None:
    here = pod("app/p", "n-1", logical_switch="s1", **notes)
    cluster = ready(subnet("s1", **DUAL, **of_subnet), here)
    row = cluster.row("Logical_Switch_Port", "p.app")
    for family, port in (("4", v4), ("6", v6)):
        found = row[f"dhcpv{family}_options"]
        expected = ("DHCP_Options", ("s1", f"IPv{family}", port))
        assert found in (None, frozenset()) if port is None else found in (expected, {expected})
    if v4 == "p.app":
        own = cluster.row("DHCP_Options", ("s1", "IPv4", "p.app"))
        assert own["options"]["lease_time"] == "7"
        assert own["external_ids"] == {**VENDOR, "ls": "s1", "protocol": "IPv4", "port": "p.app"}
        cluster.delete("Pod", "app/p").run()
        assert ("s1", "IPv4", "p.app") not in keys(cluster, "DHCP_Options")


def test_dhcp_of_an_interconnected_underlay_leads_to_the_router() -> None:
    """As in Kube-OVN; the specification has only "the gateway", which is the router's address where u2o is active."""
    here = pod("app/p", "n-1", logical_switch="s1", **{"dhcp-v4-options": "lease_time=7"})
    cluster = ready(*underlay(), subnet("s1", **U2O, enableDHCP=True), here)
    for port in ("", "p.app"):
        options = cluster.row("DHCP_Options", ("s1", "IPv4", port))["options"]
        assert options["router"] == status(cluster, "s1")["u2oInterconnectionIP"] != "10.17.0.1"
    assert cluster.get("Pod", "app/p")["metadata"]["annotations"]["ovn.kubernetes.io/gateway"] == "10.17.0.1"


@pytest.mark.parametrize(
    ("spec", "configs"),
    [
        ({}, {}),
        (
            {"enableIPv6RA": True},
            {"address_mode": "dhcpv6_stateful", "max_interval": "30", "min_interval": "5", "send_periodic": "true"},
        ),
        ({"enableIPv6RA": True, "ipv6RAConfigs": "address_mode=slaac"}, {"address_mode": "slaac"}),
    ],
)
def test_router_advertisements(spec: Json, configs: dict[str, str]) -> None:
    cluster = ready(subnet("s1", **DUAL, **spec))
    row = cluster.row("Logical_Router_Port", "ovn-cluster-s1")
    assert row["ipv6_ra_configs"] == configs
    cluster.apply(subnet("s1", **DUAL)).run()
    assert cluster.row("Logical_Router_Port", "ovn-cluster-s1")["ipv6_ra_configs"] == {}


# -- multicast, vips, load balancers, NAT rules


def test_multicast_snooping() -> None:
    cluster = ready(subnet("s1", **S1, enableMulticastSnoop=True))
    lease = cluster.get("IP", "mcast-querier.s1")["spec"]
    assert (lease["v4IpAddress"], lease["namespace"]) == ("10.17.0.2", "default")
    assert cluster.row("Logical_Switch", "s1")["other_config"] == {
        "mcast_snoop": "true",
        "mcast_querier": "true",
        "mcast_ip4_src": "10.17.0.2",
        "mcast_eth_src": lease["macAddress"],
    }
    port = cluster.row("Logical_Switch_Port", "mcast-querier.s1")
    assert port["addresses"] == {f"{lease['macAddress']} 10.17.0.2"}
    assert port["external_ids"] == {**VENDOR, "ls": "s1", "pod": "default/mcast-querier.s1"}
    assert (status(cluster, "s1")["mcastQuerierIP"], status(cluster, "s1")["mcastQuerierMAC"]) == (
        "10.17.0.2",
        lease["macAddress"],
    )
    cluster.apply(subnet("s1", **S1)).run()
    assert cluster.row("Logical_Switch", "s1")["other_config"] == {}
    assert "mcast-querier.s1" not in keys(cluster, "Logical_Switch_Port")
    assert ("IP", "mcast-querier.s1") not in cluster.api.objects


def test_virtual_ports() -> None:
    pods = [pod(f"app/p{i}", "n-1", logical_switch="s1", port_vips="10.17.0.100") for i in (2, 1)]
    other = pod("app/q", "n-1", port_vips="10.17.0.100")
    cluster = ready(subnet("s1", **S1, vips=["10.17.0.100", "10.17.0.101"]), *pods, other)
    row = cluster.row("Logical_Switch_Port", "s1-vip-10.17.0.100")
    assert (row["type"], row["external_ids"]) == ("virtual", {**VENDOR, "ls": "s1"})
    assert row["options"] == {"virtual-ip": "10.17.0.100", "virtual-parents": "p1.app,p2.app"}
    assert cluster.row("Logical_Switch_Port", "s1-vip-10.17.0.101")["options"] == {"virtual-ip": "10.17.0.101"}
    cluster.delete("Pod", "app/p1").run()
    assert cluster.row("Logical_Switch_Port", "s1-vip-10.17.0.100")["options"]["virtual-parents"] == "p2.app"
    cluster.apply(subnet("s1", **S1)).run()
    assert not any("-vip-" in key for key in keys(cluster, "Logical_Switch_Port"))


def test_nat_outgoing_policy_rules() -> None:
    """ruleID: the first 12 hex digits of SHA-256(subnet name + index + JSON of the rule)."""
    rules = [
        {"match": {"srcIPs": "10.17.0.4,10.17.0.5", "dstIPs": "10.99.0.0/24"}, "action": "forward"},
        {"match": {"dstIPs": "fd99::/64"}, "action": "nat"},
    ]
    texts = (
        's10{"match":{"srcIPs":"10.17.0.4,10.17.0.5","dstIPs":"10.99.0.0/24"},"action":"forward"}',
        's11{"match":{"dstIPs":"fd99::/64"},"action":"nat"}',
    )
    cluster = ready(subnet("s1", **DUAL, natOutgoing=True, natOutgoingPolicyRules=rules))
    found = status(cluster, "s1")["natOutgoingPolicyRules"]
    assert [rule["ruleID"] for rule in found] == [hashlib.sha256(text.encode()).hexdigest()[:12] for text in texts]
    assert [rule["action"] for rule in found] == ["forward", "nat"]
    cluster.apply(subnet("s1", **DUAL, natOutgoingPolicyRules=rules)).run()
    assert status(cluster, "s1")["natOutgoingPolicyRules"] == []


def test_a_distributed_subnet_has_no_gateway_node() -> None:
    cluster = ready(subnet("s1", **S1, gatewayType="centralized", gatewayNode="n-1"))
    assert status(cluster, "s1")["activateGateway"] == "n-1"
    cluster.apply(subnet("s1", **S1, gatewayType="distributed", gatewayNode="n-1")).run()
    assert cluster.get("Subnet", "s1")["spec"].get("gatewayNode", "") == ""
    assert status(cluster, "s1")["activateGateway"] == ""


# -- validation

VALID: Json = {**DUAL, "gateway": "10.17.0.1,fd17::1"}


@pytest.mark.parametrize(
    ("spec", "named"),
    [
        ({"protocol": "IPX"}, "protocol"),
        ({"allowSubnets": ["10.0.0.1"]}, "allowSubnets"),
        ({"allowSubnets": ["FD00::/64"]}, "lower case"),
        ({"externalEgressGateway": "10.9.9.9", "natOutgoing": True}, "externalEgressGateway"),
        ({"externalEgressGateway": "10.9.9.9,fd99::1,10.9.9.8"}, "externalEgressGateway"),
        ({"externalEgressGateway": "FD99::1"}, "lower case"),
        ({"externalEgressGateway": "x"}, "externalEgressGateway"),
        ({**S1, "externalEgressGateway": "fd99::1"}, "externalEgressGateway"),
        ({"vips": ["10.18.0.1"]}, "vips"),
        ({"vips": ["10.17.0.0/30"]}, "vips"),
        ({"u2oFeatures": {"overlayOnlyRouting": True}}, "overlayOnlyRouting"),
        ({"u2oInterconnection": True, "vlan": "v", "u2oInterconnectionIP": "10.17.0.1"}, "u2oInterconnectionIP"),
        ({"u2oInterconnection": True, "vlan": "v", "u2oInterconnectionIP": "10.18.0.1"}, "u2oInterconnectionIP"),
        ({"natOutgoingPolicyRules": [{"match": {"srcIPs": "x"}}]}, "natOutgoingPolicyRules"),
        ({"natOutgoingPolicyRules": [{"match": {"srcIPs": "10.0.0.1,fd00::1"}}]}, "natOutgoingPolicyRules"),
        (
            {"natOutgoingPolicyRules": [{"match": {"srcIPs": "10.0.0.1", "dstIPs": "fd00::1"}}]},
            "natOutgoingPolicyRules",
        ),
        ({"cidrBlock": "", "gateway": "10.17.0.1", "vlan": "v"}, "cidrBlock"),
        ({"cidrBlock": "", "vlan": "v", "vips": ["10.17.0.9"]}, "vips"),
        ({"cidrBlock": "", "vlan": "v", "externalEgressGateway": "10.9.9.9"}, "externalEgressGateway"),
        ({"cidrBlock": "", "vlan": "v", "natOutgoingPolicyRules": [{"match": {"srcIPs": "x"}}]}, "natOutgoingPolicy"),
    ],
)
def test_an_invalid_spec_is_rejected(spec: Json, named: str) -> None:
    given = {**VALID, **spec} if "gateway" in spec or "cidrBlock" not in spec else {**spec}
    cluster = ready(*underlay(), subnet("s1", **given))
    assert conditions(cluster, "s1")["Validated"] == ("False", "ValidateLogicalSwitchFailed")
    assert named in message(cluster, "s1")
    assert "s1" not in keys(cluster, "Logical_Switch")


def test_the_address_of_the_kubernetes_api() -> None:
    cluster = ready(subnet("s1", **S1), options=Options(kubernetes_service_host="10.17.0.9"))
    assert conditions(cluster, "s1")["Validated"][0] == "False"
    assert "10.17.0.9" in message(cluster, "s1")
    inside = ready(vpc("v1"), subnet("s1", **S1, vpc="v1"), options=Options(kubernetes_service_host="10.17.0.9"))
    assert conditions(inside, "s1")["Validated"][0] == "True"


def aged(obj: Json, created: str) -> Json:
    return {**obj, "metadata": {**obj["metadata"], "creationTimestamp": created}}


@pytest.mark.parametrize(
    ("first", "second", "rejected"),
    [
        ({"cidrBlock": "10.17.0.0/16"}, {"cidrBlock": "10.17.9.0/24"}, True),
        ({"cidrBlock": "10.17.9.0/24"}, {"cidrBlock": "10.17.0.0/16"}, True),
        ({"cidrBlock": "10.17.9.0/24"}, {"cidrBlock": "10.17.9.0/24"}, True),
        ({"cidrBlock": "10.17.9.0/24"}, {"cidrBlock": "10.17.8.0/24"}, False),
        ({"cidrBlock": "10.18.0.0/24,fd18::/64"}, {"cidrBlock": "10.17.0.0/24,fd18::/80"}, True),
        ({"cidrBlock": "10.17.0.0/16", "vpc": "v1"}, {"cidrBlock": "10.17.9.0/24"}, False),
        ({"cidrBlock": "10.17.0.0/16", "vpc": "v1"}, {"cidrBlock": "10.17.9.0/24", "vpc": "v1"}, True),
        ({"cidrBlock": "10.17.0.0/16", "vlan": "v"}, {"cidrBlock": "10.17.9.0/24"}, False),
        ({"cidrBlock": "10.17.0.0/16", "vlan": "v"}, {"cidrBlock": "10.17.9.0/24", "vlan": "v"}, True),
        ({"cidrBlock": "10.17.0.5/16"}, {"cidrBlock": "10.17.9.0/24", "vpc": "ovn-cluster"}, True),
    ],
)
@pytest.mark.parametrize("order", [1, -1])
def test_overlapping_subnets(first: Json, second: Json, rejected: bool, order: int) -> None:
    """The newer of two subnets of one VPC and one vlan is rejected, in whatever order their events arrive."""
    older, newer = (
        aged(subnet("z", **first), "2026-01-01T00:00:00Z"),
        aged(subnet("a", **second), "2026-01-02T00:00:00Z"),
    )
    cluster = Cluster()
    cluster.apply(*underlay(), vpc("v1"))
    for obj in (older, newer)[::order]:
        cluster.apply(obj)
        cluster.api.objects["Subnet", obj["metadata"]["name"]]["metadata"] |= obj["metadata"]
    cluster.api.events.clear()
    cluster.start()
    cluster.run()
    assert conditions(cluster, "z")["Ready"][0] == "True"
    assert conditions(cluster, "a")["Ready"][0] == ("False" if rejected else "True")
    if rejected:
        assert "subnet z" in message(cluster, "a")
        cluster.delete("Subnet", "z").run()
        assert conditions(cluster, "a")["Ready"][0] == "True"


@pytest.mark.parametrize("taken", ["100.64.3.0/24", "10.16.3.0/24", "10.0.0.0/8"])
def test_the_clusters_own_subnets_go_first(taken: str) -> None:
    cluster = ready(subnet("a", cidrBlock=taken))
    assert conditions(cluster, "a")["Validated"] == ("False", "ValidateLogicalSwitchFailed")
    assert conditions(cluster, "join")["Ready"][0] == conditions(cluster, "ovn-default")["Ready"][0] == "True"


def test_namespaces_and_vpcs() -> None:
    cluster = ready(
        vpc("v1", namespaces=["app"]),
        subnet("s1", **S1, namespaces=["app"]),
        subnet("s2", cidrBlock="10.18.0.0/24", vpc="v1", namespaces=["app", "other"]),
        subnet("s3", cidrBlock="10.19.0.0/24", vpc="v1", namespaces=["app"]),
    )
    assert "vpc v1" in message(cluster, "s1")
    assert "namespace other" in message(cluster, "s2")
    assert [conditions(cluster, name)["Ready"][0] for name in ("s1", "s2", "s3")] == ["False", "False", "True"]
    cluster.apply(vpc("v1", namespaces=["app", "other"])).run()
    assert conditions(cluster, "s2")["Ready"][0] == "True"


def test_a_route_table_is_one_subnets() -> None:
    spec = {"externalEgressGateway": "10.99.0.1", "policyRoutingTableID": 1001}
    cluster = ready(subnet("s1", **S1, **spec), subnet("s2", cidrBlock="10.18.0.0/24", **spec))
    assert conditions(cluster, "s1")["Ready"][0] == "True"
    assert "policyRoutingTableID 1001" in message(cluster, "s2")


def test_a_subnet_over_an_existing_nodes_address() -> None:
    cluster = ready()
    cluster.api.objects["Node", "n-1"]["metadata"]["creationTimestamp"] = "2025-01-01T00:00:00Z"
    cluster.start()
    cluster.apply(subnet("s1", cidrBlock="192.168.0.0/28")).run()
    assert "192.168.0.11 of node n-1" in message(cluster, "s1")
    cluster.apply(vpc("v1"), subnet("s1", cidrBlock="192.168.0.0/28", vpc="v1")).run()
    assert conditions(cluster, "s1")["Ready"][0] == "True"


# -- cost


def reads_of_the_next(count: int) -> tuple[int, int]:
    """(unit runs, recorded reads of the subnet's own units) for one more subnet in a VPC of its own."""
    vpcs = [vpc(f"v{i}") for i in range(count + 1)]
    cluster = ready(*vpcs, *(subnet(f"s{i}", cidrBlock=f"10.{i}.0.0/16", vpc=f"v{i}") for i in range(count)))
    before = cluster.engine.evaluations
    cluster.apply(subnet("new", cidrBlock="10.200.0.0/16", vpc=f"v{count}")).run()
    units = cluster.engine.units_for("Subnet", "new")
    return cluster.engine.evaluations - before, sum(len(cluster.engine.reads_of(unit)) for unit in units)


def test_the_next_subnet_costs_what_the_first_does() -> None:
    assert reads_of_the_next(60) == reads_of_the_next(2)


@pytest.mark.exhaustive
def test_a_crowd_of_subnets_compiles_within_a_bound_of_runs() -> None:
    """Every unit of 2,000 subnets in 100 VPCs runs a bounded number of times; the bench measures the seconds."""
    engine = Engine(World(FEATURES.indexes), FEATURES.units)
    engine.world.put("Options", "", Options())
    for obj in subnets.objects(2000, 100, 50):
        subnets.put(engine, obj)
    engine.settle()
    assert engine.evaluations <= 8 * 2010 + 5 * 200
    before = engine.evaluations
    subnets.put(engine, subnets.subnet(2001, 100))
    engine.settle()
    assert engine.evaluations - before <= 9


# -- every transition


GIVEN = {"u2oInterconnection": True, "u2oInterconnectionIP": "10.17.0.50"}
FIELDS: tuple[Json, ...] = (
    {},
    {"private": True},
    {"private": True, "allowSubnets": ["10.99.0.0/24"]},
    {"acls": [ACL_SPEC], "allowEWTraffic": True},
    {"vlan": "v"},
    {"vlan": "v", "logicalGateway": True},
    {"vlan": "w", **GIVEN},
    {"vlan": "v", **GIVEN, "u2oFeatures": {"overlayOnlyRouting": True}},
    {"vlan": "v", **GIVEN, "enableLb": False},
    {"vpc": "v1"},
    {"vpc": "v1", "vlan": "v", **GIVEN},
    {"enableDHCP": True, "dhcpV4Options": "lease_time=60"},
    {"enableIPv6RA": True, "cidrBlock": "10.17.0.0/24,fd17::/64"},
    {"enableMulticastSnoop": True},
    {"vips": ["10.17.0.100"]},
    {"gatewayType": "centralized", "gatewayNode": "n-2"},
    {"routeTable": "blue"},
    {"provider": "net.app"},
    {"cidrBlock": "10.27.0.0/24"},
)


def rows_of(cluster: Cluster) -> dict[Any, Any]:
    """All rows, without the values that stand once they are there (MACs of router ports and DHCP), and
    without the querier's address, which comes from those that were not used lately."""
    found: dict[Any, Any] = {}
    for (table, key), (row,) in cluster.memory.snapshot().items():
        if table == "Logical_Router_Port":
            row = {**row, "mac": ""}
        if table == "DHCP_Options":
            row = {**row, "options": {k: v for k, v in row["options"].items() if k != "server_mac"}}
        if key == "mcast-querier.s1":
            row = {**row, "addresses": frozenset()}
        if table == "Logical_Switch":
            row = {**row, "other_config": {k: v for k, v in row["other_config"].items() if k != "mcast_ip4_src"}}
        found[table, key] = row
    return found


@pytest.fixture(scope="module")
def fresh() -> list[dict[Any, Any]]:
    return [rows_of(ready(*AROUND, subnet("s1", **{**S1, **fields}))) for fields in FIELDS]


AROUND = (vpc("v1"), *underlay("v"), underlay("w", 0)[1])


@pytest.mark.exhaustive
@pytest.mark.parametrize("first", range(len(FIELDS)))
def test_every_transition_ends_like_a_fresh_start(first: int, fresh: list[dict[Any, Any]]) -> None:
    cluster = ready(*AROUND, subnet("s1", **{**S1, **FIELDS[first]}))
    for then in range(len(FIELDS)):
        cluster.apply(subnet("s1", **{**S1, **FIELDS[then]})).run()
        assert rows_of(cluster) == fresh[then], (FIELDS[first], FIELDS[then])
        assert conditions(cluster, "s1")["Ready"][0] == "True"
        cluster.apply(subnet("s1", **{**S1, **FIELDS[first]})).run()
        assert rows_of(cluster) == fresh[first], (FIELDS[then], FIELDS[first])


def test_a_subnet_deleted_before_its_switch_exists_never_reports_ready() -> None:
    """Found by tests/faults: with a foreign finalizer, Ready was written for a switch that was no longer desired."""
    cluster = ready()
    own = "kubeovn.io/kube-ovn-controller"
    ending = subnet("s1", cidrBlock="10.21.0.0/24")
    ending["metadata"] |= {"finalizers": [own, "example.com/audit"], "deletionTimestamp": NOW}
    cluster.apply(ending).run()
    assert cluster.get("Subnet", "s1")["metadata"]["finalizers"] == ["example.com/audit"]
    assert not [
        write for (kind, key), write in cluster.written if (kind, key) == ("Subnet", "s1") and write.subresource
    ]
