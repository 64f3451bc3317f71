"""Lists and writes the conntrack entries of the host's own network stack, which are those outside OVN's zones.

The program `conntrack` lists them. Writing uses netlink, because that program cannot turn off the check of sequence
numbers, and pyroute2 knows no zone for one direction. NAT cannot be changed in an entry, so `replace` deletes and
creates it. The requests of one change are in one datagram, which leaves a packet only microseconds to come between.
"""

from __future__ import annotations

import asyncio
import errno
import ipaddress
import itertools
import os
import re
import socket
import struct
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from ovnbridge.node.linux import commands, conntrack, netlink, netlink_socket
from ovnbridge.node.linux.conntrack import PROTOCOL_NUMBERS, Ends, opposite

_PROTOCOLS: Final = {PROTOCOL_NUMBERS[name]: name for name in ("tcp", "udp")}
_TIMEOUTS: Final = {"tcp": 5 * 24 * 3600, "udp": 120}
"""The kernel's defaults for a connection that has had a reply."""
_FIELD: Final = re.compile(r"\b(mark|zone|zone-orig)=(\d+)")
_CLOSED: Final = re.compile(r" (TIME_WAIT|CLOSE|LAST_ACK) ")
_BATCH: Final = 50
"""The changes in one datagram. Each is a list of requests."""
_OWN_SENDERS: Final = range(0x4F420000, 0x4F430000)
"""The netlink addresses of this module's requests. The kernel chooses none of them for another program."""
_CHANNELS: Final = itertools.count()

# From linux/netfilter/nfnetlink_conntrack.h, nf_conntrack_common.h and nf_conntrack_tcp.h.
_NEW, _GET, _DELETE = 0x100, 0x101, 0x102
_REQUEST, _ACKNOWLEDGE, _CREATE_EXCLUSIVELY, _NESTED = 0x1, 0x4, 0x600, 0x8000
_ORIGINAL, _REPLY, _STATUS, _PROTOINFO, _NAT_SOURCE, _TIMEOUT, MARK, _NAT_DESTINATION = 1, 2, 3, 4, 6, 7, 8, 13
_ZONE, _SEEN_REPLY = 18, 0x2
_SEEN_REPLY_AND_CONFIRMED, _ASSURED = 0xA, 0x4
_TCP_ESTABLISHED, _TCP_CLOSE = 3, 8
_CLOSE_INIT, _BE_LIBERAL = 0x4, 0x8


class HostEntry(NamedTuple):
    """A TCP or UDP connection before and after NAT. `zone` is that of the original direction.

    A closed entry gives way to the next SYN, and expires soon after any other packet.
    """

    protocol: str
    original: Ends
    translated: Ends
    mark: int = 0
    zone: int = 0
    is_closed: bool = False
    is_answered: bool = True


def parsed(listing: str) -> Iterator[HostEntry]:
    """Yield the host's TCP and UDP entries in the output of `conntrack -L`."""
    for line in listing.splitlines():
        entry = conntrack.parse(line)
        numbers = {name: int(number) for name, number in _FIELD.findall(line)}
        if entry is not None and entry.protocol_number in _PROTOCOLS and not numbers.get("zone"):
            yield HostEntry(
                entry.protocol,
                entry.original,
                entry.translated,
                mark=numbers.get("mark", 0),
                zone=numbers.get("zone-orig", 0),
                is_closed=bool(_CLOSED.search(line)),
                is_answered="[UNREPLIED]" not in line and " SYN_RECV " not in line,
            )


def decoded(payload: bytes) -> HostEntry | None:
    """Return the entry of a netlink message, if it is one of the host's for TCP or UDP. TCP's state is left out."""
    attributes = netlink_socket.attributes(payload[4:])
    original, reply = (netlink_socket.attributes(attributes[kind]) for kind in (_ORIGINAL, _REPLY))
    protocol = _PROTOCOLS.get(netlink_socket.attributes(original[2])[1][0])
    if protocol is None or _ZONE in attributes:
        return None
    return HostEntry(
        protocol,
        _ends(original),
        opposite(_ends(reply)),
        mark=int.from_bytes(attributes.get(MARK, b"")),
        zone=int.from_bytes(original.get(3, b"")),
        is_answered=bool(int.from_bytes(attributes.get(_STATUS, b"")) & _SEEN_REPLY),
    )


def _ends(direction: dict[int, bytes]) -> Ends:
    hosts, ports = netlink_socket.attributes(direction[1]), netlink_socket.attributes(direction[2])
    source, destination = (str(ipaddress.ip_address(hosts[kind])) for kind in sorted(hosts))
    return Ends(source, int.from_bytes(ports[2]), destination, int.from_bytes(ports[3]))


def is_own_sender(address: int) -> bool:
    """Return whether this module has sent the request that a notification names."""
    return address in _OWN_SENDERS


async def listed(version: int, *filters: str) -> list[HostEntry]:
    """Return the entries of an IP family that match the filters of `conntrack -L`. Raises OSError."""
    done = await commands.complete("conntrack", "-L", "-f", f"ipv{version}", *filters)
    if done.status:
        raise OSError(done.error.strip())
    return await asyncio.to_thread(lambda: list(parsed(done.output.decode())))


async def translating_to(connections: Iterable[tuple[str, Ends]]) -> list[HostEntry]:
    """Return the entries that give these protocols and ends after NAT. Raises OSError.

    The kernel finds each by its hash, while a listing reads the whole table.
    """
    replies = ((ends.source, _tuple(_REPLY, protocol, opposite(ends), 0)) for protocol, ends in connections)
    payloads = await _send([[_message(_GET, 0, host, reply)] for host, reply in replies])
    return list(filter(None, map(decoded, payloads)))


async def replace(pairs: Iterable[tuple[HostEntry, HostEntry | None]]) -> None:
    """Delete the entry that has each first one's original direction, and create the second. Raises OSError.

    A new entry is left out if another connection has its addresses and ports.
    """
    await _send([[_deletion(old), _creation(new)] if new else [_deletion(old)] for old, new in pairs])


async def merge(changes: Iterable[tuple[HostEntry, HostEntry, HostEntry]]) -> None:
    """Delete the first two entries of each change, and create the third. Raises OSError."""
    await _send([[_deletion(first), _deletion(second), _creation(new)] for first, second, new in changes])


async def update(entries: Iterable[HostEntry]) -> None:
    """Give existing entries their mark, and let them pass TCP packets with any sequence number. Raises OSError."""
    requests = []
    for entry in entries:
        changes = _number(MARK, entry.mark) + _tcp_details(entry, None, _BE_LIBERAL)
        requests.append([_request(_NEW, 0, entry, changes)])
    await _send(requests)


async def prolong(entries: Iterable[HostEntry]) -> None:
    """Give existing entries the timeout of an established connection. Raises OSError."""
    await _send([[_request(_NEW, 0, entry, _number(_TIMEOUT, _TIMEOUTS[entry.protocol]))] for entry in entries])


def _deletion(entry: HostEntry) -> bytes:
    return _request(_DELETE, 0, entry, b"")


def _creation(entry: HostEntry) -> bytes:
    original, translated = entry.original, entry.translated
    attributes = _tuple(_REPLY, entry.protocol, opposite(original), 0)  # The kernel applies the NAT to it.
    if original[:2] != translated[:2]:
        attributes += _nat(_NAT_SOURCE, translated.source, translated.source_port)
    if original[2:] != translated[2:]:
        attributes += _nat(_NAT_DESTINATION, translated.destination, translated.destination_port)
    attributes += _number(_TIMEOUT, _TIMEOUTS[entry.protocol]) + _number(MARK, entry.mark)
    if entry.is_closed:
        attributes += _number(_STATUS, _SEEN_REPLY_AND_CONFIRMED)
        attributes += _tcp_details(entry, _TCP_CLOSE, _BE_LIBERAL | _CLOSE_INIT)
    else:
        attributes += _number(_STATUS, _SEEN_REPLY_AND_CONFIRMED | _ASSURED)
        attributes += _tcp_details(entry, _TCP_ESTABLISHED, _BE_LIBERAL)
    return _request(_NEW, _CREATE_EXCLUSIVELY, entry, attributes)


def _request(kind: int, flags: int, entry: HostEntry, attributes: bytes) -> bytes:
    original = _tuple(_ORIGINAL, entry.protocol, entry.original, entry.zone)
    return _message(kind, _ACKNOWLEDGE | flags, entry.original.source, original + attributes)


def _message(kind: int, flags: int, host: str, attributes: bytes) -> bytes:
    payload = struct.pack("Bxxx", netlink.family(host)) + attributes
    return struct.pack("=IHHII", 16 + len(payload), kind, _REQUEST | flags, 0, 0) + payload


def _tuple(kind: int, protocol: str, ends: Ends, zone: int) -> bytes:
    first = 3 if ":" in ends.source else 1
    hosts = _nested(1, _address(first, ends.source), _address(first + 1, ends.destination))
    number = _attribute(1, bytes([PROTOCOL_NUMBERS[protocol]]))
    ports = _nested(2, number, _port(2, ends.source_port), _port(3, ends.destination_port))
    return _nested(kind, hosts, ports, _port(3, zone) if zone else b"")


def _nat(kind: int, host: str, port: int) -> bytes:
    return _nested(kind, _address(4 if ":" in host else 1, host), _nested(3, _port(1, port), _port(2, port)))


def _tcp_details(entry: HostEntry, state: int | None, flags: int) -> bytes:
    if entry.protocol != "tcp":
        return b""
    of_state = b"" if state is None else _attribute(1, bytes([state]))
    value_and_mask = bytes([flags, flags])
    return _nested(_PROTOINFO, _nested(1, of_state, _attribute(4, value_and_mask), _attribute(5, value_and_mask)))


def _address(kind: int, host: str) -> bytes:
    return _attribute(kind, socket.inet_pton(netlink.family(host), host))


def _port(kind: int, port: int) -> bytes:
    return _attribute(kind, struct.pack("!H", port))


def _number(kind: int, number: int) -> bytes:
    return _attribute(kind, struct.pack("!I", number))


def _nested(kind: int, *attributes: bytes) -> bytes:
    return _attribute(kind | _NESTED, b"".join(attributes))


def _attribute(kind: int, value: bytes) -> bytes:
    return struct.pack("=HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)


async def _send(changes: Sequence[Sequence[bytes]]) -> list[bytes]:
    """Return the entries among the answers. Every other answer is an errno."""
    if not changes:
        return []
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, netlink_socket.NETFILTER) as channel:
        channel.bind((_OWN_SENDERS[next(_CHANNELS) % len(_OWN_SENDERS)], 0))
        channel.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        answers = await asyncio.to_thread(lambda: list(_exchange(channel, changes)))
    codes = {-struct.unpack_from("=i", payload)[0] for kind, payload in answers if kind != _NEW}
    if unexpected := codes - {0, errno.ENOENT, errno.EEXIST}:
        raise OSError(min(unexpected), f"conntrack: {os.strerror(min(unexpected))}")
    return [payload for kind, payload in answers if kind == _NEW]


def _exchange(channel: socket.socket, changes: Sequence[Sequence[bytes]]) -> Iterator[tuple[int, bytes]]:
    """Yield the type and payload of each answer. The kernel has answered all requests when `send` returns."""
    for start in range(0, len(changes), _BATCH):
        batch = [request for change in changes[start : start + _BATCH] for request in change]
        channel.send(b"".join(batch))
        for _ in batch:
            ((kind, _, _, payload),) = netlink_socket.split(channel.recv(4096, socket.MSG_DONTWAIT))
            yield kind, payload
