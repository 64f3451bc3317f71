"""A router and an external host, for testing egress from the cluster and ingress to it.

The fabric is the router: it is the nodes' default gateway, and also connects the external network. The host `outside`
has routes to the underlay and the external network only, so it can reply to a pod only after SNAT.

Its servers run on the supervisor's event loop. HTTP on port 80 responds with the client's address. DNS on port 53
resolves every name to this host (A, AAAA), and answers a TXT query with the client's address.
"""

from __future__ import annotations

import asyncio
import ipaddress
import socket
import struct
from typing import cast

import aiohttp.web

from ovnbridge_lab.machine import FABRIC, OUTSIDE, Holder
from ovnbridge_lab.namespaces import Namespaces
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.processes import run

HTTP_PORT = 80
DNS_PORT = 53

_ROUTER_SIDE = "outside"
_TYPES = {4: 1, 6: 28}
_TEXT = 16
_HEADER = struct.Struct("!6H")
_ANSWERED = 0x8580  # a response, authoritative, with recursion
_NOT_IMPLEMENTED = 4


class Outside:
    """The HTTP and DNS servers of the external host."""

    def __init__(self, options: LabOptions, namespaces: Namespaces) -> None:
        self._addresses = options.outside_addresses
        self._namespaces = namespaces
        self._web: aiohttp.web.AppRunner | None = None
        self._names: asyncio.DatagramTransport | None = None

    async def start(self) -> None:
        application = aiohttp.web.Application()
        application.router.add_route("*", "/{path:.*}", echo_client_address)
        self._web = aiohttp.web.AppRunner(application, access_log=None)
        await self._web.setup()
        listening = await self._namespaces.listen(OUTSIDE, "::", HTTP_PORT)
        await aiohttp.web.SockSite(self._web, listening).start()
        bound = await self._namespaces.listen(OUTSIDE, "::", DNS_PORT, socket.SOCK_DGRAM)
        self._names, _ = await asyncio.get_running_loop().create_datagram_endpoint(
            lambda: _Names(self._addresses), sock=bound
        )


async def wire(options: LabOptions, host: Holder) -> None:
    """Connect the external host to the router, and configure their addresses and the host's routes."""
    await run(
        "ip", "link", "add", _ROUTER_SIDE, "netns", FABRIC, "type", "veth", "peer", "name", "eth0", "netns", OUTSIDE
    )
    router = [f"addr add {address} dev underlay nodad" for address in options.router_interfaces]
    router += [f"addr add {address} dev {_ROUTER_SIDE} nodad" for address in options.outside_interfaces(1)]
    router.append(f"link set {_ROUTER_SIDE} up")
    outside = [f"addr add {address} dev eth0 nodad" for address in options.outside_interfaces(10)]
    outside.append("link set eth0 up")
    for network in options.known_outside:
        gateway = next(one for one in options.outside_hosts(1) if one.version == network.version)
        outside.append(f"route add {network} via {gateway}")
    await run("ip", "-netns", FABRIC, "-batch", "-", stdin="\n".join(router) + "\n")
    await run("ip", "-netns", OUTSIDE, "-batch", "-", stdin="\n".join(outside) + "\n")
    # Packets from here reach a userspace datapath, which does not complete checksums.
    await run(*host.enter("ethtool", "-K", "eth0", "tx", "off"))


async def echo_client_address(request: aiohttp.web.Request) -> aiohttp.web.Response:
    """Respond with the client's address."""
    return aiohttp.web.Response(text=f"{_plain(request.remote or '')}\n")


def _plain(address: str) -> str:
    """Convert an IPv4-mapped address of a dual-stack socket to plain IPv4."""
    return address.removeprefix("::ffff:")


class _Names(asyncio.DatagramProtocol):
    def __init__(self, addresses: tuple[str, ...]) -> None:
        self._addresses = [ipaddress.ip_address(address) for address in addresses]
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        assert self._transport is not None
        answer = self._answer(data, _plain(addr[0]))
        if answer is not None:
            self._transport.sendto(answer, addr)

    def _answer(self, query: bytes, client: str) -> bytes | None:
        """Return the response to a DNS query, or None if the datagram is not a query."""
        if len(query) < _HEADER.size or query[2] & 0x80:
            return None
        identifier, flags, *_ = _HEADER.unpack_from(query)
        end = _HEADER.size
        while end < len(query) and query[end]:
            end += query[end] + 1
        if end + 5 > len(query) or flags & 0x7800:
            return _HEADER.pack(identifier, _ANSWERED | _NOT_IMPLEMENTED, 0, 0, 0, 0)
        (kind,) = struct.unpack_from("!H", query, end + 1)
        found = [address.packed for address in self._addresses if _TYPES[address.version] == kind]
        if kind == _TEXT:
            found = [bytes([len(client)]) + client.encode()]
        # 0xC00C points to the queried name. The class is IN and the TTL is 0.
        records = b"".join(struct.pack("!HHHIH", 0xC00C, kind, 1, 0, len(data)) + data for data in found)
        return _HEADER.pack(identifier, _ANSWERED, 1, len(found), 0, 0) + query[_HEADER.size : end + 5] + records
