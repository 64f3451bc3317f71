"""The pure parts of a NAT gateway's pod: its interfaces, conntrackd's addresses and the BGP speaker's settings."""

from __future__ import annotations

import ipaddress
from pathlib import Path

import pytest

from ovnbridge.gateway.common.speaker import BgpSpeaker
from ovnbridge.gateway.nat.conntrackd import configuration
from ovnbridge.gateway.nat.pod import bgp_of
from ovnbridge.gateway.nat.sandbox import SetupError, find_interfaces
from ovnbridge.model.egress_plan import Bgp
from ovnbridge.model.nat_gateway import Plan, ReplicaConfig

LINKS = {"lo": ["127.0.0.1"], "eth0": ["10.0.1.254"], "net1": []}


@pytest.mark.parametrize(
    ("lan", "outer", "words"),
    [
        ("10.0.1.253", "net1", "no interface has the address"),
        ("10.0.1.254", "net2", "no external interface"),
        ("10.0.1.254", "eth0", "no external interface"),
        ("10.0.1.254", "lo", "no external interface"),
    ],
)
def test_a_pod_needs_two_interfaces(lan, outer, words):
    with pytest.raises(SetupError, match=words):
        find_interfaces(LINKS, (lan,), outer)


@pytest.mark.parametrize(("own", "peer", "family"), [("10.0.1.2", "10.0.1.3", "IPv4"), ("fd00::2", "fd00::3", "IPv6")])
def test_conntrackd_has_the_keywords_of_its_addresses_family(own, peer, family):
    lines = [line.strip() for line in configuration(Path("/run"), "eth0", own, peer).splitlines()]
    assert {f"{family}_address {own}", f"{family}_Destination_Address {peer}"} <= set(lines)


def speaking(*announced, router_id="", password=""):
    speaker = Bgp(
        local_as=1, neighbour_as=2, neighbours=("198.51.100.1",), router_id=router_id, prefixes=(), password=password
    )
    plan = Plan(workload="kube-system/vpc-nat-gw-g", speaker=speaker)
    return ReplicaConfig(plan=plan, inner="eth0", outer="net1", addresses=(), announced=announced)


@pytest.mark.parametrize(("given", "router_id"), [("", "198.51.100.2"), ("192.0.2.1", "192.0.2.1")])
def test_the_router_id_defaults_to_the_pods_ipv4_address(given, router_id):
    bgp = bgp_of(speaking("198.51.100.7", "2001:db8::7", router_id=given), ("198.51.100.2", "2001:db8::2"))
    assert (bgp.router_id, bgp.prefixes) == (router_id, ("198.51.100.7/32", "2001:db8::7/128"))


def test_pods_without_ipv4_have_different_unicast_router_ids():
    ids = {ipaddress.IPv4Address(bgp_of(speaking(), (f"2001:db8::{number}",)).router_id) for number in range(1, 200)}
    assert len(ids) == 199
    assert all(0 < one.packed[0] < 224 for one in ids)


def test_a_password_with_a_command_is_rejected():
    with pytest.raises(ValueError, match="password"):
        bgp_of(speaking(password="a\nno router bgp"), ("198.51.100.2",))


async def test_a_speaker_follows_its_prefixes_and_names_neighbours_without_a_session():
    speaker, own = BgpSpeaker(), ("198.51.100.2",)
    for announced in ("198.51.100.7", "198.51.100.8"):
        speaker.announce(bgp_of(speaking(announced), own), own)
        assert speaker._prefixes() == {f"{announced}/32"}
    assert await speaker.down() == ["198.51.100.1"]
