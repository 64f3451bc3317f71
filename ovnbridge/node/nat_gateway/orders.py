"""Sends an order to the program in a gateway pod, and reads its answer. Blocking, inside the pod."""

from __future__ import annotations

import socket
from typing import Final

from ovnbridge.model.nat_gateway import SOCKET, Order, Standing, decode, encode
from ovnbridge.programs import ToolError

_SECONDS: Final = 10.0
_LONGEST_ANSWER: Final = 4096


class NotRunning(ToolError):
    """No program listens in the pod."""


def send(order: Order) -> Standing:
    """Return the program's state after it has carried out an order. Raises ToolError or OSError."""
    with socket.socket(socket.AF_UNIX) as sock:
        sock.settimeout(_SECONDS)
        try:
            sock.connect(SOCKET)
        except ConnectionRefusedError:
            raise NotRunning("its container does not run yet, or has exited: see the pod's log") from None
        sock.sendall(f"{encode(order)}\n".encode())
        with sock.makefile(errors="replace") as answer:
            standing = decode(answer.readline(_LONGEST_ANSWER), Standing)
    if standing is None or standing.problem:
        raise ToolError(standing.problem if standing else "its container gave no valid answer: see the pod's log")
    return standing
