"""A megabyte there and back over TCP, between pods and machines of a lab."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

from ovnbridge_lab import Lab
from ovnbridge_lab.processes import complete

ECHO_PORT = 8080
_SERVER = f"""
import socket, sys, threading
server = socket.create_server(("", {ECHO_PORT}), family=socket.AF_INET6, dualstack_ipv6=True)
def serve():
    while True:
        client, address = server.accept()
        with client:
            client.sendall(client.makefile("rb").read(10**6) + address[0].removeprefix("::ffff:").encode())
threading.Thread(target=serve, daemon=True).start()
print(flush=True)
sys.stdin.read()
"""
_CLIENT = """
import os, socket, sys
server, sent = socket.create_connection((sys.argv[1], sys.argv[2]), timeout=20), os.urandom(10**6)
server.sendall(sent)
answer = server.makefile("rb")
assert answer.read(10**6) == sent
print(answer.read().decode())
"""


async def _python(lab: Lab, place: str) -> tuple[str, ...]:
    machine = place in (*lab.node_names, "outside", "fabric")
    return (*await (lab.remote.in_machine(place) if machine else lab.pod_prefix(place)), "/usr/bin/python3", "-c")


@contextlib.asynccontextmanager
async def echoing(lab: Lab, place: str) -> AsyncIterator[None]:
    """The server, in a pod or on a machine."""
    pipe = asyncio.subprocess.PIPE
    server = await asyncio.create_subprocess_exec(*await _python(lab, place), _SERVER, stdin=pipe, stdout=pipe)
    assert server.stdin is not None
    assert server.stdout is not None
    try:
        assert await server.stdout.readline() == b"\n"
        yield
    finally:
        server.stdin.close()
        await server.wait()


async def megabyte(lab: Lab, place: str, address: str, port: int = ECHO_PORT) -> str:
    """Send it from a pod or machine, and see all of it come back. Returns the address that the server saw."""
    done = await complete((*await _python(lab, place), _CLIENT, address, str(port)), timeout=60)
    assert done.returncode == 0, f"{place} to {address}: {done.stderr}"
    return done.stdout.strip()
