"""Checks gateway reachability and detects duplicate addresses. A check ends at the first reply.

For pods, `cni/connect` resolves the gateway inside the sandbox, which also fills the pod's neighbour table. For `ovn0`,
`host` sends ICMP echo requests.
"""

from __future__ import annotations

import asyncio
import os
import random
import socket
import struct
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from typing import Any, Final

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_REQUEST
from pyroute2.netlink.rtnl import RTM_NEWADDR, RTM_NEWNEIGH

from ovnbridge.node.linux import netlink, netlink_socket, netns, packets, veth
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netlink import NUD_REACHABLE
from ovnbridge.node.linux.netlink_socket import Netlink
from ovnbridge.retry import wait_for_event

RETRY_SECONDS: Final = 1.0
_DETECTION_SECONDS: Final = 5.0
_IPV6_ADDRESS_GROUP: Final = 0x100
_FIRST_PAUSES: Final = (0.1, 0.2, 0.4)
_ECHO_IDENTIFIER: Final = 0x6F62
_PROBES: Final = 3
# The times of RFC 5227, 1.1.
_PROBE_WAIT = 1.0
_PROBE_MIN = 1.0
_PROBE_MAX = 2.0
_ANNOUNCE_WAIT = 2.0
_LINK_AND_STATE: Final = struct.Struct("=4xiH")
"""The start of a neighbour message (`struct ndmsg`)."""
_PACKET_INFO: Final = struct.Struct("=16xI")
"""`struct in6_pktinfo`, with any source address."""
_USABLE: Final = NUD_REACHABLE | 0x08 | 0x10 | netlink.NUD_PERMANENT  # reachable, delay, probe, permanent


@asynccontextmanager
async def _readable(sock: socket.socket) -> AsyncIterator[asyncio.Event]:
    """Yield an event that is set when the socket is readable."""
    loop = asyncio.get_running_loop()
    event = asyncio.Event()
    sock.setblocking(False)
    loop.add_reader(sock.fileno(), event.set)
    try:
        yield event
    finally:
        loop.remove_reader(sock.fileno())


async def gateways_answer(
    kernel: Kernel, path: str, index: int, gateways: Iterable[str], *, tries: int
) -> dict[str, int]:
    """Resolve gateways inside a sandbox. Return those that did not reply, with the number of attempts.

    The first retries are quick, so that one lost packet does not delay the pod by a second.
    """
    missing = dict.fromkeys(gateways, 0)
    if not missing:
        return missing
    sock, echo = await kernel.run(veth.neighbour_sockets, path)
    with sock, echo:
        async with _readable(sock.socket) as event:
            for attempt in range(tries):
                for gateway in missing:
                    missing[gateway] += 1
                _solicit(sock, echo, index, missing)
                pause = _FIRST_PAUSES[attempt] if attempt < len(_FIRST_PAUSES) else RETRY_SECONDS
                await _until_answered(sock, event, index, missing, pause)
                if not missing:
                    break
    return missing


def _solicit(sock: Netlink, echo: socket.socket, index: int, missing: dict[str, int]) -> None:
    """Trigger neighbour resolution, and request the current neighbour table.

    IPv6 is triggered with a packet. Otherwise the kernel solicits from the link-local address, which is tentative for a
    second or two. The packet names the interface, because an earlier one can have a route to the same gateway.
    """
    for gateway, tries in missing.items():
        if tries > 1:  # the kernel would retry only after a second
            _send(sock, netlink.forget_neighbour(index, gateway), NLM_F_REQUEST)
        if ":" in gateway:
            try:
                through = (socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, _PACKET_INFO.pack(index))
                echo.sendmsg([packets.echo_request(6, _ECHO_IDENTIFIER, 1)], [through], 0, (gateway, 0))
            except OSError:  # no route or no buffer yet; the next attempt retries
                continue
        else:
            _send(sock, netlink.use_neighbour(index, gateway), NLM_F_REQUEST | NLM_F_CREATE)
    for family in {netlink.family(gateway) for gateway in missing}:
        _send(sock, netlink.get_neighbours(family), NLM_F_REQUEST | NLM_F_DUMP)


def _send(sock: Netlink, message: Any, flags: int) -> None:
    message["header"]["flags"] = flags
    message.encode()
    try:
        sock.socket.send(message.data)
    except BlockingIOError:
        return  # the next attempt retries


async def _until_answered(
    sock: Netlink, event: asyncio.Event, index: int, missing: dict[str, int], seconds: float
) -> None:
    deadline = asyncio.get_running_loop().time() + seconds
    while missing:
        _read_neighbours(sock, index, missing)
        left = deadline - asyncio.get_running_loop().time()
        if not missing or left <= 0 or not await wait_for_event(event, left):
            return
        event.clear()


def _read_neighbours(sock: Netlink, index: int, missing: dict[str, int]) -> None:
    while True:
        try:
            data = sock.socket.recv(1 << 16)
        except BlockingIOError:
            return
        except OSError:  # ENOBUFS: notifications were lost; the next attempt dumps the table again
            return
        for kind, flags, sequence, payload in netlink_socket.split(data):
            if kind != RTM_NEWNEIGH:
                continue
            link, state = _LINK_AND_STATE.unpack_from(payload)
            if missing and link == index and state & _USABLE:  # filter first, because decoding is slow
                missing.pop(netlink_socket.decode(kind, flags, sequence, payload).get_attr("NDA_DST"), None)


def _packet_socket(path: str, interface: str) -> socket.socket:
    with netns.entered(path):
        sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    sock.bind((interface, packets.ETH_ARP))
    return sock


async def address_conflict(kernel: Kernel, path: str, interface: str, mac: str, ip: str) -> str | None:
    """Return the MAC of another host that uses the IPv4 address, or None. Sends RFC 5227 probes for 4-7 s."""
    sock = await kernel.run(_packet_socket, path, interface)
    try:
        async with _readable(sock) as event:
            await asyncio.sleep(random.uniform(0, _PROBE_WAIT))
            for attempt in range(_PROBES):
                sock.send(packets.arp_request(mac, sender="0.0.0.0", target=ip))
                last = attempt == _PROBES - 1
                pause = _ANNOUNCE_WAIT if last else random.uniform(_PROBE_MIN, _PROBE_MAX)
                conflict = await _listen(sock, event, pause, mac, ip)
                if conflict is not None:
                    return conflict
    finally:
        kernel.later(sock.close)
    return None


async def _listen(sock: socket.socket, event: asyncio.Event, seconds: float, mac: str, ip: str) -> str | None:
    deadline = asyncio.get_running_loop().time() + seconds
    while (left := deadline - asyncio.get_running_loop().time()) > 0:
        if not await wait_for_event(event, left):
            return None
        event.clear()
        while True:
            try:
                frame = sock.recv(2048)
            except BlockingIOError:
                break
            conflict = packets.arp_conflict(frame, own_mac=mac, ip=ip)
            if conflict is not None:
                return conflict
    return None


async def ping(ip: str, *, interface: str, tries: int) -> bool:
    """Ping once a second, and return whether a reply came. Raises OSError if the last request cannot be sent."""
    version = 6 if ":" in ip else 4
    family = socket.AF_INET6 if version == 6 else socket.AF_INET
    protocol = socket.IPPROTO_ICMPV6 if version == 6 else socket.IPPROTO_ICMP
    identifier = int.from_bytes(os.urandom(2), "big")
    with socket.socket(family, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode() + b"\0")
        async with _readable(sock) as event:
            for sequence in range(1, tries + 1):
                try:
                    sock.sendto(packets.echo_request(version, identifier, sequence), (ip, 0))
                except OSError:  # the link is down, or neighbour resolution failed
                    if sequence == tries:
                        raise
                if await _wait_for_echo(sock, event, version, identifier):
                    return True
    return False


async def _wait_for_echo(sock: socket.socket, event: asyncio.Event, version: int, identifier: int) -> bool:
    deadline = asyncio.get_running_loop().time() + RETRY_SECONDS
    while (left := deadline - asyncio.get_running_loop().time()) > 0:
        if not await wait_for_event(event, left):
            return False
        event.clear()
        while True:
            try:
                packet = sock.recv(2048)
            except BlockingIOError:
                break
            if packets.is_echo_reply(version, packet, identifier):
                return True
    return False


def _address_socket(path: str) -> Netlink:
    with netns.entered(path):
        return Netlink(groups=_IPV6_ADDRESS_GROUP)


async def duplicate_addresses(kernel: Kernel, path: str, index: int) -> list[str]:
    """Wait up to 5 s for IPv6 DAD on a link. Return the addresses that failed it or are still tentative."""
    sock = await kernel.run(_address_socket, path)
    deadline = asyncio.get_running_loop().time() + _DETECTION_SECONDS
    with sock:
        async with _readable(sock.socket) as event:
            while True:
                states = await kernel.run(_address_flags, path, index)
                failed = [ip for ip, flags in states.items() if flags & netlink.IFA_F_DADFAILED]
                tentative = [ip for ip, flags in states.items() if flags & netlink.IFA_F_TENTATIVE]
                left = deadline - asyncio.get_running_loop().time()
                if failed or not tentative or left <= 0:
                    return failed or tentative
                await wait_for_event(event, left)
                event.clear()
                _drain(sock.socket)


def _address_flags(path: str, index: int) -> dict[str, int]:
    with netns.entered(path), Netlink() as inside:
        return {
            message.get_attr("IFA_ADDRESS"): message.get_attr("IFA_FLAGS") or message["flags"]
            for message in inside.dump(netlink.get_addresses(), reply=RTM_NEWADDR)
            if message["index"] == index and message["family"] == socket.AF_INET6 and message["scope"] == 0
        }


def _drain(sock: socket.socket) -> None:
    while True:
        try:
            sock.recv(1 << 16)
        except OSError:
            return
