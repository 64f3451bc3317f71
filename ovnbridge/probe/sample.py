"""Opens TCP connections from the pods of this node, for the traffic test of `ovnbridge migrate`.

Standard input has one line of JSON: `{"node": NAME, "pods": [NAMESPACE/NAME, …], "targets": {NAME: [ADDRESS, PORT]}}`.
The key `only` can limit the sources, and name the targets of each.
The output has `open`, `refused` or `no answer`, by source and target. A pod that has no port on this node is left out.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import resource
import socket
import subprocess
import sys
from collections.abc import Mapping
from typing import Any, Final

from ovnbridge.node.linux import netns
from ovnbridge.probe import attempts

_INTERVAL: Final = 0.02
_OWN_NAMESPACE: Final = "/proc/self/ns/net"


def pod_namespaces() -> dict[str, str]:
    """Return the network namespace of each pod. The agents of both projects record it in Open vSwitch."""
    command = ["ovs-vsctl", "--timeout=30", "--format=json", "--columns=external_ids", "list", "Interface"]
    listed = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    interfaces = [dict(row[0][1]) for row in listed["data"]]
    return {
        f"{ids.get('pod_namespace')}/{ids.get('pod_name')}": ids["pod_netns"]
        for ids in interfaces
        if "pod_netns" in ids
    }


async def _outcome(namespace: str, address: str, port: int) -> str:
    try:
        with netns.entered(namespace):
            client = socket.socket(attempts.family_of(address))
    except OSError:
        return attempts.SILENT
    with client:
        return await attempts.connect(client, address, port)


async def outcomes(
    namespaces: Mapping[str, str], targets: Mapping[str, Any], only: Mapping[str, list[str]] | None = None
) -> dict[str, dict[str, str]]:
    """Try each target from each namespace, at a rate that does not overload ovs-vswitchd."""
    delays = itertools.count(0.0, _INTERVAL)

    async def attempt(source: str, name: str) -> str:
        await asyncio.sleep(next(delays))
        return await _outcome(namespaces[source], *targets[name])

    async def from_source(source: str) -> dict[str, str]:
        names = list(targets) if only is None else only[source]
        try:
            results = await asyncio.gather(*(attempt(source, name) for name in names))
        except netns.NamespaceGone:
            return {}
        return dict(zip(names, results, strict=True))

    sources = [source for source in namespaces if only is None or source in only]
    return dict(zip(sources, await asyncio.gather(*map(from_source, sources)), strict=True))


def main() -> None:
    """Answer the request on standard input."""
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))  # a sample can have over 1,024 sockets
    request = json.loads(sys.stdin.readline())
    known = pod_namespaces()
    sources = {f"pod {pod}": known[pod] for pod in request["pods"] if pod in known}
    sources[f"node {request['node']}"] = _OWN_NAMESPACE
    print(json.dumps(asyncio.run(outcomes(sources, request["targets"], request.get("only")))))


if __name__ == "__main__":
    main()
