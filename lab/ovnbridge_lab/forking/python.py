"""Takes the place of Python in a command line: `python -IS …/python.py SOCKET -m MODULE ARGUMENT…`.

The fork server runs the module with this process's namespaces, files, directory and environment. This process waits
for it, and ends with its status. It imports only the standard library, so that it starts at once.
"""

import json
import os
import socket
import sys


def main() -> int:
    """Send the `Request` of `request.py`, and return the exit status as a shell would report it."""
    server, _, module, *arguments = sys.argv[1:]
    request = {"module": module, "arguments": arguments, "environment": dict(os.environ), "directory": os.getcwd()}
    namespaces = [os.open(f"/proc/self/ns/{kind}", os.O_RDONLY) for kind in ("pid", "mnt", "net", "uts")]
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
        connection.connect(server)
        socket.send_fds(connection, [json.dumps(request).encode()], [0, 1, 2, *namespaces])
        connection.recv(16)  # the pid
        status = int(connection.recv(16) or 1)
    return status if status >= 0 else 128 - status


if __name__ == "__main__":
    sys.exit(main())
