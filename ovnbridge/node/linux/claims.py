"""Receives the multicast frames in which a host claims one address: ARP, or neighbour advertisements."""

from __future__ import annotations

import ctypes
import ipaddress
import socket
import struct
from typing import Final, NamedTuple

from ovnbridge.node.linux import packets

_ETH_ALL: Final = 3
_SO_ATTACH_FILTER: Final = 26
_LOAD: Final = {4: 0x20, 2: 0x28, 1: 0x30}
_AND: Final = 0x54
_JUMP_IF_EQUAL: Final = 0x15
_RETURN: Final = 0x06
"""Instructions of classic BPF (linux/filter.h). `_LOAD` is by the number of bytes."""
_VLAN_TAG: Final = 0xFFFFF000 + 44
_HAS_VLAN_TAG: Final = 0xFFFFF000 + 48
"""The kernel has removed the tag from the frame, and offers it at these offsets."""
_ETHER_TYPE: Final = 12
_ARP_SENDER_MAC: Final = 22
_ARP_SENDER: Final = 28
_NEXT_HEADER_AND_HOPS: Final = 20
_ICMP_TYPE: Final = 54
_TARGET: Final = 62
_TARGET_OPTION: Final = 78
FRAME_BYTES: Final = 86


class _Field(NamedTuple):
    offset: int
    size: int
    value: int
    mask: int = 0xFFFFFFFF


def listen(interface: str, vlan: int, host: str) -> socket.socket:
    """Open a socket for the claims of an address in one VLAN. The kernel drops all other frames. Raises OSError."""
    fields = [_Field(0, 1, 1, mask=1), _Field(_HAS_VLAN_TAG, 4, int(vlan > 0)), *_claim_fields(host)]
    if vlan:
        fields.append(_Field(_VLAN_TAG, 4, vlan, mask=0xFFF))
    code = _accepting(fields)
    buffer = ctypes.create_string_buffer(b"".join(code))
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
    try:
        sock.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", len(code), ctypes.addressof(buffer)))
        sock.bind((interface, _ETH_ALL))
    except OSError:
        sock.close()
        raise
    return sock


def claimed_mac(frame: bytes, host: str) -> str:
    """Return the MAC address in a frame of `listen`."""
    start = _TARGET_OPTION + 2 if ":" in host else _ARP_SENDER_MAC
    return packets.mac_text(frame[start : start + 6])


def _claim_fields(host: str) -> list[_Field]:
    words = [word for (word,) in struct.iter_unpack("!I", ipaddress.ip_address(host).packed)]
    if ":" not in host:
        return [_Field(_ETHER_TYPE, 2, packets.ETH_ARP), _Field(_ARP_SENDER, 4, words[0])]
    return [
        _Field(_ETHER_TYPE, 2, packets.ETH_IPV6),
        _Field(_NEXT_HEADER_AND_HOPS, 2, socket.IPPROTO_ICMPV6 << 8 | 255),
        _Field(_ICMP_TYPE, 1, packets.NEIGHBOUR_ADVERTISEMENT),
        *(_Field(_TARGET + 4 * index, 4, word) for index, word in enumerate(words)),
        _Field(_TARGET_OPTION, 2, 0x0201),  # the target's link-layer address
        _Field(FRAME_BYTES - 1, 1, 0, mask=0),  # A load beyond the frame's end drops it.
    ]


def _accepting(fields: list[_Field]) -> list[bytes]:
    """Return a program that accepts a frame if all fields have their values."""
    code = []
    for field in fields:
        code += [
            (_LOAD[field.size], 0, 0, field.offset),
            (_AND, 0, 0, field.mask),
            (_JUMP_IF_EQUAL, 1, 0, field.value),
            (_RETURN, 0, 0, 0),
        ]
    return [struct.pack("HBBI", *instruction) for instruction in (*code, (_RETURN, 0, 0, FRAME_BYTES))]
