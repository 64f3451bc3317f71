"""What several cluster tests ask of a lab."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from ovnbridge_lab import Lab, webhook
from ovnbridge_lab.processes import SLOWDOWN, complete

from ovnbridge.model.resource import EVENT, IP, NAMESPACE, NODE, POD, SUBNET, VPC
from tests.support.labs import forked_python
from tests.support.ovsdb import NB_SCHEMA
from tests.support.waiting import until

ROOT = Path(__file__).resolve().parents[2]
STANDARD_LAYOUT = pytest.param("standard layout", marks=pytest.mark.slow)


def lab_options(variant: str) -> dict[str, Any]:
    """The arguments of a Lab for a kind of API server, or for `STANDARD_LAYOUT`, which an upgraded cluster keeps."""
    if variant == "standard layout":
        return {"controller_args": ["--nb-layout=standard"]}
    return {"kubernetes": variant}


def has_sampling() -> bool:
    """Whether the OVN of a lab can sample ACLs."""
    return NB_SCHEMA.exists() and "Sampling_App" in json.loads(NB_SCHEMA.read_text())["tables"]


@contextlib.asynccontextmanager
async def running(lab: Lab, machine: str, *command: str) -> AsyncIterator[None]:
    """A program on a machine of the lab, as long as the block lasts; it is asked to end, as Kubernetes does."""
    prefix = await lab.remote.in_machine(machine)
    with tempfile.TemporaryFile() as output:
        # What enters the machine's namespaces passes no signals on: the program hears of its end.
        child = await asyncio.create_subprocess_exec(
            *prefix, "setpriv", "--pdeathsig", "TERM", *command, stdout=output, stderr=output
        )
        try:
            yield
            ended = child.returncode
        finally:
            if child.returncode is None:
                child.kill()
            await child.wait()
            output.seek(0)
            reported = output.read().decode()[-3000:]
        assert ended is None, reported


class Cluster:
    """A lab with the questions that several tests ask."""

    def __init__(self, lab: Lab, *, counts_requests: bool) -> None:
        self.lab = lab
        self.counts_requests = counts_requests

    async def get(self, kind: str, *arguments: str) -> dict[str, Any]:
        """Objects as JSON."""
        return json.loads(await self.lab.kubectl("get", kind, *arguments, "-o", "json"))  # type: ignore[no-any-return]

    async def nb(self, *arguments: str) -> str:
        """What ovn-nbctl prints."""
        return str(await self.lab.nbctl(*arguments))

    async def ports(self) -> set[str]:
        """Names of all logical switch ports."""
        return set((await self.nb("--bare", "--columns=name", "list", "Logical_Switch_Port")).split())

    def transactions(self) -> int:
        """Transactions that NB has committed: records of its file. Changes by northd's own columns included."""
        text = b"".join(path.read_bytes() for path in self.lab.directory.rglob("*nb*.db"))
        return text.count(b"OVSDB JSON ") + text.count(b"OVSDB CLUSTER ")

    async def quiet(self) -> None:
        """Wait until nothing has been written for a while. Unlike `settle`, this writes nothing itself."""

        async def still() -> bool:
            before = (self.transactions(), await self.versions())
            await asyncio.sleep(1.5 * SLOWDOWN)
            return before == (self.transactions(), await self.versions())

        await until(still, timeout=60, what="nothing being written")

    async def versions(self) -> dict[str, str]:
        """Return the resourceVersion of every object that the product writes. Equal versions mean no writes."""
        versions = {}
        for resource in (NODE, NAMESPACE, POD, EVENT, VPC, SUBNET, IP):
            for found in await self.lab.items(resource):
                meta = found["metadata"]
                versions[f"{resource.kind} {meta.get('namespace', '')}/{meta['name']}"] = meta["resourceVersion"]
        return versions

    async def writes(self) -> dict[tuple[str, str], int]:
        """Write requests to the Kubernetes API since the last reset, without leases; only the embedded one counts."""
        if not self.counts_requests:
            return {}
        counts = await self.lab.requests()
        return {
            key: count
            for key, count in counts.items()
            if key[0] in {"POST", "PUT", "PATCH", "DELETE"} and "leases" not in key[1]
        }


async def settle(lab: Lab) -> None:
    """Wait until the controller and the agents are idle, and every node forwards by the result.

    A check that something is blocked follows this, and runs once: a retry would pass on a single lost packet.
    """
    if lab.options.kubernetes == "real":  # Its controllers and watches do not report when they are idle.
        await Cluster(lab, counts_requests=False).quiet()
    await lab.settle()


async def grant(lab: Lab, namespace: str = "default", **grants: str) -> None:
    """Annotate a namespace with grants of strict tenancy, such as `subnets` or `external_ips`."""
    annotations = [f"ovnbridge.io/{name.replace('_', '-')}={value}" for name, value in grants.items()]
    await lab.kubectl("annotate", "--overwrite", "namespace", namespace, *annotations)


async def discover_crds(lab: Lab) -> None:
    """Restart the controller and the webhook, which otherwise look for new CRDs only every 30 s."""
    await asyncio.gather(lab.component("controller").restart(), lab.component("webhook").restart())
    client = await lab.client()
    await until(lambda: webhook.is_called(client), "the webhook reviews again", timeout=60)


def send_signal(process: asyncio.subprocess.Process, number: signal.Signals) -> None:
    """A signal for what nsenter runs; it may have forked."""
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
    for pid in map(int, children or [process.pid]):
        os.kill(pid, number)


async def leading(cluster: Cluster) -> None:
    """Wait until the controller is ready and leads: only the leader has a committer and exports its metrics."""

    async def leads() -> bool:
        pages = ("http://127.0.0.1:10660/readyz", "http://127.0.0.1:10660/metrics")
        done = await cluster.lab.central_exec("curl", "-s", "-f", *pages, check=False)
        return bool(done.returncode == 0 and "ovnbridge_committer_queue" in done.stdout)

    await until(leads, timeout=60, what="the controller leads")


async def on_node(lab: Lab, node: str, *arguments: str) -> str:
    """Return what a command of ovnbridge prints on a node."""
    there = (*forked_python(), "-m", "ovnbridge_lab", "node", "--name", lab.name, node, "--")
    done = await complete((*there, *forked_python(), "-m", "ovnbridge", *arguments), timeout=60)
    return done.stdout + done.stderr
