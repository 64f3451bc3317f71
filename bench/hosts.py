"""Measures how long one endpoint change takes to reach the kernel's rules, with 5,000 Services, against kube-proxy.

The node agent and kube-proxy in nftables mode run one after the other. Each has its own network namespace and an API
server with the same objects (`python -m bench.hosts WHO DIRECTORY SERVICES` is one such run). The time runs from the
request that changes the EndpointSlice to the netlink notification that contains the new address.
"""

from __future__ import annotations

import asyncio
import ipaddress
import json
import socket
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import msgspec
import yaml
from ovnbridge_lab.kubernetes import find_binaries

from bench import rest
from bench.ovsdb import Ovsdb
from bench.processes import BenchError, Child, Machine
from bench.report import Measurement
from bench.rest import MERGE, Address, Rest
from bench.settings import Settings
from bench.stack import api_server

ENDPOINTS = 10
CHANGES = 10
PROXY, AGENT = "kube_proxy", "agent"
_NETFILTER, _NFTABLES_GROUP = 12, 1 << 6
_RCVBUFFORCE = 33
_CALM_SECONDS = 5.0
"""The rules count as loaded after this long without a netlink notification."""
_LOAD_SECONDS = 240.0
_NODE = {
    "ovn.kubernetes.io/ip_address": "100.64.0.2",
    "ovn.kubernetes.io/mac_address": "02:00:00:00:00:02",
    "ovn.kubernetes.io/cidr": "100.64.0.0/16",
    "ovn.kubernetes.io/gateway": "100.64.0.1",
}
"""The annotations that the controller sets on a node. The agent waits for them."""


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure 5,000 Services with 10 endpoints each (500 at small scale)."""
    count = 500 if settings.small else 5000
    machine = Machine()
    found: dict[str, dict[str, float]] = {}
    binaries = find_binaries(names=("kube-proxy",))
    for who in (PROXY, AGENT) if binaries else (AGENT,):
        place = directory / who
        place.mkdir()
        command = ("unshare", "--net", sys.executable, "-m", "bench.hosts", who, str(place), str(count))
        process = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE)
        output, _ = await process.communicate()
        if process.returncode:
            raise BenchError(f"{who} was not measured: see {place}")
        found[who] = json.loads(output)
    theirs = found.get(PROXY, {})
    measurements = [
        Measurement(name=f"hosts_{what}", value=value, unit=what.rpartition("_")[2], baseline=theirs.get(what))
        for what, value in found[AGENT].items()
    ]
    return [*measurements, Measurement(name="hosts_foreign_cpu", value=machine.foreign(), unit="of machine")]


async def _measure(who: str, directory: Path, count: int) -> dict[str, float]:
    """Measure one implementation. This process must have its own network namespace."""
    for command in ("link set lo up", "link add ovn0 type veth peer name eth0", "link set eth0 up"):
        subprocess.check_call(("ip", *command.split()))
    subprocess.check_call(("ip", "address", "add", "172.20.0.10/24", "dev", "eth0"))
    kernel = Kernel()
    async with api_server("embedded", directory) as api, Ovsdb(directory, "Open_vSwitch") as switch:
        await rest.pool(Address(api.kubeconfig), [None, *range(count)], _create, 8)
        identity = ("set", "Open_vSwitch", ".", "external_ids:system-id=n1")
        await asyncio.to_thread(
            subprocess.check_call, ("ovs-vsctl", f"--db={switch.remote}", "--no-wait", "init", "--", *identity)
        )
        begun = time.monotonic()
        child = Child(who, _command(who, directory, api.kubeconfig, switch.remote), directory / f"{who}.log")
        try:
            loaded = await kernel.calm(child)
            cpu, times = _cpu(child), []
            async with rest.connection(Address(api.kubeconfig)) as client:
                for number in range(CHANGES):
                    times.append(1000 * await _change(client, kernel, number * count // CHANGES, number))
                    await asyncio.sleep(2)  # kube-proxy syncs at most once a second
            spent = _cpu(child) - cpu
        finally:
            await child.stop()
    return {
        "load_s": loaded - begun,
        "change_ms": statistics.median(times),
        "slowest_change_ms": max(times),
        "change_cpu_ms": 1000 * spent / CHANGES,
    }


def _command(who: str, directory: Path, kubeconfig: Path, switch: str) -> list[str]:
    if who == AGENT:
        flags = [f"--kubeconfig={kubeconfig}", f"--ovs-socket={switch}", f"--bind-socket={directory}/cni.sock"]
        flags += ["--kube-proxy-replacement=true", "--node-name=n1", "--pod-ip=172.20.0.10", "--pprof-port=0"]
        return [sys.executable, "-m", "ovnbridge", "--role=cni", *flags]
    binaries = find_binaries(names=("kube-proxy",))
    assert binaries is not None
    text = "application/json"
    configuration = {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "mode": "nftables",
        "hostnameOverride": "n1",
        "clientConnection": {"kubeconfig": str(kubeconfig), "contentType": text, "acceptContentTypes": text},
        "clusterCIDR": "10.16.0.0/14",
        "conntrack": {"maxPerCore": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
    }
    file = directory / "kube-proxy.yaml"
    file.write_text(yaml.safe_dump(configuration))
    return [str(binaries / "kube-proxy"), f"--config={file}"]


def _cpu(child: Child) -> float:
    """Return a child's CPU seconds, including those of its subprocesses (`nft`)."""
    fields = Path(f"/proc/{child.pid}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / 100


class Kernel:
    """Receives the kernel's nftables notifications."""

    def __init__(self) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETFILTER)
        self._socket.setsockopt(socket.SOL_SOCKET, _RCVBUFFORCE, 1 << 28)
        self._socket.bind((0, _NFTABLES_GROUP))
        self._socket.setblocking(False)

    async def _next(self, seconds: float) -> bytes:
        """Return the next notification, or b"" on timeout."""
        try:
            async with asyncio.timeout(seconds):
                return await asyncio.get_running_loop().sock_recv(self._socket, 1 << 20)
        except TimeoutError:
            return b""
        except OSError:  # the socket buffer overflowed
            return b"lost"

    async def calm(self, child: Child) -> float:
        """Wait until the rules stop changing. Returns the time of the last change."""
        last, ends = 0.0, time.monotonic() + _LOAD_SECONDS
        while time.monotonic() < ends:
            child.check()
            cpu = _cpu(child)
            if await self._next(_CALM_SECONDS):
                last = time.monotonic()
            elif last and _cpu(child) - cpu < 0.1 * _CALM_SECONDS:
                return last
        raise BenchError(f"the rules are not loaded after {_LOAD_SECONDS:g} s")

    async def names(self, address: str) -> None:
        """Wait for a notification that contains an address."""
        wanted = ipaddress.ip_address(address).packed
        async with asyncio.timeout(60):
            while wanted not in await self._next(60):
                pass


async def _change(client: Rest, kernel: Kernel, service: int, number: int) -> float:
    """Replace one endpoint of a Service, and return the seconds until the kernel has it."""
    address = f"10.19.250.{number + 1}"
    endpoints = [_endpoint(address), *(_endpoint(_address(service, n)) for n in range(1, ENDPOINTS))]
    where = rest.path("discovery.k8s.io", "v1", "endpointslices", "default", f"s{service}")
    began = time.monotonic()
    await client.request("PATCH", where, msgspec.json.encode({"endpoints": endpoints}), MERGE)
    await kernel.names(address)
    return time.monotonic() - began


async def _create(client: Rest, service: int | None) -> None:
    """Create a Service with its endpoints, or the Node if `service` is None."""
    if service is None:
        status = {"addresses": [{"type": "InternalIP", "address": "172.20.0.10"}]}
        node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1", "annotations": _NODE}, "status": status}
        await rest.create(client, "", "v1", "nodes", node)
        return
    ip = f"10.97.{service >> 8}.{service & 255}"
    meta = {"name": f"s{service}", "namespace": "default"}
    ports: list[dict[str, Any]] = [{"name": "http", "port": 80, "targetPort": 8080, "protocol": "TCP"}]
    spec = {"clusterIP": ip, "clusterIPs": [ip], "ports": ports, "type": "ClusterIP"}
    await rest.create(
        client, "", "v1", "services", {"apiVersion": "v1", "kind": "Service", "metadata": meta, "spec": spec}
    )
    found = {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {**meta, "labels": {"kubernetes.io/service-name": meta["name"]}},
        "addressType": "IPv4",
        "ports": [{"name": "http", "port": 8080, "protocol": "TCP"}],
        "endpoints": [_endpoint(_address(service, number)) for number in range(ENDPOINTS)],
    }
    await rest.create(client, "discovery.k8s.io", "v1", "endpointslices", found)


def _address(service: int, endpoint: int) -> str:
    return str(ipaddress.IPv4Address("10.16.0.0") + 256 + service * ENDPOINTS + endpoint)


def _endpoint(address: str) -> dict[str, Any]:
    return {"addresses": [address], "conditions": {"ready": True, "serving": True, "terminating": False}}


if __name__ == "__main__":
    print(json.dumps(asyncio.run(_measure(sys.argv[1], Path(sys.argv[2]), int(sys.argv[3])))))
