"""Boots a node's disk, and runs commands in it with ssh.

User-Mode Linux runs programs at the processor's speed. qemu has Debian's own kernel, with its modules and AppArmor, but
emulates each instruction. Its guest's clock therefore runs slower, and with it each period and time limit.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import re
import socket
import struct
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.processes import SLOWDOWN

DILATION: Final = 4
"""The factor by which the clock of a guest in qemu is slower."""
_MEMORY: Final = "3G"
_SSH_OPTIONS: Final = (
    "StrictHostKeyChecking=no",
    "UserKnownHostsFile=/dev/null",
    "LogLevel=ERROR",
    "ConnectTimeout=10",
    "ServerAliveInterval=10",
)
_ONLY_INCOMING: Final = b"".join(
    struct.pack("=HBBI", *instruction)
    for instruction in (
        (0x20, 0, 0, 0xFFFFF004),  # Load the packet's type.
        (0x15, 0, 1, socket.PACKET_OUTGOING),  # If it is this one,
        (0x06, 0, 0, 0),  # take none of its bytes,
        (0x06, 0, 0, 0xFFFFFFFF),  # or else all.
    )
)
"""A socket filter. Without it, User-Mode Linux receives each frame that it sends."""
_IN_OWN_PROCESSES: Final = 'mount -t tmpfs -o size=100% none "$TMPDIR"; setsid --wait "$@"'
"""The memory of User-Mode Linux is a file in TMPDIR. Each of its processes is one of the host."""


class Guest:
    """One machine. It has a NIC on each of the site's two switches, and gets its address on the first by DHCP."""

    def __init__(self, number: int, directory: Path, inside: Sequence[str], user_mode_linux: Path | None) -> None:
        """`inside` is the command that enters the site. Without `user_mode_linux`, qemu runs the guest."""
        self.name = f"node{number}"
        self.address = f"192.168.77.1{number}"
        self.macs = [f"52:54:00:00:0{switch}:0{number}" for switch in (0, 1)]
        self.taps = [f"tap{number}{switch}" for switch in (0, 1)]
        self.nics = ["vec0", "vec1"] if user_mode_linux else ["ens3", "ens4"]
        self.disk = directory / f"{self.name}.disk"
        self.console = directory / f"{self.name}.log"
        self.root = Path()
        """The installed system, which has the kernel for qemu."""
        self._number = number
        self._directory = directory
        self._inside = tuple(inside)
        self._user_mode_linux = user_mode_linux
        self._process: subprocess.Popen[bytes] | None = None

    def power_on(self) -> None:
        memory = self._directory / f"{self.name}.memory"
        memory.mkdir(exist_ok=True)
        machine = self._as_process(self._user_mode_linux, memory) if self._user_mode_linux else self._emulated()
        isolated = ("unshare", "--mount", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", _IN_OWN_PROCESSES, "sh")
        command = ("setpriv", "--pdeathsig", "KILL", *self._inside, "env", f"TMPDIR={memory}", *isolated, *machine)
        with self.console.open("ab") as console:
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=console, stderr=console)

    async def power_off(self) -> None:
        """Cut the power. Return when the guest's processes have let go of its disk."""
        if self._process is None:
            return
        self._process.kill()
        self._process.wait()
        self._process = None
        await asyncio.to_thread(self._wait_for_disk)

    def _wait_for_disk(self) -> None:
        with self.disk.open("r+b") as disk:
            fcntl.lockf(disk, fcntl.LOCK_EX)

    def cables(self) -> Iterator[str]:
        """Yield the commands of `ip` that connect the NICs to the switches.

        User-Mode Linux gets a packet socket on a veth pair, because its driver crashes on a tap in a kernel with SMP.
        """
        for switch, tap in enumerate(self.taps):
            if self._user_mode_linux:
                yield f"link add {tap} arp off up type veth peer name {tap}-far"
                yield f"link set {tap}-far master lan{switch} up"
            else:
                yield f"tuntap add {tap} mode tap vnet_hdr"
                yield f"link set {tap} master lan{switch} up"

    async def reboot(self) -> None:
        """Shut the system down, and power it on again."""
        assert self._process is not None
        await self.run("systemd-run --on-active=1 systemctl poweroff")
        await asyncio.to_thread(self._process.wait, 600 * SLOWDOWN)
        await self.power_off()
        self.power_on()

    async def run(self, script: str, *, stdin: Path | None = None, timeout: float = 300) -> str:
        """Run a shell script as root, and return its output. Raises LabError."""
        options = (word for option in _SSH_OPTIONS for word in ("-o", option))
        ssh = ("ssh", "-F", "/dev/null", "-i", str(self._directory / "key"), *options, f"root@{self.address}")
        with (stdin or Path("/dev/null")).open("rb") as source:
            done = await asyncio.to_thread(
                subprocess.run,
                (*self._inside, *ssh, f"set -e; {script}"),
                stdin=source,
                capture_output=True,
                text=True,
                timeout=timeout * SLOWDOWN,
                check=False,
            )
        if done.returncode:
            raise LabError(f"{self.name}: {script}: status {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    async def succeeds(self, script: str) -> bool:
        try:
            await self.run(script)
        except LabError:
            return False
        return True

    def _as_process(self, kernel: Path, memory: Path) -> list[str]:
        incoming = memory.with_suffix(".bpf")
        incoming.write_bytes(_ONLY_INCOMING)
        nics = (
            f"{name}:transport=raw,ifname={tap},mac={mac},gro=1,bpffile={incoming}"
            for name, tap, mac in zip(self.nics, self.taps, self.macs, strict=True)
        )
        settings = [f"mem={_MEMORY}", "ncpus=1", "seccomp=on", f"uml_dir={memory}", "con=null", "con0=null,fd:1"]
        root = [f"ubd0={self.disk}", "root=/dev/ubda", "rw"]
        return ["taskset", "--cpu-list", str(self._core()), str(kernel / "linux"), *settings, *root, "quiet", *nics]

    def _core(self) -> int:
        """Return the host's core for this guest.

        User-Mode Linux switches between two processes of the host at each system call. That is faster on one core.
        """
        cores = sorted(os.sched_getaffinity(0))
        return cores[self._number % len(cores)]

    def _emulated(self) -> list[str]:
        megahertz = re.search(r"MHz\s*: ([\d.]+)", Path("/proc/cpuinfo").read_text())
        assert megahertz is not None
        clock = f"tsc_early_khz={int(float(megahertz[1]) * 1000 * DILATION)} tsc=reliable pmtmr=0 nohpet no_timer_check"
        quick = "mitigations=off nokaslr norandmaps init_on_alloc=0 cryptomgr.notests"
        words = ["qemu-system-x86_64", "-accel", "tcg,tb-size=1024", "-cpu", "Nehalem", "-m", _MEMORY, "-nodefaults"]
        words += ["-display", "none", "-serial", "stdio", "-device", "virtio-rng-pci,addr=6"]
        words += ["-kernel", str(next(self.root.glob("boot/vmlinuz-*")))]
        words += ["-initrd", str(next(self.root.glob("boot/initrd.img-*")))]
        words += ["-append", f"root=/dev/vda rw console=ttyS0 quiet {quick} {clock}"]
        words += ["-drive", f"file={self.disk},format=raw,if=none,id=disk,cache=unsafe"]
        words += ["-device", "virtio-blk-pci,drive=disk,addr=5"]
        for slot, (tap, mac) in enumerate(zip(self.taps, self.macs, strict=True), start=3):
            words += ["-netdev", f"tap,id={tap},ifname={tap},script=no,downscript=no"]
            words += ["-device", f"virtio-net-pci,netdev={tap},mac={mac},addr={slot},romfile="]
        return words
