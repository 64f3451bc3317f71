"""Servers and clients for packet tests.

A place is a machine of the lab (`outside`, `fabric`, `node1`), or a pod as `name` or `namespace/name`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal

import pytest
from ovnbridge_lab import Network
from ovnbridge_lab.processes import SLOWDOWN

from tests.support import manifests
from tests.support.waiting import until

PATIENCE = 30
"""The seconds that a test waits for something to start working. `until` and the lab multiply them in a guest."""
SCALED_PATIENCE = round(PATIENCE * SLOWDOWN)
"""The same for asyncio, pytest and other programs, which do not know of the guest."""
SILENCE = round(2 * SLOWDOWN)
"""The seconds after which a client counts a request as unanswered."""
DUAL_STACK = Network(
    pods="10.16.0.0/16,fd00:10:16::/112",
    join="100.64.0.0/16,fd00:100:64::/112",
    services="10.96.0.0/12,fd00:10:96::/112",
)
FAMILIES = pytest.mark.parametrize("family", [0, 1], ids=["IPv4", "IPv6"])
ECHO_PORT = 7
EVPN_HOSTS = ("red-host", "blue-host", "segment-host")

SERVER = f"""
import socket, sys, threading

def identity(peer):
    return f"{{sys.argv[1]}} {{peer[0].removeprefix('::ffff:')}}\\n".encode()

def serve_udp():
    udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    udp.bind(("::", 80))
    while True:
        request, peer = udp.recvfrom(65535)
        size = int(request.strip() or 0)
        udp.sendto(identity(peer).ljust(size), peer)

def answer_http(connection, peer):
    with connection:
        connection.recv(999)
        connection.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + identity(peer))

def echo(connection, peer):
    while data := connection.recv(999):
        connection.sendall(data)

def serve_tcp(port, handler):
    listener = socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)
    while True:
        threading.Thread(target=handler, args=listener.accept()).start()

threading.Thread(target=serve_udp).start()
threading.Thread(target=serve_tcp, args=({ECHO_PORT}, echo)).start()
serve_tcp(80, answer_http)
"""
"""Answers HTTP and UDP on port 80 with its name and the client's address. A UDP request is the size of the answer."""

_ECHO_CLIENT = """
import select, socket, sys

connection = socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=float(sys.argv[3]))
connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
received = b""
for line in sys.stdin.buffer:
    connection.sendall(line)
    patience = float(line.split()[1])
    while not received.endswith(line) and select.select([connection], [], [], patience)[0]:
        received += connection.recv(999)
    print(received.endswith(line), flush=True)
"""


def namespace(name, annotations=None):
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "annotations": annotations or {}}}


def server(place, node, subnet="", addresses=(), **annotations):
    """Return a pod that runs `SERVER`. It has the label `name`."""
    space, _, name = place.rpartition("/")
    if addresses:
        annotations["ip_address"] = ",".join(addresses)
    container = {
        "image": "python",
        "command": ["/usr/bin/python3", "-c", SERVER, name],
        "readinessProbe": {
            "exec": {"command": ["bash", "-c", "echo > /dev/tcp/127.0.0.1/80"]},
            "periodSeconds": 1 if SLOWDOWN == 1 else SCALED_PATIENCE // 10,
            "timeoutSeconds": round(SLOWDOWN),
        },
    }
    return manifests.pod(
        name,
        node,
        manifests.ovn(**annotations),
        namespace=space or "default",
        subnet=subnet,
        labels={"name": name},
        container=container,
        terminationGracePeriodSeconds=0,
    )


async def prefix_of(lab, place):
    """Return the words that run a command in a place. The command ends with its parent, which nsenter forks."""
    if place in ("outside", "fabric", "central", "leaf", *lab.node_names) or place in EVPN_HOSTS:
        prefix = await lab.remote.in_machine(place)
    else:
        space, _, name = place.rpartition("/")
        prefix = await lab.pod_prefix(name, space or "default")
    return (*prefix, "setpriv", "--pdeathsig", "TERM")


@contextlib.asynccontextmanager
async def background(lab, place, *command):
    """Run a command in a place while the block lasts, with pipes to its input and output."""
    pipe = asyncio.subprocess.PIPE
    prefix = await prefix_of(lab, place)
    process = await asyncio.create_subprocess_exec(*prefix, *command, stdin=pipe, stdout=pipe, start_new_session=True)
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            # nsenter forks and passes no signal on, and `wait` lasts while its child holds the pipes.
            os.killpg(process.pid, signal.SIGTERM)
        await process.wait()


async def output(lab, place, *command):
    """Return the standard output of a command, whatever its exit status."""
    async with background(lab, place, *command) as process:
        printed, _ = await asyncio.wait_for(process.communicate(), SCALED_PATIENCE)
    return printed.decode()


async def ask(lab, place, host, port=80, protocol="tcp"):
    """Send one request, and return the words of the answer.

    The outside host answers with the client's address. `SERVER` answers with its name and the client's address.
    """
    if protocol == "udp":
        script = f"exec 3<>/dev/udp/{host}/{port}; echo >&3; timeout {SILENCE} head -n1 <&3"
        return (await output(lab, place, "bash", "-c", script)).split()
    url = f"http://[{host}]:{port}/" if ":" in host else f"http://{host}:{port}/"
    return (await output(lab, place, "curl", "-sg", "--noproxy", "*", "--max-time", str(SILENCE), url)).split()


async def expect(lab, place, host, wanted, port=80, protocol="tcp"):
    """Repeat a request until it gets the wanted answer. To check that there is none, call `ask` once."""
    assert wanted
    answers = []

    async def answered():
        answers.append(await ask(lab, place, host, port, protocol))
        return answers[-1] == wanted

    try:
        await until(answered, timeout=PATIENCE)
    except TimeoutError:
        pytest.fail(f"{place} -> {host} {protocol} {port}: {answers[-3:]}, not {wanted}")


@contextlib.asynccontextmanager
async def open_connection(lab, place, host):
    """Connect to the echo port of `SERVER`, and yield a function that returns whether one more line comes back."""
    arguments = (host, str(ECHO_PORT), str(SCALED_PATIENCE))
    async with background(lab, place, "/usr/bin/python3", "-c", _ECHO_CLIENT, *arguments) as client:
        sent = 0

        async def round_trip(patience=SILENCE):
            nonlocal sent
            sent += 1
            client.stdin.write(f"{sent} {patience}\n".encode())
            return (await client.stdout.readline()).strip() == b"True"

        assert await round_trip(SCALED_PATIENCE), f"{place} cannot connect to {host}"
        yield round_trip


async def wait_for_rows(lab, table, *conditions, present=True):
    """Wait until NB has, or no longer has, a row that meets ovn-nbctl's conditions, and all nodes have applied that."""

    async def as_wanted():
        uuids = await lab.nbctl("--bare", "--columns=_uuid", "find", table, *conditions)
        return bool(uuids.strip()) == present

    await until(as_wanted, f"{table} {conditions} is {'present' if present else 'absent'}", PATIENCE)
    await lab.nbctl("--wait=hv", "sync")


@contextlib.asynccontextmanager
async def outdated_datapath_flows(lab):
    """Open vSwitch keeps its cached flows, as it does for a moment after each change of the OpenFlow rules."""
    try:
        for node in lab.node_names:
            await lab.appctl(node, "ovs-vswitchd", "revalidator/pause")
        yield
    finally:
        for node in lab.node_names:
            await lab.appctl(node, "ovs-vswitchd", "revalidator/resume")
