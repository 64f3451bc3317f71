"""Makes the ends of a TCP connection that a migration has ended send a packet, which then gets its reset.

**The problem.** A reset needs the connection's sequence number, so a node can only answer a packet with one. A client
that waits for data sends none, and would wait for ever.

**The invariant.** The guest, and each client of the guest, gets an acknowledgement with a wrong sequence number. TCP
answers that with the right one (RFC 9293, section 3.10.7.4). The guest's goes straight to its port, because a conntrack
zone on the way would learn the wrong number, and then drop the answer.

**Example.** A guest downloads through `natOutgoing`, and migrates. The target sends it a segment from the server's
address. The guest's answer meets the closed entry, and the download fails at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from ovnbridge.model.address import valid_mac
from ovnbridge.node.compile.machines import ENDED
from ovnbridge.node.compile.pod_interfaces import Interface
from ovnbridge.node.linux import commands, host_conntrack, netlink, packets
from ovnbridge.node.linux.conntrack import Ends, opposite
from ovnbridge.node.linux.host_conntrack import HostEntry
from ovnbridge.node.names import INTEGRATION_BRIDGE

_SENDER: Final = bytes.fromhex("02 00 00 00 00 01")
"""Any unicast address passes the launcher's bridge."""
_BOTH_MACS: Final = 12
_PAUSES: Final = (0.0, 1.0, 2.0, 4.0, 8.0)
"""A segment or its answer can be lost. And a guest's answer meets its closed entry only once OVN routes it there."""


async def provoke_guest(copies: Iterable[HostEntry], plugged: Callable[[], Mapping[int, Interface]]) -> None:
    """Send the guest segments for its closed entries. `plugged` returns its interfaces by port. Raises OSError."""
    ended = [entry for entry in copies if entry.is_closed]
    for pause in _PAUSES if ended else ():
        await asyncio.sleep(pause)
        for ofport, interface in plugged().items():
            await _send_to_port(ended, ofport, interface)


async def _send_to_port(entries: Iterable[HostEntry], ofport: int, interface: Interface) -> None:
    own = [entry for entry in entries if entry.original.source in interface.addresses]
    if not own or not valid_mac(interface.mac):
        return
    macs = packets.mac_bytes(interface.mac) + _SENDER
    frames = (macs + _frame(opposite(entry.original))[_BOTH_MACS:] for entry in own)
    lines = (f"packet-out in_port=controller packet={frame.hex()} actions=output:{ofport}" for frame in frames)
    await commands.ofctl("bundle", INTEGRATION_BRIDGE, "-", text="\n".join(lines))


async def provoke_clients(entries: Sequence[HostEntry]) -> None:
    """Send segments through the host's routes to the senders of closed entries. Raises OSError."""
    for pause in _PAUSES if entries else ():
        await asyncio.sleep(pause)
        present = await host_conntrack.translating_to((entry.protocol, entry.translated) for entry in entries)
        ended = [entry for entry in present if entry.mark & ENDED]  # A client can reconnect from the same port.
        await asyncio.to_thread(_send, [opposite(entry.original) for entry in ended])
        await host_conntrack.prolong(ended)  # A segment shortens its entry's timeout, even if it is lost.


def _frame(ends: Ends) -> bytes:
    return packets.empty_segment(socket.IPPROTO_TCP, ends)


def _send(segments: Sequence[Ends]) -> None:
    for ends in segments:
        raw = socket.socket(netlink.family(ends.source), socket.SOCK_RAW, socket.IPPROTO_RAW)
        with raw, contextlib.suppress(OSError):  # One client may have no route.
            raw.sendto(_frame(ends)[packets.ETHERNET_HEADER :], socket.MSG_DONTWAIT, (ends.destination, 0))
