"""Runs a lab with the kernel datapath in User-Mode Linux, on a host whose kernel lacks the module openvswitch."""

from __future__ import annotations

import os
import shlex
import sys
from pathlib import Path
from typing import NoReturn

from ovnbridge.ovn.local_ovs import has_kernel_datapath
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.paths import LabPaths

_GUEST = Path(__file__).resolve().parents[2] / "tools" / "user-mode-linux"


def kernel_datapath() -> bool:
    """Return whether this kernel has the Open vSwitch datapath. The kernel loads the module on this request."""
    return has_kernel_datapath()


def repeat_command(name: str, *, shell: bool) -> NoReturn:
    """Replace this process by a guest that runs the same command line.

    With `shell` the guest then opens a shell: a lab that stays up can be reached only from inside it.
    """
    if not _GUEST.exists():
        raise LabError("this kernel has no module openvswitch, and User-Mode Linux needs a checkout of ovnbridge")
    print("this kernel has no module openvswitch: the lab runs in User-Mode Linux", flush=True)
    command = [sys.executable, "-m", "ovnbridge", *sys.argv[1:]]
    if shell:
        settings = (
            f"KUBECONFIG={LabPaths(name).kubeconfig}",
            f"PATH={Path(sys.executable).parent}:{os.environ['PATH']}",
        )
        notice = "echo 'This shell runs in User-Mode Linux. The lab ends when you leave it.'"
        script = f"{shlex.join(command)} && {notice} && exec env {shlex.join(settings)} bash --norc"
        command = ["--interactive", "bash", "-c", script]
    os.execv(_GUEST, [str(_GUEST), *command])
