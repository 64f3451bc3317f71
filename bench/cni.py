"""Measures CNI ADD and DEL, against the same kernel, Open vSwitch and OVN operations done by a bare client.

It uses a lab with one node and one pod. A process on the node (`cni_rounds.py`) connects and disconnects new sandboxes
of that pod. It alternates between the plug-in and the bare client, so that both see the same load.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from ovnbridge_lab import Lab
from ovnbridge_lab.processes import complete

from bench.processes import BenchError
from bench.report import Measurement
from bench.settings import Settings
from ovnbridge.node.names import port_name

POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "p", "namespace": "default"},
    "spec": {"nodeName": "node1", "containers": [{"name": "c", "image": "x"}]},
}


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure 200 ADDs and DELs with each method (50 at small scale)."""
    rounds = 50 if settings.small else 200
    async with Lab(nodes=1) as lab:
        await lab.apply(json.dumps(POD))
        (pod,) = await lab.wait_pods("default")
        notes = {k.rpartition("/")[2]: v for k, v in pod["metadata"]["annotations"].items()}
        node = lab.remote.paths.node("node1")
        facts: dict[str, Any] = {
            "rounds": rounds,
            "plugin": str(lab.cni_directories("node1")[1] / "kube-ovn"),
            "socket": str(lab.remote.paths.cni_socket("node1")),
            "switch": str(node / "run" / "db.sock"),
            "uid": pod["metadata"]["uid"],
            "port": port_name("p", "default", "ovn"),
            "address": f"{notes['ip_address']}/{notes['cidr'].partition('/')[2]}",
            "mac": notes["mac_address"],
            "gateway": notes["gateway"],
        }
        prefix = await lab.remote.in_machine("node1")
        command = (
            *prefix,
            "env",
            f"PYTHONPATH={Path(__file__).parent.parent}",
            sys.executable,
            "-m",
            "bench.cni_rounds",
        )
        done = await complete(command, stdin=json.dumps(facts), timeout=rounds * 4)
    if done.returncode:
        raise BenchError(done.stderr[-2000:])
    seconds: dict[str, list[float]] = json.loads(done.stdout)
    return [
        Measurement(
            name=f"cni_{what}_p{share}_ms",
            value=_share(seconds[what], share),
            unit="ms",
            baseline=_share(seconds[f"{what}_bare"], share),
        )
        for what in ("add", "del")
        for share in (50, 99)
    ]


def _share(seconds: list[float], percent: int) -> float:
    """Return a percentile in milliseconds."""
    return round(1000 * sorted(seconds)[len(seconds) * percent // 100], 2)
