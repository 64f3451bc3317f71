"""The TCP server and client that `upgrade.py` runs in pods. Each answers a line of its input with a line of JSON.

`server` echoes. `client BUSY` keeps one connection to the busy server in use, and keeps opening new ones to it.
The request `first ADDRESS` makes it connect to another server, for which the kernel has no datapath flow.
"""

from __future__ import annotations

import contextlib
import json
import socket
import socketserver
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Iterator

PORT = 7
PAUSE_SECONDS = 0.2
ATTEMPT_SECONDS = 0.5
"""A connection attempt is repeated after this time, because TCP's growing backoff would hide when the path works."""


class Echo(socketserver.BaseRequestHandler):
    """Returns what it receives."""

    def handle(self) -> None:
        """Serve one connection."""
        with contextlib.suppress(OSError):
            while data := self.request.recv(99):
                self.request.sendall(data)


class Client:
    """Records the longest wait of each kind of connection."""

    def __init__(self) -> None:
        self._measurements: dict[str, float] = defaultdict(float)
        self._lock = threading.Lock()

    def take_measurements(self) -> dict[str, float]:
        """Return the measurements since the previous call."""
        with self._lock:
            taken = {"broken_connections": 0, **self._measurements}
            self._measurements.clear()
        return taken

    @contextlib.contextmanager
    def _timed(self, name: str) -> Iterator[None]:
        began = time.monotonic()
        yield
        seconds = round(time.monotonic() - began, 2)
        with self._lock:
            self._measurements[name] = max(self._measurements[name], seconds)

    def connect(self, host: str, name: str) -> None:
        """Open one connection, and record the wait under a name."""
        with self._timed(name):
            while True:
                with contextlib.suppress(OSError), socket.create_connection((host, PORT), ATTEMPT_SECONDS):
                    return

    def keep_connecting(self, host: str) -> None:
        """Open connections for ever."""
        while True:
            self.connect(host, "new_connection_s")
            time.sleep(PAUSE_SECONDS)

    def keep_talking(self, host: str) -> None:
        """Use one connection until it breaks, and then the next."""
        while True:
            with contextlib.suppress(OSError), socket.create_connection((host, PORT)) as connection:
                while self._round_trip(connection):
                    time.sleep(PAUSE_SECONDS)
            with self._lock:
                self._measurements["broken_connections"] += 1

    def _round_trip(self, connection: socket.socket) -> bool:
        with self._timed("open_connection_s"):
            connection.sendall(b".")
            return bool(connection.recv(1))


def serve() -> None:
    """Echo until the input ends."""
    socketserver.ThreadingTCPServer.daemon_threads = True
    server = socketserver.ThreadingTCPServer(("", PORT), Echo)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    for _ in sys.stdin:
        print("{}", flush=True)


def measure(busy: str) -> None:
    """Answer `measurements` with those since the previous such request, and `first` once it has connected."""
    client = Client()
    client.connect(busy, "new_connection_s")
    for loop in (client.keep_connecting, client.keep_talking):
        threading.Thread(target=loop, args=(busy,), daemon=True).start()
    for request in sys.stdin:
        if request.startswith("first "):
            client.connect(request.split()[1], "first_connection_s")
            print("{}", flush=True)
        else:
            print(json.dumps(client.take_measurements()), flush=True)


if __name__ == "__main__":
    if sys.argv[1] == "server":
        serve()
    else:
        measure(sys.argv[2])
