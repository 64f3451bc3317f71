"""`lab demo`: sends a few connections through `examples/demo.yaml`, and prints who has answered each."""

from __future__ import annotations

import asyncio
import sys
import textwrap
from typing import Final, NamedTuple

from ovnbridge.model.resource import POD, SERVICE
from ovnbridge_lab import examples
from ovnbridge_lab.lab import Lab
from ovnbridge_lab.processes import SLOWDOWN, complete
from ovnbridge_lab.role_processes import network_flags

_FETCH: Final = """
import sys, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
print(opener.open(f"http://{sys.argv[1]}/", timeout=float(sys.argv[2])).read().decode())
"""
_SECONDS: Final = 2.0
_FLOWS: Final = ("flows", "-n", "shop", "--verdict", "dropped", "--last", "1")
_POLICY: Final = "NetworkPolicy shop/only-web"
_TRIES: Final = 10


class _Connection(NamedTuple):
    """`target` is a pod, or `Service KEY`. `answerer` is the pod that must answer at its address, or ""."""

    client: str
    target: str
    answerer: str


_STORY: Final = {
    "Pods talk across nodes": (
        _Connection("shop/cart", "shop/web", "shop/web"),
        _Connection("shop/cart", "Service shop/web", "shop/web"),
    ),
    "Two tenants have the same addresses, and reach only their own pods": (
        _Connection("red/client", "red/web", "red/web"),
        _Connection("blue/client", "blue/web", "blue/web"),
        _Connection("blue/client", "blue/db", "blue/db"),
        _Connection("red/client", "blue/db", ""),
        _Connection("red/client", "shop/web", ""),
    ),
    "A policy drops a connection, and the flow records name it": (
        _Connection("shop/web", "shop/db", "shop/db"),
        _Connection("shop/cart", "shop/db", ""),
    ),
}


async def show(lab: Lab, timeout: float) -> bool:
    """Print the story. Return whether each connection had the expected result."""
    await lab.apply(examples.directory() / "demo.yaml")
    await lab.wait_pods(timeout=timeout)
    await lab.settle()
    addresses = await _addresses(lab)
    is_right = True
    for title, connections in _STORY.items():
        print(f"\n{title}")
        answers = await asyncio.gather(*(_answerer(lab, one.client, addresses[one.target]) for one in connections))
        for connection, answerer in zip(connections, answers, strict=True):
            ends = f"{connection.client:<12}→ {addresses[connection.target]:<15} ({connection.target})"
            verdict = "" if answerer == connection.answerer else "   UNEXPECTED"
            print(f"  {ends:<50}{f'answered by {answerer}' if answerer else 'no answer'}{verdict}")
            is_right = is_right and not verdict
    record = await _dropped_flow(lab)
    print(f"\n  $ ovnbridge {' '.join(_FLOWS)}")
    print(textwrap.fill(record, 100, initial_indent="  ", subsequent_indent="    ", break_on_hyphens=False))
    return is_right and _POLICY in record


async def _addresses(lab: Lab) -> dict[str, str]:
    def key(manifest: dict[str, dict[str, str]]) -> str:
        return f"{manifest['metadata']['namespace']}/{manifest['metadata']['name']}"

    of_pods = {key(pod): pod["status"]["podIP"] for pod in await lab.items(POD)}
    return of_pods | {f"Service {key(one)}": one["spec"].get("clusterIP", "") for one in await lab.items(SERVICE)}


async def _answerer(lab: Lab, client: str, host: str) -> str:
    """A stand-in's page begins with the name and the namespace of its pod."""
    namespace, _, pod = client.partition("/")
    fetch = (sys.executable, "-c", _FETCH, host, str(_SECONDS * SLOWDOWN))
    done = await lab.exec(pod, *fetch, namespace=namespace, check=False, timeout=60)
    return "/".join(reversed(done.stdout.split()[:2]))


async def _dropped_flow(lab: Lab) -> str:
    """Open vSwitch exports a record only after a moment."""
    command = (
        sys.executable,
        "-m",
        "ovnbridge",
        *_FLOWS,
        f"--kubeconfig={lab.kubeconfig}",
        *network_flags(lab.options),
    )
    for _ in range(_TRIES):
        done = await complete(command, timeout=120)
        if done.stdout or done.returncode:
            break
    return done.stdout.strip() or done.stderr.strip()
