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
from ovnbridge.node.linux import packets

_INTERVAL_SECONDS: Final = 1.0
_MISSES: Final = 3


async def watch(external: Side, report: Callable[[bool], None]) -> None:
    """Report after each request whether the uplink works. A gateway that never answered counts as working."""
    pairs = [(own, to) for own in external.addresses for to in external.gateways if host_family(own) == host_family(to)]
    if not pairs:
        return
    own, gateway = pairs[0]
    version = host_family(own) or 4
    family, protocol = (
        (socket.AF_INET, socket.IPPROTO_ICMP) if version == 4 else (socket.AF_INET6, socket.IPPROTO_ICMPV6)
    )
    identifier, answered, misses = os.getpid() & 0xFFFF, False, 0
    with socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol) as sock:
        sock.bind((own, 0))
        while True:
            with contextlib.suppress(OSError):
                sock.sendto(packets.echo_request(version, identifier, 0), (gateway, 0))
            await asyncio.sleep(_INTERVAL_SECONDS)
            misses += 1
            with contextlib.suppress(OSError):
                while True:
                    data, sender = sock.recvfrom(256)
                    if sender[0] == gateway and packets.is_echo_reply(version, data, identifier):
                        answered, misses = True, 0
            report(not answered or misses < _MISSES)
