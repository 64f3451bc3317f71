"""Builds and parses ARP, neighbour advertisement, ICMP echo, TCP and UDP packets. Pure, except for `announce`."""

from __future__ import annotations

import ipaddress
import socket
import struct
from collections.abc import Iterable
from typing import Final

from ovnbridge.node.linux import netns
from ovnbridge.node.linux.conntrack import Ends

ETHERNET_HEADER: Final = 14
ETH_ARP: Final = 0x0806
ETH_IPV6: Final = 0x86DD
_ETH_VLAN: Final = 0x8100
ARP_REQUEST: Final = 1
ARP_REPLY: Final = 2
BROADCAST: Final = b"\xff" * 6
_ALL_NODES: Final = ipaddress.IPv6Address("ff02::1")
_ARP: Final = struct.Struct("!HHBBH6s4s6s4s")
_NEXT_ICMPV6: Final = 58
NEIGHBOUR_ADVERTISEMENT: Final = 136
_OVERRIDE: Final = 0x20000000
_TCP_ACK: Final = 0x5010
"""The length of a header without options, and the flag ACK."""
_ECHO: Final = {4: (8, 0), 6: (128, 129)}


def mac_bytes(mac: str) -> bytes:
    """Convert `aa:bb:…` to six bytes."""
    return bytes.fromhex(mac.replace(":", ""))


def mac_text(mac: bytes) -> str:
    """Format six bytes as `aa:bb:…`."""
    return mac.hex(":")


def checksum(data: bytes) -> int:
    """Return the Internet checksum."""
    data += bytes(len(data) % 2)
    total: int = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


def empty_segment(protocol: int, ends: Ends) -> bytes:
    """Build a frame without MAC addresses that has a TCP acknowledgement or an empty UDP datagram."""
    hosts = ipaddress.ip_address(ends.source).packed + ipaddress.ip_address(ends.destination).packed
    ports = struct.pack("!HH", ends.source_port, ends.destination_port)
    if protocol == socket.IPPROTO_TCP:
        before_checksum, after_checksum = ports + struct.pack("!IIHH", 1, 1, _TCP_ACK, 0xFFFF), bytes(2)
    else:
        before_checksum, after_checksum = ports + struct.pack("!H", 8), b""
    length = len(before_checksum) + 2 + len(after_checksum)
    total = checksum(hosts + struct.pack("!HH", protocol, length) + before_checksum) or 0xFFFF
    if ":" in ends.source:
        header = struct.pack("!HIHBB", ETH_IPV6, 6 << 28, length, protocol, 64)
    else:
        fields = struct.pack("!BxHxxxxBB", 0x45, 20 + length, 64, protocol)
        header = b"\x08\x00" + fields + struct.pack("!H", checksum(fields + hosts))
    return bytes(12) + header + hosts + before_checksum + struct.pack("!H", total) + after_checksum


def arp_request(mac: str, *, sender: str, target: str) -> bytes:
    """Build an ARP request frame. Sender 0.0.0.0 makes it a probe; sender equal to target makes it gratuitous."""
    source = mac_bytes(mac)
    body = _ARP.pack(
        1,
        0x0800,
        6,
        4,
        ARP_REQUEST,
        source,
        ipaddress.IPv4Address(sender).packed,
        bytes(6),
        ipaddress.IPv4Address(target).packed,
    )
    return BROADCAST + source + struct.pack("!H", ETH_ARP) + body


def arp_conflict(frame: bytes, *, own_mac: str, ip: str) -> str | None:
    """Return the sender's MAC if the frame shows that another host uses or probes `ip` (RFC 5227, 2.1.1)."""
    if len(frame) < 14 + _ARP.size or frame[12:14] != struct.pack("!H", ETH_ARP):
        return None
    hardware, protocol, _, _, operation, sender_mac, sender_ip, _, target_ip = _ARP.unpack_from(frame, 14)
    if (hardware, protocol) != (1, 0x0800) or sender_mac == mac_bytes(own_mac):
        return None
    address = ipaddress.IPv4Address(ip).packed
    probed = operation == ARP_REQUEST and sender_ip == bytes(4) and target_ip == address
    return mac_text(sender_mac) if sender_ip == address or probed else None


def neighbour_advertisement(mac: str, ip: str) -> bytes:
    """Build an unsolicited neighbour advertisement to all nodes, with the override flag."""
    source = mac_bytes(mac)
    address = ipaddress.IPv6Address(ip).packed
    body = struct.pack("!BBHI", NEIGHBOUR_ADVERTISEMENT, 0, 0, _OVERRIDE) + address + b"\x02\x01" + source
    pseudo = address + _ALL_NODES.packed + struct.pack("!II", len(body), _NEXT_ICMPV6)
    body = body[:2] + struct.pack("!H", checksum(pseudo + body)) + body[4:]
    header = struct.pack("!IHBB", 6 << 28, len(body), _NEXT_ICMPV6, 255) + address + _ALL_NODES.packed
    return b"\x33\x33\x00\x00\x00\x01" + source + struct.pack("!H", ETH_IPV6) + header + body


def announcement(mac: str, ip: str) -> bytes:
    """Build a gratuitous ARP or an unsolicited neighbour advertisement."""
    return neighbour_advertisement(mac, ip) if ":" in ip else arp_request(mac, sender=ip, target=ip)


def with_vlan(frame: bytes, vlan: int) -> bytes:
    """Add an 802.1Q tag to a frame, unless `vlan` is 0."""
    return frame[:12] + struct.pack("!HH", _ETH_VLAN, vlan) + frame[12:] if vlan else frame


def echo_request(version: int, identifier: int, sequence: int) -> bytes:
    """Build an ICMP echo request. For ICMPv6, the kernel fills in the checksum."""
    kind = _ECHO[version][0]
    payload = b"ovnbridge"
    header = struct.pack("!BBHHH", kind, 0, 0, identifier, sequence)
    value = checksum(header + payload) if version == 4 else 0
    return struct.pack("!BBHHH", kind, 0, value, identifier, sequence) + payload


def is_echo_reply(version: int, packet: bytes, identifier: int) -> bool:
    """Return whether a raw packet is an echo reply with this identifier. IPv4 packets include the IP header."""
    if version == 4:
        if len(packet) < 20:
            return False
        packet = packet[(packet[0] & 0x0F) * 4 :]
    return len(packet) >= 8 and packet[0] == _ECHO[version][1] and struct.unpack_from("!H", packet, 4)[0] == identifier


def announce(path: str, interface: str, mac: str, ips: Iterable[str]) -> None:
    """Send a gratuitous ARP or an unsolicited neighbour advertisement for each address. Blocking.

    An empty `path` means the current namespace. This takes 16 ms, because closing a packet socket waits for an RCU
    grace period.
    """
    if path:
        with netns.entered(path):
            sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    else:
        sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    with sock:
        sock.bind((interface, 0))
        for ip in ips:
            sock.send(announcement(mac, ip))
