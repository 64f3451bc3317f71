"""Listens on TCP ports of this node for a while, so that `ovnbridge migrate` can try them from the other nodes.

The arguments are the ports. A refused connection would prove nothing, because a firewall can refuse too. The output is
JSON: `taken` has the ports that another program uses, and `pid` the process that listens on the others.
"""

from __future__ import annotations

import json
import os
import socket
import sys
import time
from typing import Final

_SECONDS: Final = 300
_BACKLOG: Final = 4096
"""The kernel completes each connection, so the process accepts none."""


def _listener(port: int) -> socket.socket:
    if socket.has_dualstack_ipv6():
        return socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True, backlog=_BACKLOG)
    return socket.create_server(("", port), backlog=_BACKLOG)


def main() -> None:
    """Leave a process behind that listens."""
    listeners = []
    taken = []
    for port in map(int, sys.argv[1:]):
        try:
            listeners.append(_listener(port))
        except OSError:
            taken.append(port)
    if pid := os.fork():
        print(json.dumps({"taken": taken, "pid": pid}))
        return
    os.setsid()
    os.closerange(0, 3)
    time.sleep(_SECONDS)


if __name__ == "__main__":
    main()
