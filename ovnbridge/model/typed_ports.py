"""Reads a port as people type it: `tcp 80`, `tcp/80`, `80/tcp` or `80`."""

from __future__ import annotations

from typing import Final

PROTOCOLS: Final = ("tcp", "udp", "sctp")


def split(text: str) -> tuple[str, str]:
    """Return the protocol, or "", and the port's number or name. Neither is checked."""
    protocol, _, port = "/".join(text.lower().split()).rpartition("/")
    return (port, protocol) if protocol and port in PROTOCOLS and protocol not in PROTOCOLS else (protocol, port)
