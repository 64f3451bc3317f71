"""Measures the console on a large cluster: `python -m bench.console [PODS]`. It needs Debian's Chromium.

The cluster is a directory of manifests: 200 subnets in 20 VPCs, with 10,000 pods in workloads of five. The results are
the seconds until the page shows each result, as headless Chromium sees it on the same host.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import sys
import tempfile
import time
from collections.abc import Awaitable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from playwright.async_api import Page, async_playwright

SUBNETS = 200
_VPCS = 20
_REPLICAS = 5
_DENY = "{kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {matchLabels: {app: app0}}}}"


def objects(pods: int) -> Iterator[dict[str, Any]]:
    """Yield the cluster. The default VPC has half of the subnets."""
    custom = {"apiVersion": "kubeovn.io/v1"}
    for number in range(1, _VPCS):
        yield {**custom, "kind": "Vpc", "metadata": {"name": f"tenant{number}"}, "spec": {}}
    for number in range(SUBNETS):
        vpc = "ovn-cluster" if number < SUBNETS // 2 else f"tenant{1 + number % (_VPCS - 1)}"
        spec = {"vpc": vpc, "cidrBlock": f"10.200.{number}.0/24", "namespaces": [f"team{number}"]}
        yield {**custom, "kind": "Subnet", "metadata": {"name": f"net{number}"}, "spec": spec}
    for number in range(pods):
        workload, replica = divmod(number, _REPLICAS)
        app = f"app{workload // SUBNETS}"
        owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": f"{app}-5d5f", "uid": app}
        metadata = {
            "name": f"{app}-5d5f-{replica:05}",
            "namespace": f"team{workload % SUBNETS}",
            "labels": {"app": app, "pod-template-hash": "5d5f"},
            "ownerReferences": [owner],
        }
        container = {"name": "main", "ports": [{"containerPort": 8080}]}
        yield {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}}


async def _timed(what: str, action: Awaitable[object], page: Page, selector: str) -> None:
    began = time.monotonic()
    await action
    await page.wait_for_selector(selector, timeout=120_000)
    print(f"{what}: {time.monotonic() - began:.2f} s")


async def _browse(address: str) -> None:
    base = address.partition("#")[0]
    async with async_playwright() as playwright:
        no_other_host = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
        browser = await playwright.chromium.launch(executable_path=shutil.which("chromium"), args=[no_other_host])
        page = await browser.new_page()
        await _timed("overview", page.goto(address), page, "td.share")
        await _timed("topology", page.goto(f"{base}#/topology"), page, ".subnet")
        print(f"elements of the topology: {await page.locator('.canvas *').count()}")
        await _timed("search", page.locator("[data-search]").fill("team7/app0"), page, "h2:text('1 result')")
        await _timed("selection", page.locator(".list a").click(), page, ".chip.selected")
        trace = urlencode({"from": "team7/app0", "to": "team9/app0", "port": "8080"})
        await _timed("trace", page.goto(f"{base}#/topology?{trace}"), page, ".steps")
        what_if = urlencode({"manifest": _DENY, "namespace": "team7"})
        await _timed("what-if", page.goto(f"{base}#/what-if?{what_if}"), page, ".changes")
        print(await page.locator(".coverage").inner_text())
        await browser.close()


async def main(pods: int) -> None:
    """Start a console on the manifests, and print the measurements."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "objects.json").write_text(json.dumps(list(objects(pods))))
        command = (sys.executable, "-m", "ovnbridge", "console", "--port=0", f"--from-dir={directory}")
        began = time.monotonic()
        process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
        try:
            assert process.stdout is not None
            address = (await process.stdout.readline()).decode().strip()
            print(f"start and snapshot of {pods} pods: {time.monotonic() - began:.1f} s")
            await _browse(address)
            status = Path(f"/proc/{process.pid}/status").read_text()
            print(f"peak memory: {int(status.partition('VmHWM:')[2].split()[0]) >> 10} MiB")
        finally:
            process.terminate()
            await process.wait()


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1]) if len(sys.argv) > 1 else 10_000))
