"""Runs the embedded API server as a separate process: `python -m bench.api_process KUBECONFIG CONTROL NETWORK`.

The unix socket CONTROL takes one JSON command per line, and replies with one line. `seed` writes a generated cluster
directly into the store, because creating 100,000 objects over HTTP would take minutes. `writes` returns the request
counters, and `compact` discards the history. The controller uses only the HTTP API.

NETWORK is empty, or the network namespace of a lab's central machine, whose own API server this one replaces.
"""

from __future__ import annotations

import asyncio
import gc
import json
import socket
import sys
from pathlib import Path
from typing import Any

import yaml
from ovnbridge_lab.api import ApiServer
from ovnbridge_lab.cluster import API_PORT

from bench.generate import Cluster, everything
from ovnbridge.node.linux import netns

WRITES = ("POST", "PUT", "PATCH", "DELETE")


class Control:
    """The commands of the control socket."""

    def __init__(self, server: ApiServer) -> None:
        self._server = server

    def seed(self, **sizes: Any) -> dict[str, int]:
        """Write a generated cluster directly into the store."""
        registry, count, size = self._server._registry, 0, 0
        gc.disable()
        for group, version, plural, obj in everything(Cluster(**sizes)):
            resource = registry.get(group, version, plural)
            meta = obj["metadata"]
            entry = resource.collection.write((meta.get("namespace", ""), meta["name"]), obj)
            count += 1
            size += len(entry.data)
        self._server.compact()
        gc.collect()
        gc.freeze()
        gc.enable()
        return {"objects": count, "bytes": size}

    def writes(self) -> list[list[Any]]:
        """Return the write requests so far, as [method, resource, count]."""
        counted = self._server.requests.items()
        return [[method, label, count] for (method, label), count in counted if method in WRITES]

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one control connection."""
        while line := await reader.readline():
            command, arguments = json.loads(line)
            reply = getattr(self, command)(**arguments)
            writer.write(json.dumps(reply).encode() + b"\n")
            await writer.drain()
        writer.close()


async def main(kubeconfig: Path, control: Path, network: str) -> None:
    """Serve until killed."""
    server = ApiServer()
    listeners = [socket.create_server(("127.0.0.1", 0), backlog=256)]
    if network:
        with netns.entered(network):
            listeners.append(socket.create_server(("0.0.0.0", API_PORT), backlog=256))
    await server.start(listeners)
    commands = await asyncio.start_unix_server(Control(server).serve, control, limit=1 << 20)
    kubeconfig.with_suffix(".new").write_text(yaml.safe_dump(server.kubeconfig()))
    kubeconfig.with_suffix(".new").rename(kubeconfig)
    await commands.serve_forever()


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3]))
