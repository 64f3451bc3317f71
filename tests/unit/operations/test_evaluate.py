"""Matches are evaluated against packets as ovn-sb(5) describes."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from ovnbridge.operations.paths.evaluate import Packet, Unreadable, compiled

SOURCE, TARGET = int(ip_address("10.16.0.5")), int(ip_address("10.17.0.9"))
PACKET = Packet(inport="a", outport="b", source=SOURCE, target=TARGET, protocol="tcp", port=80)


class Sets:
    def ports(self, group: str) -> set[str]:
        return {"clients": {"a"}}.get(group, set())

    def contains(self, address_set: str, version: int, value: int) -> bool:
        return (address_set, version, value) == ("servers", 4, TARGET)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("1", True),
        ("0", False),
        ("ip4 && tcp", True),
        ("ip6 || udp", False),
        ('inport == @clients && outport == {"c", "b"}', True),
        ("outport == @clients", False),
        ("ip4.src == 10.16.0.0/16", True),
        ("ip4.src == 10.0.0.5/255.0.0.255", True),
        ("ip4.src != {10.0.0.0/8, 192.0.2.1}", False),
        ("ip4.dst == 0.0.0.0/0", True),
        ("ip4.dst == {192.0.2.1, $servers}", True),
        ("ip4.src == $servers", False),
        ("!(ip4.src == $servers)", True),
        ("ip6.src != ::1", False),
        ("udp.dst != 53", False),
        ("80 <= tcp.dst <= 90", True),
        ("80 < tcp.dst <= 90", False),
        ("90 > tcp.dst > 79", True),
        ("ip.proto == 6", True),
    ],
)
def test_a_match_is_evaluated(text: str, expected: bool) -> None:
    assert compiled(text)(PACKET, Sets()) is expected


def test_every_port_is_resident_as_in_ovn_trace() -> None:
    assert compiled('is_chassis_resident("a")')(PACKET, Sets())


@pytest.mark.parametrize("text", ["ip4 && ct.rel", "ip.ttl == 1", "ip4.src[8..15] == 5", "ip4 &&", "!tcp"])
def test_an_unsupported_or_invalid_match_is_named(text: str) -> None:
    with pytest.raises(Unreadable) as raised:
        compiled(text)
    assert str(raised.value) == text


@pytest.mark.parametrize(("reply", "flags"), [(False, ["ct.new"]), (True, ["ct.est", "ct.rpl"])])
def test_a_first_packet_is_new_and_its_reply_is_established(reply, flags):
    assert [flag for flag in ("ct.new", "ct.est", "ct.rpl") if compiled(flag)(Packet(reply=reply), None)] == flags
