"""DHCP requests for `ovn-trace`."""

from __future__ import annotations

from tests.support.trace import Ovn, Verdict


def discover(ovn: Ovn, port: str) -> Verdict:
    """A DHCPDISCOVER."""
    sent = "eth.dst == ff:ff:ff:ff:ff:ff && ip4.src == 0.0.0.0 && ip4.dst == 255.255.255.255 && ip.ttl == 64"
    return ovn.inject(port, f"eth.src == {ovn.mac(port)} && {sent} && udp.src == 68 && udp.dst == 67")


def solicit(ovn: Ovn, port: str) -> Verdict:
    """A DHCPv6 SOLICIT."""
    sent = "eth.dst == 33:33:00:01:00:02 && ip6.src == fe80::1 && ip6.dst == ff02::1:2 && ip.ttl == 64"
    return ovn.inject(port, f"eth.src == {ovn.mac(port)} && {sent} && udp.src == 546 && udp.dst == 547")
