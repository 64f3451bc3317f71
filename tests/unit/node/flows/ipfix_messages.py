"""Builds IPFIX messages as RFC 7011 defines them. The element numbers are those of IANA's registry."""

from __future__ import annotations

import struct
from ipaddress import ip_address

EXPORTED = 1_767_225_600
IPV4_TCP = ((138, 4), (56, 6), (82, 0xFFFF), (4, 1), (8, 4), (12, 4), (7, 2), (11, 2), (158, 4), (2, 8))
"""Observation point, source MAC, interface name, protocol, addresses, ports, age and packet count."""


def message(*sets: bytes, domain: int = 1, exported: int = EXPORTED) -> bytes:
    body = b"".join(sets)
    return struct.pack("!HHIII", 10, 16 + len(body), exported, 0, domain) + body


def a_set(name: int, *records: bytes) -> bytes:
    body = b"".join(records)
    return struct.pack("!HH", name, 4 + len(body)) + body


def template(name: int, fields=IPV4_TCP) -> bytes:
    """A field is its element and length, and for an enterprise's element also the enterprise's number."""
    parts = (struct.pack("!HHI", f[0] | 0x8000, *f[1:]) if len(f) == 3 else struct.pack("!HH", *f) for f in fields)
    return a_set(2, struct.pack("!HH", name, len(fields)), *parts)


def variable(value: bytes) -> bytes:
    return (bytes([len(value)]) if len(value) < 255 else struct.pack("!BH", 255, len(value))) + value


def tcp_record(
    point, source="10.0.0.1", target="10.0.0.2", ports=(40000, 80), packets=1, name=b"veth", age=0, protocol=6
) -> bytes:
    """A record of the template `IPV4_TCP`."""
    ends = ip_address(source).packed + ip_address(target).packed
    return (
        struct.pack("!I6x", point)
        + variable(name)
        + bytes([protocol])
        + ends
        + struct.pack("!HHIQ", *ports, age, packets)
    )
