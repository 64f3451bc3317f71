"""A synchronous, batching rtnetlink client that uses pyroute2's message codecs on its own socket.

Use it only in worker threads (`executor`). The kernel executes a request inside `send`, and deleting a veth waits there
for an RCU grace period (measured: 16 ms). An asynchronous wrapper cannot avoid that.

One `send` carries many requests, each with its own acknowledgement. Configuring a pod's address, routes, MAC and link
state takes 0.24 ms. In contrast, pyroute2's AsyncIPRoute forks to enter a namespace and takes 6-10 ms to open.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Callable, Iterable, Sequence
from functools import cache
from types import TracebackType
from typing import Any, Final

from pyroute2.netlink import NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST
from pyroute2.netlink.rtnl import (
    RTM_NEWADDR,
    RTM_NEWLINK,
    RTM_NEWNEIGH,
    RTM_NEWQDISC,
    RTM_NEWROUTE,
    RTM_NEWRULE,
)
from pyroute2.netlink.rtnl.fibmsg import fibmsg
from pyroute2.netlink.rtnl.ifaddrmsg import ifaddrmsg
from pyroute2.netlink.rtnl.ifinfmsg import ifinfmsg
from pyroute2.netlink.rtnl.ndmsg import ndmsg
from pyroute2.netlink.rtnl.rtmsg import rtmsg
from pyroute2.netlink.rtnl.tcmsg import tcmsg

_NLMSG_ERROR: Final = 2
_NLMSG_DONE: Final = 3
_NLM_F_DUMP_INTR: Final = 0x10
NETFILTER: Final = 12
"""The netlink family of conntrack, nftables and their logs."""
_ATTRIBUTE: Final = struct.Struct("=HH")
_TYPE_BITS: Final = 0x3FFF
_HEADER: Final = struct.Struct("=IHHII")
_RECEIVE: Final = 1 << 18
_DECODERS: Final[dict[int, Callable[[bytes], Any]]] = {
    RTM_NEWLINK: ifinfmsg,
    RTM_NEWQDISC: tcmsg,
    RTM_NEWADDR: ifaddrmsg,
    RTM_NEWROUTE: rtmsg,
    RTM_NEWNEIGH: ndmsg,
    RTM_NEWRULE: fibmsg,
}


class NetlinkError(OSError):
    """The kernel rejected a request. `errno` has the reason."""


class Netlink:
    """A NETLINK_ROUTE socket in the network namespace of the thread that creates it.

    `groups` selects the notifications to receive. Request sequence numbers start after `sequence`.
    """

    def __init__(self, *, groups: int = 0, sequence: int = 0) -> None:
        self.socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        self.socket.bind((0, groups))
        self._sequence = sequence

    def __enter__(self) -> Netlink:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close the socket."""
        self.socket.close()

    def apply(self, messages: Sequence[Any], *, tolerate: Iterable[int] = ()) -> None:
        """Send the requests in one batch. Raises NetlinkError for the first error that is not in `tolerate`."""
        tolerated = frozenset(tolerate)
        for code, message in zip(self.attempt(messages), messages, strict=True):
            if code and code not in tolerated:
                raise NetlinkError(code, f"{os.strerror(code)} ({describe(message)})")

    def attempt(self, messages: Sequence[Any]) -> list[int]:
        """Send the requests in one batch. Return the errno of each, or 0 for success."""
        if not messages:
            return []
        first = self._sequence + 1
        buffer = bytearray()
        for message in messages:
            self._sequence += 1
            message["header"]["sequence_number"] = self._sequence
            message["header"]["flags"] |= NLM_F_REQUEST | NLM_F_ACK
            message.encode()
            buffer += message.data
            buffer += bytes(-len(buffer) % 4)
        self.socket.send(buffer)
        answers: dict[int, int] = {}
        while len(answers) < len(messages):
            for kind, _, sequence, payload in self._receive():
                if kind == _NLMSG_ERROR and sequence >= first:
                    answers[sequence] = -struct.unpack_from("=i", payload)[0]
        return [answers[sequence] for sequence in sorted(answers)]

    def dump(self, message: Any, *, reply: int, keep: Callable[[bytes], bool] = lambda _: True) -> list[Any]:
        """Return the decoded objects of a dump. An interrupted dump is repeated.

        `keep` filters the raw payloads, which avoids the cost of decoding.
        """
        if message.get("family") == socket.AF_INET6 and not kernel_has_ipv6():
            return []  # the kernel would reject the request, or reply with the objects of other families
        for _ in range(8):
            objects, consistent = self._dump_once(message, reply, keep)
            if consistent:
                break
        return objects

    def send(self, message: Any, flags: int) -> int:
        """Send one request, and return the sequence number that its replies will have."""
        self._sequence += 1
        message["header"]["sequence_number"] = self._sequence
        message["header"]["flags"] = flags
        message.encode()
        self.socket.send(message.data)
        return self._sequence

    def _dump_once(self, message: Any, reply: int, keep: Callable[[bytes], bool]) -> tuple[list[Any], bool]:
        sent = self.send(message, NLM_F_REQUEST | NLM_F_DUMP)
        objects: list[Any] = []
        consistent = True
        while True:
            for kind, flags, sequence, payload in self._receive():
                if sequence != sent:
                    continue
                consistent = consistent and not flags & _NLM_F_DUMP_INTR
                if kind == _NLMSG_DONE:
                    return objects, consistent
                if kind == _NLMSG_ERROR:
                    code = -struct.unpack_from("=i", payload)[0]
                    raise NetlinkError(code, os.strerror(code))
                if kind == reply and keep(payload):
                    objects.append(decode(kind, flags, sequence, payload))

    def _receive(self) -> list[tuple[int, int, int, bytes]]:
        return split(self.socket.recv(_RECEIVE))


def split(data: bytes) -> list[tuple[int, int, int, bytes]]:
    """Split a datagram into (type, flags, sequence, payload) messages."""
    messages = []
    offset = 0
    while offset + _HEADER.size <= len(data):
        length, kind, flags, sequence, _ = _HEADER.unpack_from(data, offset)
        if length < _HEADER.size:
            break
        messages.append((kind, flags, sequence, data[offset + _HEADER.size : offset + length]))
        offset += (length + 3) & ~3
    return messages


def attributes(data: bytes) -> dict[int, bytes]:
    """Split a payload, or a nested attribute, into its attributes by their type."""
    found = {}
    offset = 0
    while offset + _ATTRIBUTE.size <= len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, offset)
        found[kind & _TYPE_BITS] = data[offset + _ATTRIBUTE.size : offset + length]
        offset += (max(length, _ATTRIBUTE.size) + 3) & ~3
    return found


def decode(kind: int, flags: int, sequence: int, payload: bytes) -> Any:
    """Decode a message into a pyroute2 object."""
    message = _DECODERS[kind](_HEADER.pack(_HEADER.size + len(payload), kind, flags, sequence, 0) + payload)
    message.decode()
    return message


def describe(message: Any) -> str:
    """Describe a request for an error message."""
    kind = type(message).__name__.removesuffix("msg")
    wanted = ("IFLA_IFNAME", "IFA_LOCAL", "RTA_DST", "RTA_GATEWAY", "NDA_DST", "FRA_SRC")
    parts = [str(value) for name, value in message["attrs"] if name in wanted]
    return " ".join([kind, *parts])


def one(netlink: Netlink, message: Any) -> Any | None:
    """Send a get request and return the link, or None if it does not exist."""
    sent = netlink.send(message, NLM_F_REQUEST)
    while True:
        for kind, flags, sequence, payload in split(netlink.socket.recv(_RECEIVE)):
            if sequence != sent:
                continue
            if kind == _NLMSG_ERROR:
                code = -struct.unpack_from("=i", payload)[0]
                if code == errno.ENODEV:
                    return None
                raise NetlinkError(code, f"{os.strerror(code)} ({describe(message)})")
            return decode(kind, flags, sequence, payload)


@cache
def kernel_has_ipv6() -> bool:
    """Return whether the kernel has IPv6 at all. The sysctl `disable_ipv6` does not affect this."""
    try:
        socket.socket(socket.AF_INET6, socket.SOCK_DGRAM).close()
    except OSError as error:
        if error.errno != errno.EAFNOSUPPORT:
            raise
        return False
    return True
