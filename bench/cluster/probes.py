"""Starts pods on the lab's nodes as a kubelet does, and measures with UDP when a change takes effect."""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
import time
from pathlib import Path
from typing import NamedTuple

import msgspec
from ovnbridge_lab import Lab
from ovnbridge_lab.processes import complete

from bench import generate, rest
from bench.generate import Object
from bench.processes import BenchError
from bench.rest import Address
from ovnbridge.node.linux import netns

NAMESPACE = "probes"
PORT = 8080
VIP = "10.99.0.1"
_INTERVAL = 0.05


class Probe(NamedTuple):
    """A running pod."""

    name: str
    node: str
    address: str
    network: str
    """The path of its network namespace, for this process."""
    uid: str
    namespace: str = NAMESPACE


def policy(name: str, role: str, port: int) -> Object:
    """Return a NetworkPolicy that admits only clients to the pods of a role, on one port."""
    rule = {
        "from": [{"podSelector": {"matchLabels": {"role": "client"}}}],
        "ports": [{"protocol": "UDP", "port": port}],
    }
    spec = {"podSelector": {"matchLabels": {"role": role}}, "policyTypes": ["Ingress"], "ingress": [rule]}
    meta = {"name": name, "namespace": NAMESPACE}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": meta, "spec": spec}


class Probes:
    """The pods of the namespace `probes`. Servers answer each datagram with their name."""

    def __init__(self, lab: Lab, api: Address, deadline: float) -> None:
        self._lab, self._api, self._deadline = lab, api, deadline
        self._sandboxes: list[str] = []
        self._made = 0
        self._servers: list[socket.socket] = []

    async def prepare(self, count: int) -> None:
        """Create network namespaces in advance, because that is the runtime's time and not the network's."""
        names = [f"probe-{self._made + number}" for number in range(count)]
        self._made += count
        script = "".join(f"netns add {name}\n" for name in names)
        for node in self._lab.node_names:
            prefix = await self._lab.remote.in_machine(node)
            done = await complete(
                (*prefix, "ip", "-batch", "-"), stdin=script.replace("probe-", f"{node}-"), timeout=120
            )
            if done.returncode:
                raise BenchError(done.stderr)
        self._sandboxes += names

    async def start(self, node: str, role: str, namespace: str = NAMESPACE) -> Probe:
        """Create a pod, and call the CNI plug-in at once."""
        name = self._sandboxes.pop()
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "namespace": namespace, "labels": {"role": role}},
            "spec": {"nodeName": node, "containers": [{"name": "main", "image": "x"}]},
        }
        async with rest.connection(self._api) as client:
            uid = msgspec.json.decode(await rest.create(client, "", "v1", "pods", pod))["metadata"]["uid"]
        result = json.loads(await self._call("ADD", node, name, uid, namespace))
        root = f"/proc/{self._lab.component(f'cni-{node}').pid}/root"
        address = result["ips"][0]["address"].partition("/")[0]
        return Probe(name, node, address, root + _sandbox(node, name), uid, namespace)

    async def delete(self, pod: Probe) -> None:
        await self._call("DEL", pod.node, pod.name, pod.uid, pod.namespace)
        async with rest.connection(self._api) as client:
            path = rest.path("", "v1", "pods", pod.namespace, pod.name)
            await client.request("DELETE", f"{path}?gracePeriodSeconds=0")

    async def _call(self, command: str, node: str, name: str, uid: str, namespace: str) -> str:
        """Call the CNI plug-in until it succeeds, as a kubelet does."""
        environment = {
            "CNI_COMMAND": command,
            "CNI_CONTAINERID": uid.replace("-", ""),
            "CNI_NETNS": _sandbox(node, name),
            "CNI_IFNAME": "eth0",
            "CNI_ARGS": f"K8S_POD_NAMESPACE={namespace};K8S_POD_NAME={name};K8S_POD_UID={uid}",
            "CNI_PATH": "/opt/cni/bin",
        }
        agent = str(self._lab.remote.paths.cni_socket(node))
        network = json.dumps({"cniVersion": "1.0.0", "name": "kube-ovn", "type": "kube-ovn", "server_socket": agent})
        plugin: Path = self._lab.cni_directories(node)[1] / "kube-ovn"
        ends = time.monotonic() + self._deadline
        while True:
            done = await complete((str(plugin),), stdin=network, environment=environment, timeout=self._deadline)
            if not done.returncode:
                return done.stdout
            if time.monotonic() > ends:
                raise BenchError(f"CNI {command} of {name}: {done.stdout}")
            await asyncio.sleep(0.5)

    def serve(self, pod: Probe) -> None:
        """Answer on `PORT` in a pod."""
        server = udp_socket(pod)
        server.bind(("0.0.0.0", PORT))
        self._servers.append(server)
        asyncio.get_running_loop().add_reader(server, lambda: server.sendto(pod.name.encode(), server.recvfrom(64)[1]))

    def close(self) -> None:
        for server in self._servers:
            asyncio.get_running_loop().remove_reader(server)
            server.close()

    async def until(self, client: Probe, host: str, name: str = "") -> None:
        """Send a datagram every 50 ms until a server answers. For the server `name`, each is a new connection."""
        loop, answered = asyncio.get_running_loop(), asyncio.Event()
        opened: list[socket.socket] = []

        def read(one: socket.socket) -> None:
            with contextlib.suppress(OSError):
                if name in ("", one.recv(64).decode()):
                    answered.set()

        def close(one: socket.socket) -> None:
            loop.remove_reader(one)
            one.close()

        try:
            async with asyncio.timeout(self._deadline):
                while not answered.is_set():
                    if name or not opened:
                        opened.append(one := udp_socket(client))
                        loop.add_reader(one, read, one)
                    opened[-1].sendto(b"?", (host, PORT))
                    if len(opened) > 50:
                        close(opened.pop(0))
                    with contextlib.suppress(TimeoutError):
                        await asyncio.wait_for(answered.wait(), _INTERVAL)
        except TimeoutError:
            raise BenchError(f"{client.name} got no answer from {host} within {self._deadline:g} s") from None
        finally:
            for one in opened:
                close(one)


def endpoint_slice(backend: Probe) -> Object:
    """Return the EndpointSlice of the Service at `VIP`."""
    endpoint = generate.endpoint(backend.name, NAMESPACE, backend.address, backend.node)
    return generate.endpoint_slice("echo", NAMESPACE, [endpoint], "UDP")


def _sandbox(node: str, pod: str) -> str:
    return f"/run/netns/{pod.replace('probe-', f'{node}-')}"


def udp_socket(pod: Probe) -> socket.socket:
    """Open a socket in a pod's network namespace."""
    with netns.entered(pod.network):
        return socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
