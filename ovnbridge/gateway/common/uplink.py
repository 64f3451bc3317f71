"""Detects the loss of the external network with ICMP echo requests to its gateway."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections.abc import Callable
from typing import Final

from ovnbridge.model.address import host_family
from ovnbridge.model.egress_plan import Side
from ovnbridge.node.linux import interfaces, netlink, packets

_INTERVAL_SECONDS: Final = 1.0
_MISSES: Final = 3
_ICMP: Final = {4: socket.IPPROTO_ICMP, 6: socket.IPPROTO_ICMPV6}


async def watch(external: Side, report: Callable[[bool], None], *, optional: bool = False) -> None:
    """Report after each request whether the uplink works.

    A gateway that has never answered may filter ICMP. It then counts as working while it answers ARP or neighbour
    discovery, or always if it is `optional`.
    """
    pairs = []
    for host in external.addresses:
        pairs += [(host, gateway) for gateway in external.gateways if host_family(host) == host_family(gateway)]
    if not pairs:
        return
    source, gateway = pairs[0]
    version = host_family(source) or 4
    has_answered = False
    misses = 0
    with socket.socket(netlink.family(source), socket.SOCK_RAW | socket.SOCK_NONBLOCK, _ICMP[version]) as sock:
        sock.bind((source, 0))
        while True:
            if await _answers(sock, version, gateway):
                has_answered = True
                misses = 0
            elif not has_answered and (optional or interfaces.is_resolved(gateway)):
                misses = 0
            else:
                misses += 1
            report(misses < _MISSES)


async def _answers(sock: socket.socket, version: int, gateway: str) -> bool:
    """Send one request, wait for an interval, and return whether a reply has come."""
    identifier = os.getpid() & 0xFFFF
    with contextlib.suppress(OSError):
        sock.sendto(packets.echo_request(version, identifier, 0), (gateway, 0))
    await asyncio.sleep(_INTERVAL_SECONDS)
    has_reply = False
    with contextlib.suppress(OSError):  # The loop ends when the socket is empty.
        while True:
            data, (sender, *_) = sock.recvfrom(256)
            has_reply |= sender == gateway and packets.is_echo_reply(version, data, identifier)
    return has_reply
