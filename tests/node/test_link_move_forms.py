"""A move to a bridge, and back, leaves each address and each route lookup as it was, in each form."""

from __future__ import annotations

import contextlib
import json
import os
import socket

import pytest
from rig import inside, run

from ovnbridge.node.linux import link_move

pytestmark = pytest.mark.root

FORMS = {
    "NetworkManager, static, without a gateway": """
        address add 192.0.2.12/24 brd + dev nic noprefixroute
        route add 192.0.2.0/24 dev nic proto kernel scope link src 192.0.2.12 metric 101""",
    "NetworkManager, DHCP and SLAAC": """
        address add 192.0.2.12/24 brd + dev nic noprefixroute valid_lft 600 preferred_lft 600
        route add 192.0.2.0/24 dev nic proto kernel scope link src 192.0.2.12 metric 100
        route add default via 192.0.2.1 dev nic proto dhcp src 192.0.2.12 metric 100
        address add 2001:db8::12/64 dev nic noprefixroute nodad valid_lft 600 preferred_lft 600
        route add 2001:db8::/64 dev nic proto ra metric 100
        route add default via fe80::1 dev nic proto ra metric 100""",
    "NetworkManager, static IPv6": """
        address add 2001:db8::12/64 dev nic noprefixroute nodad
        route add 2001:db8::/64 dev nic proto kernel metric 100
        route add default via 2001:db8::1 dev nic proto static metric 100""",
    "systemd-networkd, DHCP": """
        address add 192.0.2.12/24 brd + metric 1024 dev nic valid_lft 600 preferred_lft 600
        route add 192.0.2.1 dev nic proto dhcp scope link src 192.0.2.12 metric 1024
        route add default via 192.0.2.1 dev nic proto dhcp src 192.0.2.12 metric 100
        route add 198.51.100.53 via 192.0.2.1 dev nic proto dhcp src 192.0.2.12 metric 1024""",
    "systemd-networkd, a router with a nexthop object": """
        address add 2001:db8::12/64 dev nic noprefixroute nodad
        route add 2001:db8::/64 dev nic proto ra metric 1024
        nexthop add id 7 via fe80::1 dev nic proto ra
        -6 route add default nhid 7 proto ra metric 100""",
    "systemd-networkd, a gateway outside the subnet": """
        address add 192.0.2.12/32 dev nic valid_lft 600 preferred_lft 600
        route add default via 192.0.2.1 dev nic proto static onlink""",
    "ifupdown, with an alias": """
        address add 192.0.2.12/24 brd + dev nic
        address add 192.0.2.13/24 brd + dev nic label nic:1
        route add default via 192.0.2.1 dev nic onlink""",
    "ifupdown, pointopoint": """
        address add 192.0.2.12 peer 192.0.2.1/32 dev nic
        route add default via 192.0.2.1 dev nic onlink""",
    "ifupdown, several IPv6 addresses": """
        address add 2001:db8::12/64 dev nic nodad
        address add 2001:db8::13/64 dev nic nodad
        address add 2001:db8::14/64 dev nic nodad preferred_lft 0
        route add default via 2001:db8::1 dev nic onlink""",
    "dhclient": """
        address add 192.0.2.12/24 brd + dev nic valid_lft 600 preferred_lft 600
        route add default via 192.0.2.1 dev nic""",
    "dhclient, with a metric behind another NIC's": """
        address add 192.0.2.12/24 brd + dev nic valid_lft 600 preferred_lft 600
        route del 192.0.2.0/24 dev nic
        route add 192.0.2.0/24 dev nic proto kernel scope link src 192.0.2.12 metric 300
        route add 192.0.2.0/24 dev other metric 200""",
}
LINKS = """
    link add nic up type veth peer name far
    link add bridge0 up type veth peer name inner
    link add other up type veth peer name beyond
    link set far up
    link set inner up
    link set beyond up
    address add 10.0.0.2/24 dev other
    address add 2001:db8:f::2/64 dev other nodad
    route add default via 10.0.0.1 metric 2000
    route add default via 2001:db8:f::1 metric 2000"""
DESTINATIONS = ("192.0.2.1", "192.0.2.7", "198.51.100.53", "203.0.113.9", "2001:db8::7000", "2001:db8:9::9")


def state(link):
    """Return the link's addresses, and the lookups with the link's name left out."""
    (shown,) = json.loads(run("ip", "-json", "address", "show", link))
    fields = ("local", "address", "prefixlen", "broadcast", "metric", "deprecated")
    listed = (entry for entry in shown["addr_info"] if entry["scope"] == "global")
    addresses = [[*map(entry.get, fields), entry.get("label", "").partition(":")[2]] for entry in listed]
    lookups = [json.loads(run("ip", "-json", "route", "get", destination))[0] for destination in DESTINATIONS]
    return addresses, [(hop["dev"].replace(link, ""), hop.get("gateway"), hop["prefsrc"]) for hop in lookups]


def routes_through(link):
    """Return the destinations of a link's routes, after checking that it has kept the one that each link has."""
    routes = [route for family in ("-4", "-6") for route in json.loads(run("ip", family, "-json", "route"))]
    destinations = [route["dst"] for route in routes if link in json.dumps(route)]
    destinations.remove("fe80::/64")
    return destinations


@contextlib.contextmanager
def host_with(form):
    """Enter a new namespace, and yield the indexes of its NIC and its bridge."""
    name = f"obn-forms-{os.getpid()}"
    run("ip", "netns", "add", name)
    try:
        with inside(name):
            for line in (LINKS + FORMS[form]).strip().splitlines():
                run("ip", *line.split())
            yield map(socket.if_nametoindex, ("nic", "bridge0"))
    finally:
        run("ip", "netns", "del", name)


@pytest.mark.parametrize("form", FORMS)
def test_there_and_back(form):
    with host_with(form) as (nic, bridge):
        before = state("nic")
        link_move.move_to_bridge(nic, bridge, own=["192.0.2.12"])
        assert (state("bridge0"), routes_through("nic")) == (before, [])
        assert link_move.move_to_bridge(nic, bridge, joined=True) == 0
        link_move.move(bridge, nic)
        assert (state("nic"), routes_through("bridge0")) == (before, [])


def test_a_subnet_that_networkmanager_adds_after_the_move_is_routed_through_the_bridge():
    with host_with("NetworkManager, static, without a gateway") as (nic, bridge):
        link_move.move_to_bridge(nic, bridge, joined=True)
        assert " dev bridge0 " in run("ip", "route", "get", "192.0.2.7")
        assert routes_through("nic") == ["192.0.2.0/24"]
