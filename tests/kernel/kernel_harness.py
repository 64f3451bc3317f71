"""Servers, Services and HTTP requests for labs on the kernel datapath."""

from __future__ import annotations

from tests.support.manifests import pod
from tests.support.traffic import PATIENCE
from tests.support.waiting import until

NODES = {f"node{n}": (f"172.30.0.10{n}", f"fd00:172:30::10{n}") for n in (1, 2, 3)}
OUTSIDE = ("203.0.113.10", "2001:db8:113::10")
CLUSTER_PORT, LOCAL_PORT = 30080, 30081
SERVER = """
import socket, sys
server = socket.create_server(("", 80), family=socket.AF_INET6, dualstack_ipv6=True)
while True:
    connection, peer = server.accept()
    with connection:
        connection.recv(999)
        connection.sendall(f"HTTP/1.0 200 OK\\r\\n\\r\\n{sys.argv[1]} {peer[0].removeprefix('::ffff:')}\\n".encode())
"""


def server(name, node):
    command = ["/usr/bin/python3", "-c", SERVER, name]
    return pod(name, node, labels={"app": "server", "name": name}, container={"image": "python", "command": command})


def service(name, selector, node_port=0, **spec):
    port = {"port": 80, **({"nodePort": node_port} if node_port else {})}
    spec |= {"type": "NodePort" if node_port else "ClusterIP", "ipFamilyPolicy": "RequireDualStack"}
    spec |= {"selector": selector, "ports": [port]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


async def run(lab, place, *command, timeout=30):
    if place in (*NODES, "outside", "fabric"):
        return await lab.node_exec(place, *command, check=False, timeout=timeout)
    return await lab.exec(place, *command, check=False, timeout=timeout)


async def ask(lab, place, address, port=80, times=1):
    """The answers to some HTTP requests, each in a new connection, as lists of words."""
    url = f"http://[{address}]:{port}/" if ":" in address else f"http://{address}:{port}/"
    done = await run(lab, place, "curl", "-sg", "--noproxy", "*", "--max-time", "5", *[url] * times)
    return [line.split() for line in done.stdout.splitlines()]


async def answered(lab, place, address, port=80):
    """The first answer, once OVN has the flows for it."""
    return (await until(lambda: ask(lab, place, address, port), f"{place} reaches {address}:{port}", PATIENCE / 3))[0]
