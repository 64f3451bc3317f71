"""Makes the ends of a TCP connection that a migration has ended send a packet, which then gets its reset.

**The problem.** A reset needs the connection's sequence number, so a node can only answer a packet with one. A client
that waits for data sends none, and would wait for ever.

**The invariant.** The guest, and each client of the guest, gets one acknowledgement with a wrong sequence number. TCP
answers that with the right one (RFC 9293, section 3.10.7.4).

**Example.** A guest downloads through `natOutgoing`, and migrates. The target sends it a segment from the server's
address. The guest's answer meets the closed entry, and the download fails at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Iterable, Sequence

from ovnbridge.node.linux import netlink, packets
from ovnbridge.node.linux.conntrack import Ends, opposite
from ovnbridge.node.linux.host_conntrack import HostEntry


async def provoke(entries: Iterable[HostEntry]) -> None:
    """Send a segment to the sender of each closed entry. The node routes it as the entry's reply. Raises OSError."""
    if segments := [opposite(entry.original) for entry in entries if entry.is_closed]:
        await asyncio.to_thread(_send, segments)


def _send(segments: Sequence[Ends]) -> None:
    for ends in segments:
        with socket.socket(netlink.family(ends.source), socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
            packet = packets.empty_segment(socket.IPPROTO_TCP, ends)[packets.ETHERNET_HEADER :]
            with contextlib.suppress(OSError):  # One client may have no route.
                raw.sendto(packet, socket.MSG_DONTWAIT, (ends.destination, 0))
