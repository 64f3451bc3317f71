"""The built image, and real nodes on which to install it."""

from __future__ import annotations

import asyncio
import functools
import importlib.util
import json
import platform
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import ModuleType
from typing import Any

from ovnbridge_lab import Lab, webhook
from ovnbridge_lab.kubernetes import selected_version
from ovnbridge_lab.options import DEFAULT_DATAPATH

from tests.support.chart import CHART, HELM
from tests.support.labs import chart_lab
from tests.support.waiting import until

ROOT = Path(__file__).parents[2]
PROCESSOR = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), "")
IMAGE = ROOT / "build" / "image" / f"ovnbridge-{PROCESSOR}.tar"
KUBE_VERSION = f"--kube-version={selected_version()}"  # `helm template` does not ask the API server
NODES = ("node1", "node2")
SERVICES = "10.96.0.0/12"  # of the lab's API server, in place of the distribution's


def datapath_values(chart: Path = CHART) -> list[str]:
    """Return helm's arguments for the datapath of this run. The kernel's is the chart's default."""
    return [] if DEFAULT_DATAPATH == "kernel" else [f"--values={chart / 'examples' / 'no-kernel-module.yaml'}"]


@asynccontextmanager
async def bare_nodes(name: str, nodes: int = 2) -> AsyncIterator[Lab]:
    """Start a control-plane node and workers that have the image and no pod network."""
    async with chart_lab(
        name, nodes=nodes, kubernetes="real", nodes_run="containers", ovn="none", kube_proxy="nftables"
    ) as lab:
        await lab.load_images(IMAGE)
        await lab.kubectl("label", "node", "node1", "kube-ovn/role-")
        yield lab


async def helm(lab: Lab, command: str, example: str, *arguments: str) -> str:
    """Install or upgrade the release with an example file, and return helm's output."""
    process = await asyncio.create_subprocess_exec(
        *(HELM, command, "ovnbridge", CHART, "-n", "kube-system", "--kubeconfig", lab.kubeconfig),
        *("-f", CHART / "examples" / f"{example}.yaml", *datapath_values()),
        *(f"--set=ipv4.SVC_CIDR={SERVICES}", "--wait", "--timeout=300s", *arguments),
        stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT,
    )  # fmt: skip
    output = (await process.communicate())[0].decode()
    assert process.returncode == 0, output + await lab.kubectl("get", "pods", "-A", "-o", "wide")
    return output


async def get(lab: Lab, *words: str) -> Any:
    return json.loads(await lab.kubectl("get", *words, "-o", "json"))


async def rolled_out(lab: Lab, namespace: str = "kube-system") -> None:
    """Wait for every replica. `helm --wait` accepts as many unready pods as a rolling update may have."""
    for name in (await lab.kubectl("-n", namespace, "get", "deploy,ds", "-o", "name")).split():
        await lab.kubectl("-n", namespace, "rollout", "status", name, "--timeout=480s", timeout=490)


async def webhook_is_called(lab: Lab) -> None:
    """Wait until the API server calls the chart's webhook, which admits everything while it cannot be reached."""
    await until(functools.partial(webhook.is_called, await lab.client()), "a denial by the webhook", timeout=60)


async def pods_reach_each_other(lab: Lab, prefix: str, subnet: str) -> None:
    """Start a pod on each node, and ping each from the other."""
    names = [f"{prefix}-{node}" for node in NODES]
    for name, node in zip(names, NODES, strict=True):
        overrides = json.dumps({"spec": {"nodeName": node, "tolerations": [{"operator": "Exists"}]}})
        await lab.kubectl(
            "run", name, "--image=busybox:1.37", f"--overrides={overrides}", "--command", "--", "sleep", "900"
        )
    await lab.kubectl("wait", "--for=condition=Ready", "pod", *names, "--timeout=180s", timeout=190)
    for source, target in (names, reversed(names)):
        address = (await get(lab, "pod", target))["status"]["podIP"]
        assert address.startswith(subnet)
        await lab.kubectl("exec", source, "--", "ping", "-c", "1", "-w", "20", address)


def install_package(work: Path) -> Path:
    """Return where the package went. Its wheel is made of a copy, as the image's is, and needs only what is locked."""
    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]
    source = image_builder().copy_of_source(work / "source")
    subprocess.run([*pip, "wheel", "--no-index", "--no-deps", "--no-build-isolation", "-w", work, source], check=True)
    (wheel,) = work.glob("*.whl")
    subprocess.run([*pip, "install", "--no-index", "--no-deps", "--target", work / "site", wheel], check=True)
    return work / "site"


def image_builder() -> ModuleType:
    sys.path.insert(0, str(ROOT / "image"))
    try:
        spec = importlib.util.spec_from_file_location("image_build", ROOT / "image" / "build.py")
        assert spec is not None
        assert spec.loader is not None
        module = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)
        return module
    finally:
        sys.path.remove(str(ROOT / "image"))
