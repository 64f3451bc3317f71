"""Measures what an upgrade costs pod traffic on the kernel datapath.

A lab with two nodes starts with the product of an earlier commit. Its components then restart with this tree's
product, as their pods would. The lab has no kubelet between the end of a container and the start of the next one.
"""

from __future__ import annotations

import argparse
import asyncio
import compileall
import contextlib
import json
import os
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final

from ovnbridge_lab import Lab
from ovnbridge_lab.emulation import kernel_datapath

import ovnbridge
from bench import commits

_ROOT: Final = Path(__file__).resolve().parents[1]
_WORK: Final = _ROOT / "build" / "upgrade"
_PRODUCT: Final = _WORK / "product"
"""A symbolic link to the tree from which a starting process imports ovnbridge."""
_TRAFFIC: Final = Path(__file__).with_name("upgrade_traffic.py")
_CONTROLLER_FLAGS: Final = ("--tenancy=strict", "--port-security=true")
"""The defaults of the earlier release's chart. Its controller does not know those of today's."""
_PATIENCE: Final = 60
_SERVERS: Final = ("busy", "idle-0", "idle-1", "idle-2", "idle-3")
"""The client first contacts an idle server in a measured step, so the kernel cannot have a datapath flow for it."""


def _unpack(commit: str) -> None:
    """Let `_PRODUCT` lead to the files of a commit."""
    earlier = _WORK / commit
    if not earlier.exists():
        earlier.mkdir(parents=True)
        commits.unpack(commit, earlier, "--exclude=lab", "--exclude=bench")
        commits.build_plug_in(earlier)
    compileall.compile_dir(earlier / "ovnbridge", quiet=1)
    _use(earlier)


def _use(tree: Path) -> None:
    _PRODUCT.unlink(missing_ok=True)
    _PRODUCT.symlink_to(tree)


class _Client:
    """A process of `upgrade_traffic.py` in a pod."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process

    async def ask(self, request: str) -> dict[str, float]:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{request}\n".encode())
        return dict(json.loads(await self._process.stdout.readline()))


@contextlib.asynccontextmanager
async def _traffic(lab: Lab, pod: str, *arguments: str) -> AsyncIterator[_Client]:
    command = (*await lab.pod_prefix(pod, "default"), "/usr/bin/python3", "-c", _TRAFFIC.read_text(), *arguments)
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe)
    assert process.stdin is not None
    try:
        yield _Client(process)
    finally:
        process.stdin.close()
        await process.wait()


async def _start_pod(lab: Lab, name: str, node: str) -> None:
    """Create a pod and wait until it is ready, which takes every component."""
    overrides = json.dumps({"spec": {"nodeName": node}})
    await lab.kubectl("run", name, "--image=x", f"--overrides={overrides}")
    await lab.wait_pods(timeout=_PATIENCE)


async def _start_server(lab: Lab, stack: contextlib.AsyncExitStack, name: str) -> str:
    """Start a pod that echoes, and return its address."""
    await _start_pod(lab, name, "node2")
    server = await stack.enter_async_context(_traffic(lab, name, "server"))
    await server.ask("ready")
    return await lab.kubectl("get", "pod", name, "-o", "jsonpath={.status.podIP}")


async def _restart(lab: Lab, *names: str) -> None:
    await asyncio.gather(*(lab.component(name).restart() for name in names))


async def _restart_switch(lab: Lab, client: _Client, node: str, idle_server: str, *, in_order: bool) -> None:
    """Restart both containers of an `ovs-ovn` pod, and connect to an idle server while they are down.

    In this tree's pod, the database stops after ovs-vswitchd. In that of release 0.2.0, it stops at once.
    """
    switch = lab.component(f"vswitchd-{node}")
    database = lab.component(f"ovsdb-{node}")
    if in_order:
        await switch.stop()
    await asyncio.gather(switch.stop(), database.stop())
    await asyncio.gather(client.ask(f"first {idle_server}"), switch.start(), database.start())


async def measure() -> dict[str, dict[str, float]]:
    """Return the longest waits and the broken connections of each step."""
    measurements = {}
    lab = Lab(nodes=2, datapath="kernel", controller_args=_CONTROLLER_FLAGS)
    async with lab, contextlib.AsyncExitStack() as stack:
        busy, *idle = [await _start_server(lab, stack, name) for name in _SERVERS]
        await _start_pod(lab, "client", "node1")
        client = await stack.enter_async_context(_traffic(lab, "client", "client", busy))
        restart_switch = partial(_restart_switch, lab, client)
        steps: dict[str, Callable[[], Awaitable[object]]] = {
            "no restart": partial(client.ask, f"first {idle[0]}"),
            "earlier ovs-ovn of the client": partial(restart_switch, "node1", idle[1], in_order=False),
            "earlier ovs-ovn of the server": partial(restart_switch, "node2", idle[2], in_order=False),
            "ovn-central": partial(_restart, lab, "nb", "sb", "northd"),
            "ovn-controller": partial(_restart, lab, "ovn-controller-node1", "ovn-controller-node2"),
            "controller and agents": partial(_restart, lab, "controller", "cni-node1", "cni-node2"),
            "this tree's ovs-ovn": partial(restart_switch, "node1", idle[3], in_order=True),
        }
        await client.ask("measurements")
        _use(_ROOT)
        for number, (name, step) in enumerate(steps.items()):
            await step()
            await _start_pod(lab, f"after-{number}", f"node{number % 2 + 1}")
            measurements[name] = await client.ask("measurements")
            print(name, measurements[name], flush=True)
    return measurements


def _supervisor_start_seconds() -> float:
    """Return how long Python takes to import the supervisor of ovs-vswitchd, as a measure of this processor."""
    began = time.monotonic()
    subprocess.run([sys.executable, "-c", "import ovnbridge.ovn.node"], check=True, cwd=_ROOT)
    return round(time.monotonic() - began, 2)


def main() -> None:
    """Print the measurements of each step. Use an emulated host if this one lacks the module openvswitch."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commit", default="e32779c2", help="the release to start with")
    parser.add_argument("--unpacked", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    import_seconds = min(_supervisor_start_seconds() for _ in range(2))
    if arguments.unpacked:
        assert Path(ovnbridge.__file__).is_relative_to(_PRODUCT), "the lab would start this tree's product"
        print(f"importing the supervisor takes {import_seconds} s on the lab's host", flush=True)
        asyncio.run(measure())
        return
    print(f"importing the supervisor takes {import_seconds} s here", flush=True)
    _unpack(arguments.commit)
    host = [] if kernel_datapath() else [os.fspath(_ROOT / "tools" / "emulated")]
    # -P keeps the current directory off the import path, so the link decides which ovnbridge the lab starts.
    command = ["env", f"PYTHONPATH={_PRODUCT}", sys.executable, "-P", __file__, "--unpacked"]
    sys.exit(subprocess.run([*host, *command], check=False).returncode)


if __name__ == "__main__":
    main()
