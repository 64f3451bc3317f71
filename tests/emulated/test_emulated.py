"""What only another kernel can show: each script runs in an emulated machine (`tools/emulated`)."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


@pytest.mark.slow
@pytest.mark.timeout(1500)
@pytest.mark.parametrize("script", ["host_interfaces", "session_affinity", "encrypted_tunnels", "evpn", "tc_offload"])
def test_in_an_emulated_machine(script: str) -> None:
    command = [ROOT / "tools" / "emulated", sys.executable, Path(__file__).with_name(f"{script}.py")]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout.splitlines()[-1:]) == (0, ["as it should be"]), done.stdout[-3000:]
