"""Writes nftables in the calling thread's network namespace. Blocking."""

from __future__ import annotations

import socket
import struct
from typing import Final

from ovnbridge.node.linux import commands

_NETLINK_NETFILTER: Final = 12
_GET_GENERATION: Final = struct.pack("=IHHIIBBH", 20, 10 << 8 | 16, 1, 0, 0, 0, 0, 0)
"""The request NFT_MSG_GETGEN. The first attribute of its reply is the generation."""


def load(script: str) -> None:
    """Run a script as one transaction. Raises OSError."""
    commands.run("nft", "-f", "-", stdin=script)


def generation() -> int:
    """Return the number that the kernel increments with each transaction. Raises OSError."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER) as sock:
        sock.settimeout(5)
        sock.send(_GET_GENERATION)
        return int.from_bytes(sock.recv(4096)[24:28])
