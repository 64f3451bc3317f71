"""Renews the DHCP leases of addresses that have moved to a provider bridge.

The host's DHCP client listens on the interface, which no longer delivers replies to it. Without renewal, the server
would give the address to another host.
"""

from __future__ import annotations

import asyncio
import secrets
import socket
import struct
from collections.abc import Callable, Collection
from functools import partial
from typing import Final, NamedTuple

from ovnbridge.node.compile.provider_network import Uplink
from ovnbridge.observe.log import logger

log = logger(__name__)

_HEADER: Final = struct.Struct("!4B4s4x4s12x16s192x4s")
"""op, htype, hlen, hops, xid, ciaddr, chaddr and the magic cookie (RFC 2131, section 2)."""
_COOKIE: Final = bytes((99, 130, 83, 99))
_CLIENT_PORT = 68
_SERVER_PORT = 67
_PAD = 0
_LEASE_TIME = 51
_MESSAGE_TYPE = 53
_END = 255
_REQUEST = b"\x03"
_ACK = b"\x05"
_NAK = b"\x06"
_SHORTEST_MESSAGE: Final = 300
_TRIES: Final = 4
_REPLY_SECONDS: Final = 4.0
_RETRY_SECONDS: Final = 60.0
_MAX_PAUSE_SECONDS: Final = 86400


class Lease(NamedTuple):
    """An IPv4 address on a bridge, and the MAC address of the interface that it was leased to."""

    bridge: str
    address: str
    mac: str


class NotRenewed(OSError):
    """No server has extended a lease."""


class Renewals:
    """Runs one task for each lease. `warn` receives a message when a renewal begins to fail."""

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._tasks: dict[Lease, asyncio.Task[None]] = {}

    def keep(self, leases: Collection[Lease]) -> None:
        """Renew exactly these leases from now on."""
        for lease in self._tasks.keys() - set(leases):
            self._tasks.pop(lease).cancel()
        for lease in set(leases) - self._tasks.keys():
            self._tasks[lease] = asyncio.create_task(self._keep_renewing(lease), name=f"lease of {lease.address}")

    async def _keep_renewing(self, lease: Lease) -> None:
        failing = False
        while True:
            try:
                seconds = await renew(lease)
            except OSError as error:
                if not failing:
                    self._warn(
                        f"the DHCP lease of {lease.address} on {lease.bridge} was not renewed: {error}. The node keeps "
                        "the address: reserve it on the DHCP server, or configure it statically"
                    )
                failing = True
                await asyncio.sleep(_RETRY_SECONDS)
            else:
                log.info("DHCP lease renewed", address=lease.address, bridge=lease.bridge, seconds=seconds)
                failing = False
                await asyncio.sleep(min(max(seconds / 2, 1), _MAX_PAUSE_SECONDS))


class MovedLeases:
    """Keeps the leases of each provider network. `warn` receives the reason and the message of an event."""

    def __init__(self, warn: Callable[[str, str], None]) -> None:
        self._warn = warn
        self._by_network: dict[str, list[Lease]] = {}
        self._renewals = Renewals(partial(warn, "LeaseNotRenewed"))

    def take(self, uplink: Uplink, mac: str, leased: list[str], moved: list[str]) -> None:
        """Set the `leased` addresses of a network's bridge, and warn about the dynamic ones that have just `moved`."""
        self._by_network[uplink.network] = [Lease(uplink.bridge, address, mac) for address in leased]
        if moved:
            message = (
                f"{', '.join(moved)} of {uplink.interface} came from DHCP or SLAAC and is now permanent on "
                f"{uplink.bridge}. The agent renews the leases of IPv4 addresses, and nothing renews IPv6 ones. Make "
                f"NetworkManager or systemd-networkd leave {uplink.interface} unmanaged, or use a static address"
            )
            self._warn("DynamicAddressMoved", message)

    def forget(self, network: str) -> None:
        self._by_network.pop(network, None)

    def renew(self) -> None:
        """Renew exactly the present leases from now on."""
        self._renewals.keep([lease for leases in self._by_network.values() for lease in leases])

    def stop_renewing(self) -> None:
        self._renewals.keep(())


async def renew(lease: Lease) -> int:
    """Extend a lease as a client in the state REBINDING does, and return its seconds. Raises OSError.

    The request has no client identifier, which only the host's client knows. Servers then compare the MAC address.
    """
    transaction = secrets.token_bytes(4)
    mac = bytes.fromhex(lease.mac.replace(":", ""))
    header = _HEADER.pack(1, 1, len(mac), 0, transaction, socket.inet_aton(lease.address), mac, _COOKIE)
    request = (header + bytes((_MESSAGE_TYPE, 1, *_REQUEST, _END))).ljust(_SHORTEST_MESSAGE, b"\0")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, lease.bridge.encode())
        sock.bind(("", _CLIENT_PORT))
        for _ in range(_TRIES):
            sock.sendto(request, ("255.255.255.255", _SERVER_PORT))
            try:
                async with asyncio.timeout(_REPLY_SECONDS):
                    return await _wait_for_ack(sock, transaction)
            except TimeoutError:
                continue
    raise NotRenewed("no server answers")


async def _wait_for_ack(sock: socket.socket, transaction: bytes) -> int:
    while True:
        reply = await asyncio.get_running_loop().sock_recv(sock, 1500)
        options = _options(reply[_HEADER.size :]) if reply[4:8] == transaction else {}
        if options.get(_MESSAGE_TYPE) == _NAK:
            raise NotRenewed("the server refuses it")
        if options.get(_MESSAGE_TYPE) == _ACK and len(options.get(_LEASE_TIME, b"")) == 4:
            return int.from_bytes(options[_LEASE_TIME])


def _options(data: bytes) -> dict[int, bytes]:
    options = {}
    while len(data) >= 2 and data[0] != _END:
        if data[0] == _PAD:
            data = data[1:]
        else:
            end = 2 + data[1]
            options[data[0]] = data[2:end]
            data = data[end:]
    return options
