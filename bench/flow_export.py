"""The CPU cost of each export of flow records: `tools/with-image-programs python -m bench.flow_export`.

One lab node runs its agent with each export in turn, and once in each round without any. A pod sends denied packets
to 20 addresses. The OTLP receiver is the collector of `tools/otel-collector`.
"""

from __future__ import annotations

import asyncio
import json
import re
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from ovnbridge_lab import Lab

from bench import traffic
from bench.processes import BenchError, Child, until

_ROUNDS = 3
_PACKETS = 24_000
_RATE = 4000
_COLLECTOR = {
    "receivers": {"otlp": {"protocols": {"http": {"endpoint": "127.0.0.1:4318"}}}},
    "exporters": {"file": {"path": "/dev/null"}},
    "service": {"pipelines": {"logs": {"receivers": ["otlp"], "exporters": ["file"]}}},
}
_SENDER = """
import socket, sys, time
sink, count, rate = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
hosts = [sink, *(f"192.0.2.{number}" for number in range(1, 20))]
sender, began = socket.socket(socket.AF_INET, socket.SOCK_DGRAM), time.monotonic()
for number in range(count):
    sender.sendto(b"x", (hosts[number % len(hosts)], 1 + number % 60000))
    if not number % 20:
        time.sleep(max(0, began + number / rate - time.monotonic()))
"""
_NO_EGRESS = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "no-egress", "namespace": "recorded"},
    "spec": {"podSelector": {}, "policyTypes": ["Egress"]},
}


class _Bench:
    """Runs the command of the lab's agent with more flags. The lab's own agent must be stopped."""

    def __init__(self, lab: Lab, directory: Path, prefix: Sequence[str]) -> None:
        process = Path(f"/proc/{lab.component('cni-node1').pid}")
        environment = process.joinpath("environ").read_text().split("\0")[:-1]
        self._command = (*prefix, "env", *environment, *process.joinpath("cmdline").read_text().split("\0")[:-1])
        self._lab, self._directory = lab, directory

    async def _metric(self, name: str) -> float:
        curl = ("curl", "-s", "--noproxy", "*", "127.0.0.1:10665/metrics")
        page = (await self._lab.node_exec("node1", *curl, check=False)).stdout
        return sum(map(float, re.findall(rf"^ovnbridge_flow_{name}_total{{.*}} (\S+)$", page, re.MULTILINE)))

    async def _send(self, count: int) -> None:
        sink = await traffic.sink_address(self._lab, "recorded")
        command = (sys.executable, "-c", _SENDER, sink, str(count), str(_RATE))
        await self._lab.exec("source", *command, namespace="recorded", timeout=120)
        await asyncio.sleep(2.5)  # ovs-vswitchd and the exporter each hold a record for up to a second

    async def _records_arrive(self) -> float:
        await self._send(100)
        return await self._metric("records")

    async def microseconds(self, flags: Sequence[str]) -> float:
        """Return the agent's CPU for each record. Raises BenchError if the export misses any."""
        log = self._directory / "agent.log"
        agent = Child("agent", (*self._command, *flags), log)
        try:
            before = await until(self._records_arrive, "the first record", 120)
            cpu = agent.cpu()
            await self._send(_PACKETS)
            cpu = agent.cpu() - cpu
            records = await self._metric("records")
            if flags and (
                await self._metric("export_records") < 0.99 * records or await self._metric("export_unnamed")
            ):
                raise BenchError(f"the export with {flags[0]} lacks records or names")
            return float(cpu / (records - before) * 1e6)
        finally:
            await agent.stop()
            log.unlink()


async def _measure(directory: Path) -> dict[str, object]:
    collector_path = subprocess.check_output([Path(__file__).parents[1] / "tools/otel-collector"], text=True).strip()
    directory.joinpath("collector.yaml").write_text(json.dumps(_COLLECTOR))
    async with Lab(nodes=1, controller_args=["--flow-records=all"]) as lab:
        await traffic.add_pair(lab, "recorded", 1)
        await traffic.apply(lab, _NO_EGRESS)
        prefix = (*(await lab.remote.in_machine("node1"))[:2], "--net", "--")
        bench = _Bench(lab, directory, prefix)
        await lab.component("cni-node1").stop()
        names = f"--flow-export-controller=http://{lab.options.central_addresses[0]}:10660"
        exports = {
            "none": (),
            "file": (f"--flow-export-dir={directory}", names),
            "stdout": ("--flow-export-stdout", names),
            "otlp": ("--flow-export-otlp=http://127.0.0.1:4318", names),
        }
        command = (*prefix, collector_path, f"--config=file:{directory}/collector.yaml")
        collector = Child("collector", command, directory / "collector.log")
        try:
            rounds = [
                {name: await bench.microseconds(flags) for name, flags in exports.items()} for _ in range(_ROUNDS)
            ]
        finally:
            await collector.stop()
    ratios = {
        name: sorted(round(used[name] / used["none"], 2) for used in rounds) for name in exports if name != "none"
    }
    return {
        "microseconds for each record without an export": round(statistics.median(used["none"] for used in rounds), 1),
        "median ratio": {name: statistics.median(values) for name, values in ratios.items()},
        "all ratios": ratios,
    }


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(dir="/var/tmp") as place:
        print(json.dumps(asyncio.run(_measure(Path(place))), indent=1))
