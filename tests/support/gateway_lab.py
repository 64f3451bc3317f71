"""Networks, probes and open connections for the lab tests of both kinds of gateway."""

from __future__ import annotations

import asyncio
import json
from contextlib import AsyncExitStack, asynccontextmanager

from ovnbridge_lab import Network
from ovnbridge_lab.processes import SLOWDOWN

OUTSIDE = ("203.0.113.10", "2001:db8:113::10")
SOCKET = "/run/openvswitch/kube-ovn-daemon.sock"
DUAL_STACK = Network(
    pods="10.16.0.0/16,fd00:10:16::/112",
    join="100.64.0.0/16,fd00:100:64::/112",
    services="10.96.0.0/12,fd00:10:96::/112",
)
_SERVER = """
import socket, sys, threading
server = socket.create_server(("", 8080), family=socket.AF_INET6, dualstack_ipv6=True)
def echo(client):
    while data := client.recv(100):
        client.sendall(data)
def serve():
    while True:
        threading.Thread(target=echo, args=(server.accept()[0],), daemon=True).start()
threading.Thread(target=serve, daemon=True).start()
print("listening", flush=True)
sys.stdin.read()
"""
_CLIENT = """
import socket, sys
servers = [socket.create_connection((host, sys.argv[1]), timeout=60) for host in sys.argv[2:]]
while True:
    for server in servers:
        server.sendall(b"x")
    print(*(server.recv(1).decode() for server in servers), flush=True)
    if not sys.stdin.readline():
        break
"""


def attachment(name, namespace="default", **config):
    meta = {"name": name, "namespace": namespace}
    spec = {"config": json.dumps({"cniVersion": "0.3.1", **config})}
    return {"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition", "metadata": meta, "spec": spec}


def macvlan(name, namespace="default"):
    ipam = {"type": "kube-ovn", "server_socket": SOCKET, "provider": f"{name}.{namespace}"}
    return attachment(name, namespace, type="macvlan", master="eth1", ipam=ipam)


def url(host, port=80):
    return f"http://[{host}]:{port}/" if ":" in host else f"http://{host}:{port}/"


async def seen(lab, pod, family=0, namespace="default"):
    """Return the source address that the outside host sees, or ""."""
    command = ("curl", "-sg", "--noproxy", "*", "-m", str(2 * SLOWDOWN), url(OUTSIDE[family]))
    return (await lab.exec(pod, *command, namespace=namespace, check=False, timeout=60 * SLOWDOWN)).stdout.strip()


@asynccontextmanager
async def python(lab, place, *arguments):
    """Run a script on the outside host or in a pod, from its first line of output until the block ends."""
    prefix = await (lab.remote.in_machine(place) if place == "outside" else lab.pod_prefix(place))
    pipe = asyncio.subprocess.PIPE
    child = await asyncio.create_subprocess_exec(*prefix, "/usr/bin/python3", "-c", *arguments, stdin=pipe, stdout=pipe)
    try:
        assert await child.stdout.readline()
        yield child
    finally:
        child.stdin.close()
        await child.wait()


@asynccontextmanager
async def open_connections(lab, servers, *clients):
    """Yield a check that TCP connections carry data. Each client is a place, a port, and an address of each family.

    The `servers` listen on port 8080.
    """
    async with AsyncExitStack() as stack:
        for place in servers:
            await stack.enter_async_context(python(lab, place, _SERVER))
        children = [
            await stack.enter_async_context(python(lab, place, _CLIENT, str(port), *hosts))
            for place, port, hosts in clients
        ]

        async def carry():
            for child in children:
                child.stdin.write(b"\n")
                assert await child.stdout.readline() == b"x x\n"

        await asyncio.sleep(1)  # conntrackd sends the entries asynchronously
        yield carry
