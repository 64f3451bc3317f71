"""A real kube-proxy on each node of a lab whose pods are stand-ins."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubernetes import find_binaries
from ovnbridge_lab.lab import Lab
from ovnbridge_lab.processes import run

AGENT_FLAG = "--kube-proxy-replacement=false"
"""The node agents of such a lab need this flag."""


def program() -> Path:
    """Return the built kube-proxy. Without one a test fails, because a skip would let its make target pass."""
    folder = find_binaries(names=("kube-proxy",))
    if folder is None:
        raise LabError("kube-proxy is not built: run `make nodes`")
    return folder / "kube-proxy"


@asynccontextmanager
async def running(lab: Lab, mode: str, cluster_cidr: str) -> AsyncIterator[None]:
    """Run kube-proxy in this mode on every node. Its output goes to the lab's logs."""
    if mode == "ipvs":
        await run("modprobe", "-a", "ip_vs", "ip_vs_rr", "dummy")
    paths, processes = lab.remote.paths, []
    flags = (
        f"--proxy-mode={mode}",
        f"--kubeconfig={paths.nodes_kubeconfig}",
        f"--cluster-cidr={cluster_cidr}",
        "--kube-api-content-type=application/json",
        # The limits of connection tracking belong to the host, not to a node's network namespace.
        "--conntrack-max-per-core=0",
        "--conntrack-tcp-timeout-established=0",
        "--conntrack-tcp-timeout-close-wait=0",
    )
    try:
        for node in lab.node_names:
            command = (*await lab.remote.in_machine(node), str(program()), f"--hostname-override={node}", *flags)
            with paths.log(f"kube-proxy-{node}").open("wb") as log:
                processes.append(await asyncio.create_subprocess_exec(*command, stdout=log, stderr=log))
        yield
    finally:
        for process in processes:
            if process.returncode is None:
                process.kill()
            await process.wait()
