"""A flow of packets between two pods: `flow.py send|receive tcp|udp ADDRESS [WARM]`. The receiver prints Mbit/s.

The receiver leaves out the first second (`WARM` of them), in which TCP finds its speed, and measures the next two.
"""

from __future__ import annotations

import socket
import sys
import time
from pathlib import Path

PORT = 9000
MEASURED = 2.0
SIZE = 1200
UDP_MEGABITS = 30


def receive(kind: socket.SocketKind, warm: float) -> float:
    """Megabits a second."""
    with socket.socket(socket.AF_INET, kind) as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        server.bind(("0.0.0.0", PORT))
        server.settimeout(20)
        source = server
        if kind == socket.SOCK_STREAM:
            server.listen()
            source, _ = server.accept()
        source.settimeout(5)
        source.recv(1 << 16)
        read_for(source, warm)
        begin, before = time.monotonic(), arrived()
        count = read_for(source, MEASURED)
        # After a loss TCP hands over at once what came behind the gap, and that may have arrived before `begin`.
        return min(count, arrived() - before) * 8 / (time.monotonic() - begin) / 1e6


def read_for(source: socket.socket, seconds: float) -> int:
    """Reads for so long; returns the number of bytes."""
    end, count = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        count += len(source.recv(1 << 16))
    return count


def arrived() -> int:
    """Bytes that the pod's interface has received, with headers."""
    return int(Path("/proc/self/net/dev").read_text().partition(" eth0:")[2].split()[0])


def send(kind: socket.SocketKind, address: str, warm: float) -> None:
    """As fast as TCP can; UDP at a steady rate above each limit."""
    with socket.socket(socket.AF_INET, kind) as client:
        client.connect((address, PORT))
        begin, sent = time.monotonic(), 0
        try:
            while (passed := time.monotonic() - begin) < warm + MEASURED + 1:
                if kind == socket.SOCK_STREAM:
                    client.send(bytes(1 << 14))
                elif sent * 8 < passed * UDP_MEGABITS * 1e6:
                    sent += client.send(bytes(SIZE))
                else:
                    time.sleep(0.001)
        except OSError:  # the receiver has seen enough
            return


if __name__ == "__main__":
    role, protocol, address = sys.argv[1:4]
    seconds = float(sys.argv[4]) if len(sys.argv) > 4 else 1.0
    chosen = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    if role == "send":
        send(chosen, address, seconds)
    else:
        print(receive(chosen, seconds))
