"""Reports the conntrack entries that other programs delete.

The kernel announces the end of each entry. A socket filter passes only those with a given mark that a program has
deleted, so a node with many connections does not wake this process. By default, the kernel announces only the entries
that were created while some process listened.
"""

from __future__ import annotations

import asyncio
import ctypes
import errno
import socket
import struct
from collections.abc import Iterator
from typing import Final

from ovnbridge.node.linux import host_conntrack, netlink_socket
from ovnbridge.node.linux.host_conntrack import HostEntry

_DESTROY_GROUP: Final = 1 << 2
_SO_ATTACH_FILTER, _SO_RCVBUFFORCE = 26, 33
_BUFFER_BYTES: Final = 16 << 20
_SENDER_OFFSET, _ATTRIBUTES_OFFSET = 12, 20

# From linux/filter.h.
_LOAD, _LOAD_NUMBER, _LOAD_X, _LOAD_AT_X, _TO_X, _AND, _IF_EQUAL, _RETURN = 0x20, 0, 1, 0x40, 7, 0x54, 0x15, 6
_FIND_ATTRIBUTE: Final = 0xFFFFF000 + 12


def subscribe(mark: int, mask: int) -> socket.socket:
    """Return a socket for `next_deleted`. Raises OSError."""
    program = b"".join(struct.pack("=HBBI", *instruction) for instruction in _filter(mark, mask))
    in_memory = ctypes.create_string_buffer(program)
    described = struct.pack("HP", len(program) // 8, ctypes.addressof(in_memory))
    channel = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, netlink_socket.NETFILTER)
    try:
        channel.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, described)
        channel.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        channel.bind((0, _DESTROY_GROUP))
    except OSError:
        channel.close()
        raise
    return channel


def _filter(mark: int, mask: int) -> list[tuple[int, int, int, int]]:
    """An instruction is a code, the instructions to skip if its test holds and if it fails, and a number."""
    return [
        (_LOAD, 0, 0, _SENDER_OFFSET),
        (_IF_EQUAL, 9, 0, 0),  # The entry has expired.
        (_LOAD_NUMBER, 0, 0, _ATTRIBUTES_OFFSET),
        (_LOAD_X, 0, 0, host_conntrack.MARK),
        (_LOAD, 0, 0, _FIND_ATTRIBUTE),
        (_IF_EQUAL, 5, 0, 0),  # It has no mark.
        (_TO_X, 0, 0, 0),
        (_LOAD_AT_X, 0, 0, 4),
        (_AND, 0, 0, mask),
        (_IF_EQUAL, 0, 1, mark),
        (_RETURN, 0, 0, 0xFFFF),
        (_RETURN, 0, 0, 0),
    ]


async def next_deleted(channel: socket.socket) -> list[HostEntry]:
    """Wait for a deletion, and return all that have arrived. Raises OSError."""
    try:
        datagrams = [await asyncio.get_running_loop().sock_recv(channel, 4096), *_waiting(channel)]
    except OSError as error:
        if error.errno != errno.ENOBUFS:
            raise
        return []
    of_others = (one for one in datagrams if not host_conntrack.is_own_sender(_sender(one)))
    payloads = (payload for datagram in of_others for *_, payload in netlink_socket.split(datagram))
    return [entry for entry in map(host_conntrack.decoded, payloads) if entry is not None]


def _waiting(channel: socket.socket) -> Iterator[bytes]:
    while True:
        try:
            yield channel.recv(4096)
        except OSError:  # There is no more, or the kernel has dropped some.
            return


def _sender(datagram: bytes) -> int:
    return int(struct.unpack_from("=I", datagram, _SENDER_OFFSET)[0])
