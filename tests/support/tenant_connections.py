"""Steps that the tests of public addresses and VPNs share."""

from __future__ import annotations

import contextlib
import json
import sys

from ovnbridge_lab.processes import SLOWDOWN, run

from tests.support.manifests import apply

OUTSIDE = "203.0.113.10"


@contextlib.asynccontextmanager
async def existing(lab, manifest):
    """Yield the status of a new object when it is ready."""
    name = (f"{manifest['kind']}/{manifest['metadata']['name']}".lower(), "-n", manifest["metadata"]["namespace"])
    await apply(lab, manifest)
    try:
        await lab.kubectl("wait", "--for=condition=Ready", f"--timeout={60 * SLOWDOWN:g}s", *name, timeout=70)
        yield json.loads(await lab.kubectl("get", *name, "-o", "json"))["status"]
    finally:
        await lab.kubectl("delete", *name)


async def ovnbridge(lab, *words):
    return await run(sys.executable, "-m", "ovnbridge", f"--kubeconfig={lab.kubeconfig}", *words, timeout=60 * SLOWDOWN)
