"""Runs on a lab node. Connects a pod to OVN alternately through the plug-in and a bare client, and prints the times.

The bare client does only the necessary steps: a veth pair with its addresses and route, an OVS port with the pod's
`iface-id`, the wait for `ovn-installed`, and a ping to the gateway. It sends its netlink messages in one batch, and
keeps its database connection open.
"""

from __future__ import annotations

import asyncio
import json
import socket
import subprocess
import sys
import time
import uuid
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from bench.ovsdb import Raw, checked
from ovnbridge.node.linux import netlink, netns
from ovnbridge.node.linux.netlink_socket import Netlink

BRIDGE = "br-int"
ECHO = b"\x08\x00\xf7\xfe\x00\x01\x00\x00"
"""An ICMP echo request with its checksum."""


class Bare:
    """A client that does only the necessary steps to connect a sandbox."""

    def __init__(self, raw: Raw, parameters: dict[str, Any]) -> None:
        self._raw = raw
        self._parameters = parameters
        self._installed = asyncio.Event()
        raw.on_update = lambda params: self._look(params[1])

    async def start(self) -> None:
        """Start monitoring the Interface table."""
        wanted = {"Interface": {"columns": ["name", "external_ids"]}}
        await self._raw.send("monitor", msgspec.json.encode(["Open_vSwitch", "bare", wanted]))

    def _look(self, updates: Any) -> None:
        for row in updates.get("Interface", {}).values():
            new = row.get("new")
            if new and new["name"] == "bare" and ["ovn-installed", "true"] in new["external_ids"][1]:
                self._installed.set()

    async def _transact(self, *operations: Any) -> list[Any]:
        return checked(await self._raw.send("transact", msgspec.json.encode(["Open_vSwitch", *operations])))

    async def add(self, path: str) -> None:
        """Connect the sandbox."""
        parameters = self._parameters
        self._installed.clear()
        with Netlink() as outside, netns.entered(path) as target:
            outside.apply([netlink.new_veth("bare", peer="eth0", netns_fd=target, mac=parameters["mac"], mtu=1400)])
            index = socket.if_nametoindex("eth0")
            with Netlink() as inside, socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
                netns.disable_tx_checksum(control, "eth0")
                inside.apply(
                    [
                        netlink.change_link(index, up=True),
                        netlink.new_address(index, parameters["address"]),
                        netlink.replace_route(index, "0.0.0.0/0", gateway=parameters["gateway"]),
                    ]
                )
            echo = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
        with echo:
            interface = {"name": "bare", "external_ids": ["map", [["iface-id", parameters["port"]]]]}
            port = {"name": "bare", "interfaces": ["named-uuid", "i"]}
            await self._transact(
                {"op": "insert", "table": "Interface", "uuid-name": "i", "row": interface},
                {"op": "insert", "table": "Port", "uuid-name": "p", "row": port},
                _ports("insert", ["named-uuid", "p"]),
            )
            await self._installed.wait()
            await self._answered(echo)

    async def _answered(self, echo: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        echo.setblocking(False)
        while True:
            echo.sendto(ECHO, (self._parameters["gateway"], 0))
            with suppress(TimeoutError):
                async with asyncio.timeout(0.1):
                    await loop.sock_recv(echo, 100)
                    return

    async def delete(self) -> None:
        """Disconnect the sandbox."""
        found = await self._transact(
            {"op": "select", "table": "Port", "where": [["name", "==", "bare"]], "columns": ["_uuid"]}
        )
        await self._transact(_ports("delete", found[0]["rows"][0]["_uuid"]))
        with Netlink() as outside:
            outside.apply([netlink.delete_link("bare")])


def _ports(verb: str, port: list[str]) -> dict[str, Any]:
    mutations = [["ports", verb, ["set", [port]]]]
    return {"op": "mutate", "table": "Bridge", "where": [["name", "==", BRIDGE]], "mutations": mutations}


def plugin(parameters: dict[str, Any], command: str, path: str) -> None:
    """Call the plug-in once, as a container runtime does."""
    arguments = f"K8S_POD_NAMESPACE=default;K8S_POD_NAME=p;K8S_POD_UID={parameters['uid']}"
    environment = {
        "CNI_COMMAND": command,
        "CNI_CONTAINERID": path.rpartition("-")[2],
        "CNI_NETNS": path,
        "CNI_IFNAME": "eth0",
        "CNI_ARGS": arguments,
        "CNI_PATH": "/opt/cni/bin",
    }
    configuration = {
        "cniVersion": "0.3.1",
        "name": "kube-ovn",
        "type": "kube-ovn",
        "server_socket": parameters["socket"],
    }
    text = json.dumps(configuration).encode()
    done = subprocess.run([parameters["plugin"]], input=text, env=environment, capture_output=True, check=False)
    if done.returncode:
        sys.exit(f"{command}: {done.stdout.decode()}")


async def main() -> None:
    """Read the pod's parameters from stdin, and print the measured times."""
    parameters = json.load(sys.stdin)
    seconds: dict[str, list[float]] = {"add": [], "del": [], "add_bare": [], "del_bare": []}
    raw = Raw(*await asyncio.open_unix_connection(parameters["switch"], limit=1 << 24))
    bare = Bare(raw, parameters)
    await bare.start()
    for number in range(parameters["rounds"] * 2):
        name = f"bench-{uuid.uuid4().hex}"
        subprocess.run(["ip", "netns", "add", name], check=True)
        path = str(Path("/run/netns") / name)
        began = time.perf_counter()
        if number % 2:
            await bare.add(path)
            middle = time.perf_counter()
            await bare.delete()
        else:
            plugin(parameters, "ADD", path)
            middle = time.perf_counter()
            plugin(parameters, "DEL", path)
        ended = time.perf_counter()
        kind = "_bare" * (number % 2)
        seconds[f"add{kind}"].append(middle - began)
        seconds[f"del{kind}"].append(ended - middle)
        subprocess.run(["ip", "netns", "del", name], check=True)
    raw.close()
    print(json.dumps(seconds))


if __name__ == "__main__":
    asyncio.run(main())
