"""The time and the memory of `ovnbridge migrate check` in a large cluster.

    tools/with-image-programs python -m bench.migrate_check [--nodes N] [--pods N]

The nodes and Kube-OVN's pods are only objects, so a command for a pod runs on this host. The controller and ovn-northd
fill the databases first. The ratio compares the check's CPU time with that first run of the controller.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any
from unittest import mock

from bench import generate, restart
from bench.ovsdb import Ovsdb
from bench.settings import Settings
from ovnbridge import cli
from ovnbridge.kube.connection import Connection
from ovnbridge.model.resource import NODE, POD
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster, name_of

_READY = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}
_SECONDS = 1800


async def _install_kube_ovn(kubeconfig: Path) -> None:
    cluster = Cluster(await Connection.open(kubeconfig=str(kubeconfig)), "kube-system")
    nodes = await cluster.items(NODE)
    await cluster.patch(nodes[0], {"metadata": {"labels": {"kube-ovn/role": "master"}}})
    container = {"name": "main", "image": "kube-ovn:v1.17.0", "args": [f"--default-cidr={generate.CIDR}"]}
    pod = {"hostNetwork": True, "containers": [container]}
    for resource, name in (parts.CONTROLLER, parts.CENTRAL[0], parts.AGENT, parts.SWITCH):
        labels = {"app": name, "pod-template-hash": "1"}
        spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
        await cluster.put({"apiVersion": "apps/v1", "kind": resource.kind, "metadata": {"name": name}, "spec": spec})
        prefix, hosts = (f"{name}-", nodes) if resource.kind == "DaemonSet" else (f"{name}-1-", nodes[:1])
        for node in hosts:
            body = {"metadata": {"generateName": prefix, "labels": labels}, "spec": {**pod, "nodeName": name_of(node)}}
            created = await cluster.connection.create(POD, cluster.namespace, body)
            await cluster.connection.patch(POD, cluster.namespace, name_of(created), _READY, subresource="status")
    await cluster.connection.close()


def _check(directory: str, kubeconfig: str, northbound: str, southbound: str) -> None:
    async def run(_cluster: Cluster, _pod: Any, *command: str, stdin: bytes = b"") -> bytes:
        if command[0] == "ovs-vsctl":
            return b'{"data": [[["map", []]]]}'
        remotes = {"unix:/var/run/ovn/ovnnb_db.sock": northbound, "unix:/var/run/ovn/ovnsb_db.sock": southbound}
        words = [remotes.get(word, word) for word in command]
        return await asyncio.to_thread(subprocess.check_output, words, input=stdin)

    with mock.patch.object(Cluster, "run", run):
        sys.exit(cli.main(["migrate", "check", f"--kubeconfig={kubeconfig}", f"--directory={directory}"]))


async def _fill_southbound(northbound: str, southbound: str, directory: Path) -> None:
    options = (f"--ovnnb-db={northbound}", f"--ovnsb-db={southbound}", f"--unixctl={directory}/northd")
    northd = await asyncio.create_subprocess_exec("ovn-northd", "-vconsole:off", *options)
    try:
        sync = ["ovn-nbctl", f"--db={northbound}", f"--timeout={_SECONDS}", "--wait=sb", "sync"]
        await asyncio.to_thread(subprocess.check_call, sync)
    finally:
        northd.kill()
        await northd.wait()


async def _measure(cluster: generate.Cluster, directory: Path) -> dict[str, float]:
    (directory / "south").mkdir()
    async with (
        restart.world(Settings(), directory, cluster) as world,
        Ovsdb(directory / "south", "OVN_Southbound") as sb,
    ):
        controller = await restart.start(world, _SECONDS)
        await world.controller.stop()
        await _fill_southbound(world.nb.remote, sb.remote, directory)
        await _install_kube_ovn(world.api.kubeconfig)
        places = map(str, (directory / "migration", world.api.kubeconfig, world.nb.remote, sb.remote))
        started = time.monotonic()
        child = os.posix_spawn(sys.executable, [sys.executable, "-m", __spec__.name, "--check", *places], os.environ)
        _, status, usage = await asyncio.to_thread(os.wait4, child, 0)
        cpu = usage.ru_utime + usage.ru_stime
        return {
            "status": os.waitstatus_to_exitcode(status),
            "seconds": round(time.monotonic() - started),
            "CPU seconds": round(cpu),
            "ratio": round(cpu / controller.cpu, 1),
            "peak MiB": usage.ru_maxrss // 1024,
            "load": round(os.getloadavg()[0], 1),
        }


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=200)
    parser.add_argument("--pods", type=int, default=10_000)
    parser.add_argument("--check", nargs=4, help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.check:
        _check(*given.check)
    size = generate.Cluster(pods=given.pods, nodes=given.nodes, policies=given.pods // 50, services=given.pods // 10)
    with tempfile.TemporaryDirectory() as scratch:
        print(json.dumps(asyncio.run(_measure(size, Path(scratch)))))
