"""Sends and answers all probes in this process, on sockets that it opens in the lab's network namespaces."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import itertools
import socket
import struct
from collections import defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

from ovnbridge.node.linux.netns import entered
from tests.combinations.addresses import parse_peer
from tests.combinations.model import SERVER_PORTS, Protocol

_HEADER = struct.Struct("!Q?")
"""A message's serial number, and whether its reply must have the full size."""
_TCP_MESSAGE_BYTES = 3000
_MTUS = (1500, 1400, 1280)
_FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
_TYPES = {Protocol.TCP: socket.SOCK_STREAM, Protocol.UDP: socket.SOCK_DGRAM}
# From linux/in.h and linux/in6.h.
_MTU_DISCOVER = {4: (socket.IPPROTO_IP, 10), 6: (socket.IPPROTO_IPV6, 23)}
_TRANSPARENT = {4: (socket.IPPROTO_IP, 19), 6: (socket.IPPROTO_IPV6, 75)}
_NEVER_FRAGMENT = 2
_TOO_BIG = struct.Struct("!B3xI4xH42xQ")
"""An ICMPv6 error (RFC 4443): its type and MTU, and the payload length and serial number of the quoted datagram."""
_SMALLEST_IPV6_MTU = 1280
_CLOSE_WITH_RESET = struct.pack("ii", 1, 0)


class Arrival(NamedTuple):
    receiver: str
    source: object


@dataclass
class Message:
    """`arrivals` grows whenever a server gets the message, even if its reply is lost or its sender has given up."""

    serial: int
    arrivals: list[Arrival] = field(default_factory=list)
    answered: bool = False
    impossible_mtu: int | None = None
    """The MTU of a "packet too big" for the message or its reply, if no link that rejects the datagram can have it."""


class Prober:
    def __init__(self, testbed):
        self._testbed = testbed
        self._namespaces = {}
        self._servers = {}
        self._messages = {}
        self._serials = itertools.count()
        self._used_ports = defaultdict(set)

    def serve(self, endpoints, namespaces):
        """Answer on the addresses of these endpoints, and stop answering for all others."""
        self._namespaces = namespaces
        self._messages.clear()
        for name in self._servers.keys() - endpoints.keys():
            self._servers.pop(name).close()
        for name in endpoints.keys() - self._servers.keys():
            self._servers[name] = _Server(name, namespaces[name], endpoints[name], self._messages)

    def new_message(self):
        message = Message(next(self._serials))
        self._messages[message.serial] = message
        return message

    async def open(self, probe):
        """Return a socket for a probe. Closing it sends at most one reset, so that no packet outlives its step."""
        client = self._socket_with_new_port(probe)
        if probe.next_hop:
            mark = await self._testbed.mark_for(probe.sender, probe.next_hop)
            client.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
        return client

    def forget_ports(self):
        """Allow every source port again. Call it after the nodes' conntrack tables are flushed."""
        self._used_ports.clear()

    def _socket_with_new_port(self, probe):
        """Return a bound socket that starts a new connection.

        With the source port of an earlier probe, a packet would match that probe's conntrack entry. It would then get
        the NAT and the verdict of an earlier step.
        """
        family = probe.address.version
        used_ports = self._used_ports[probe.sender, probe.address, probe.protocol, probe.port]
        while True:
            with entered(self._namespaces[probe.sender]):
                client = _new_socket(family, probe.protocol)
            if probe.claimed_source:
                client.setsockopt(*_TRANSPARENT[family], 1)
            client.bind((str(probe.claimed_source or ""), 0))
            port = client.getsockname()[1]
            if port not in used_ports:
                used_ports.add(port)
                return client
            client.close()

    async def send(self, probe, client, message, seconds):
        """Connect, send a message, and wait for its reply."""
        with contextlib.suppress(OSError, TimeoutError):
            async with asyncio.timeout(seconds):
                await asyncio.get_running_loop().sock_connect(client, (str(probe.address), probe.port))
                if probe.protocol is Protocol.TCP:
                    await _exchange_on_stream(client, message)
                else:
                    await _exchange_datagrams(client, message, probe.full_size)

    async def send_again(self, client, message, seconds):
        """Send another message on an open TCP connection, and wait for its reply."""
        with contextlib.suppress(OSError, TimeoutError):
            async with asyncio.timeout(seconds):
                await _exchange_on_stream(client, message)


class _Server:
    """Echoes TCP and UDP in one network namespace, and records each message's arrival."""

    def __init__(self, name, namespace, addresses, messages):
        self._name = name
        self._messages = messages
        self._loop = asyncio.get_running_loop()
        self._sockets = set()
        for address, (protocol, port) in itertools.product(addresses, SERVER_PORTS.items()):
            with entered(namespace):
                server = _new_socket(address.version, protocol)
            server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            server.bind((str(address), port))
            if protocol is Protocol.TCP:
                server.listen(1024)
                self._watch(server, self._accept)
            else:
                self._watch(server, self._answer_datagram)
        if any(address.version == 6 for address in addresses):
            with entered(namespace):
                errors = socket.socket(socket.AF_INET6, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6)
            self._watch(errors, self._read_error)

    def close(self):
        for opened in list(self._sockets):
            self._drop(opened)

    def _watch(self, opened, callback, *arguments):
        self._sockets.add(opened)
        self._loop.add_reader(opened, callback, opened, *arguments)

    def _drop(self, opened):
        self._sockets.remove(opened)
        self._loop.remove_reader(opened)
        opened.close()

    def _record(self, data, peer):
        """Return whether the sender asks for a full-size reply."""
        serial, full_size = _HEADER.unpack_from(data)
        if message := self._messages.get(serial):
            message.arrivals.append(Arrival(self._name, parse_peer(peer[0])))
        return full_size

    def _read_error(self, errors):
        with contextlib.suppress(OSError, struct.error):
            icmp_type, mtu, payload_length, serial = _TOO_BIG.unpack_from(errors.recv(2000))
            is_possible = _SMALLEST_IPV6_MTU <= mtu < 40 + payload_length
            if icmp_type == 2 and not is_possible and serial in self._messages:
                self._messages[serial].impossible_mtu = mtu

    def _accept(self, server):
        with contextlib.suppress(OSError):
            connection, peer = server.accept()
            connection.setblocking(False)
            self._watch(connection, self._answer_on_stream, peer, bytearray())

    def _answer_on_stream(self, connection, peer, received):
        try:
            data = connection.recv(_TCP_MESSAGE_BYTES - len(received))
            received += data
            # A first segment alone counts as an arrival.
            if len(received) == len(data) and len(data) >= _HEADER.size:
                self._record(received, peer)
            if len(received) == _TCP_MESSAGE_BYTES:
                connection.send(received)
                received.clear()
        except OSError:
            data = b""
        if not data:
            self._drop(connection)

    def _answer_datagram(self, server):
        with contextlib.suppress(OSError):
            data, peer = server.recvfrom(2000)
            if len(data) < _HEADER.size:  # a health check of a load balancer
                return
            if self._record(data, peer):
                _send_largest(server, data[: _HEADER.size], peer)
            else:
                server.sendto(data, peer)


def _new_socket(family, protocol):
    opened = socket.socket(_FAMILIES[family], _TYPES[protocol] | socket.SOCK_NONBLOCK)
    if protocol is Protocol.TCP:
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _CLOSE_WITH_RESET)
    else:
        opened.setsockopt(*_MTU_DISCOVER[family], _NEVER_FRAGMENT)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
    return opened


def _send_largest(sender, header, peer):
    """Send the largest datagram that the kernel's path MTU allows. An ICMP error makes the next one smaller."""
    overhead = 28 if sender.family == socket.AF_INET else 48
    for mtu in _MTUS:
        try:
            sender.sendto(header.ljust(mtu - overhead), peer)
        except OSError as error:
            if error.errno != errno.EMSGSIZE:
                raise
        else:
            return


async def _exchange_datagrams(client, message, full_size):
    header = _HEADER.pack(message.serial, full_size)
    if full_size:
        _send_largest(client, header, client.getpeername())
    else:
        client.send(header)
    reply = await asyncio.get_running_loop().sock_recv(client, 2000)
    message.answered = reply.startswith(header)


async def _exchange_on_stream(client, message):
    loop = asyncio.get_running_loop()
    sent = _HEADER.pack(message.serial, False).ljust(_TCP_MESSAGE_BYTES)
    await loop.sock_sendall(client, sent)
    reply = b""
    while len(reply) < len(sent):
        data = await loop.sock_recv(client, len(sent))
        if not data:
            return
        reply += data
    message.answered = reply == sent
