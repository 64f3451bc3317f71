"""Finds out whether a process of the host listens on a port."""

from __future__ import annotations

import errno
import socket
from typing import Final

_TYPES: Final = {"TCP": socket.SOCK_STREAM, "UDP": socket.SOCK_DGRAM}


def is_bound(protocol: str, port: int) -> bool:
    """Return whether a TCP or UDP port is taken at any address of either family."""
    if protocol not in _TYPES:
        return False
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            with socket.socket(family, _TYPES[protocol]) as trial:
                if protocol == "TCP":  # A closed server's connections in TIME_WAIT do not count.
                    trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                trial.bind(("", port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return True
    return False
