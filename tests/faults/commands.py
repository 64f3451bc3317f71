"""Runs an ovnbridge command against the servers of a harness."""

from __future__ import annotations

import asyncio
import json
import sys
from typing import Any

from tests.faults.fork_server import ROOT
from tests.faults.harness import Harness


async def command(harness: Harness, *arguments: str, nb: str = "") -> tuple[int, Any, str]:
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "ovnbridge", *arguments, "--output=json"),
        *(f"--kubeconfig={harness._kubeconfig}", f"--nb={nb or harness.servers[0].remote}"),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        cwd=ROOT,
    )
    out, err = await process.communicate()
    return process.returncode or 0, json.loads(out) if out else None, err.decode()
