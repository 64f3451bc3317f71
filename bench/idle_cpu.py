"""Measures the CPU time of each container of an idle control-plane node, against an earlier commit.

Each commit is installed with its own image and chart, in a lab with one real node. Both labs run at the same time. The
kubelet reports each container's time, which includes its exec probes.

Run it under `tools/with-image-programs`, after `make nodes image`.
"""

from __future__ import annotations

import argparse
import asyncio
import datetime
import json
import subprocess
import sys
from pathlib import Path
from typing import Final

from ovnbridge_lab import Lab

from bench import commits
from bench.report import Measurement, table
from bench.stack import ROOT

_WARM_UP_SECONDS: Final = 30
_ARCHIVE: Final = "build/image/ovnbridge-*.tar"


def _with_image(commit: str) -> Path:
    """Return a directory with a commit's files and its image."""
    tree = ROOT / "build" / f"idle-{commit}"
    if not any(tree.glob(_ARCHIVE)):
        tree.mkdir(parents=True, exist_ok=True)
        commits.unpack(commit, tree, "--exclude=tests")
        subprocess.run([sys.executable, tree / "image" / "build.py"], check=True)
    return tree


async def _install(lab: Lab, tree: Path) -> None:
    await lab.load_images(next(tree.glob(_ARCHIVE)))
    chart = tree / "charts" / "ovnbridge"
    command = [str(ROOT / "tools" / "helm"), "install", "ovnbridge", str(chart), "--namespace=kube-system"]
    options = [f"--kubeconfig={lab.kubeconfig}", f"--values={chart / 'examples' / 'no-kernel-module.yaml'}"]
    await asyncio.to_thread(subprocess.run, [*command, *options], check=True, stdout=subprocess.DEVNULL)
    for name in (await lab.kubectl("-n", "kube-system", "get", "deploy,ds", "-o", "name")).split():
        await lab.kubectl("-n", "kube-system", "rollout", "status", name, "--timeout=480s", timeout=490)


def _name(pod: str, container: str) -> str:
    return "ovn-controller" if pod.startswith("ovn-controller") else container


async def _sample(lab: Lab) -> dict[str, tuple[float, float]]:
    """Return when each container's CPU time was read, and that time, both in seconds."""
    summary = json.loads(await lab.kubectl("get", "--raw", "/api/v1/nodes/node1/proxy/stats/summary"))
    pods = (pod for pod in summary["pods"] if "ovn" in pod["podRef"]["name"])
    usage = {_name(pod["podRef"]["name"], part["name"]): part["cpu"] for pod in pods for part in pod["containers"]}
    return {
        name: (datetime.datetime.fromisoformat(cpu["time"]).timestamp(), cpu["usageCoreNanoSeconds"] / 1e9)
        for name, cpu in usage.items()
    }


async def _millicores(name: str, tree: Path, both_run: asyncio.Barrier, seconds: int) -> dict[str, float]:
    async with Lab(name, nodes=1, kubernetes="real", nodes_run="containers", ovn="none", kube_proxy="nftables") as lab:
        await _install(lab, tree)
        await both_run.wait()
        await asyncio.sleep(_WARM_UP_SECONDS)
        before = await _sample(lab)
        await asyncio.sleep(seconds)
        after = await _sample(lab)
    used = {name: 1000 * (after[name][1] - time) / (after[name][0] - at) for name, (at, time) in sorted(before.items())}
    return used | {"total": sum(used.values())}


async def _compare(reference: Path, seconds: int) -> list[Measurement]:
    both_run = asyncio.Barrier(2)
    earlier, now = await asyncio.gather(
        _millicores("idle-earlier", reference, both_run, seconds), _millicores("idle-now", ROOT, both_run, seconds)
    )
    return [Measurement(name=name, value=now[name], unit="mCPU", baseline=earlier.get(name)) for name in now]


def main() -> None:
    """Print each container's use, with that of the reference as the baseline."""
    parser = argparse.ArgumentParser(prog="python -m bench.idle_cpu", description=__doc__)
    parser.add_argument("--reference", default="bf2a5019", help="the commit to compare with; by default release 0.5.0")
    parser.add_argument("--seconds", type=int, default=120)
    values = parser.parse_args()
    subprocess.run([sys.executable, ROOT / "image" / "build.py"], check=True)
    print(table(asyncio.run(_compare(_with_image(values.reference), values.seconds))))


if __name__ == "__main__":
    main()
