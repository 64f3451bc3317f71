"""Runs a lab with the kernel datapath in `tools/emulated`, on a host whose kernel lacks the module openvswitch."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NoReturn

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.paths import LabPaths

_EMULATED = Path(__file__).resolve().parents[2] / "tools" / "emulated"


def kernel_datapath() -> bool:
    """Return whether this kernel has the Open vSwitch datapath. Loads the module if necessary."""
    module = Path("/sys/module/openvswitch")
    if not module.exists() and (modprobe := shutil.which("modprobe", path="/usr/sbin:/sbin:/usr/bin")):
        subprocess.run([modprobe, "--quiet", "openvswitch"], check=False, stderr=subprocess.DEVNULL)
    return module.exists()


def repeat_command(name: str, *, shell: bool) -> NoReturn:
    """Replace this process by an emulated machine that runs the same command line.

    With `shell` the machine then opens a shell: a lab that stays up can be reached only from inside it.
    """
    if not _EMULATED.exists():
        raise LabError("this kernel has no module openvswitch, and emulation needs a checkout of ovnbridge")
    if shutil.which("qemu-system-x86_64") is None:
        packages = "qemu-system-x86 busybox-static cpio kmod"
        raise LabError(f"this kernel has no module openvswitch; for an emulated machine: apt-get install {packages}")
    print("this kernel has no module openvswitch: the lab runs in an emulated machine, which takes minutes", flush=True)
    command = [sys.executable, "-m", "ovnbridge", *sys.argv[1:]]
    if shell:
        settings = (
            f"KUBECONFIG={LabPaths(name).kubeconfig}",
            f"PATH={Path(sys.executable).parent}:{os.environ['PATH']}",
        )
        notice = "echo 'This shell runs in the emulated machine. The lab ends when you leave it.'"
        script = f"{shlex.join(command)} && {notice} && exec env {shlex.join(settings)} bash --norc"
        command = ["--interactive", "bash", "-c", script]
    os.execv(_EMULATED, [str(_EMULATED), *command])
