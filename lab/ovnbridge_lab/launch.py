"""Starts and stops a lab's supervisor.

The supervisor runs in private mount and pid namespaces whose process 1 is a small shell script. When the supervisor
exits, the script kills the other processes and removes the lab's directory. A lab that is not detached stops when its
launcher exits or is killed, because the launcher's end of a pipe closes.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import select
import shutil
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, BinaryIO

import msgspec

from ovnbridge_lab import paths as lab_paths
from ovnbridge_lab.emulation import kernel_datapath
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.ovn import check_programs
from ovnbridge_lab.paths import STATE_ROOT, LabPaths

# Arguments: the state root, the lab's directory, its directory on disk, and the supervisor's command. /run becomes a
# private tmpfs that shares only the state root with the host. `kill -1` is safe because this shell is process 1: it
# reaches only this pid namespace.
_INIT = """
root=$1 directory=$2 disk=$3
shift 3
new=$directory/run
mkdir $new && mount -n -t tmpfs tmpfs $new && mkdir -p $new/${root#/run/} $new/netns $new/lock &&
mount -n --bind $root $new/${root#/run/} && mount -n --move $new /run &&
mount -n --bind /run/netns /run/netns && mount -n --make-shared /run/netns && "$@"
if [ $$ = 1 ]; then
  exec </dev/null >/dev/null
  kill -9 -1 2>/dev/null
  wait
  if [ -e $directory/groups ]; then
    # A control group can go when the last of its killed processes has.
    while read -r group; do
      tries=100
      while [ -d "$group" ] && [ $((tries -= 1)) -gt 0 ]; do
        find "$group" -depth -type d -exec rmdir {} + 2>/dev/null || sleep 0.02
      done
    done < $directory/groups
    rm -rf $disk
    rmdir ${disk%/*} 2>/dev/null
  fi
  rm -rf $directory/[!l.]* $directory/.[!.]* $directory/logs
  rm -f $directory/lock
  rmdir $directory
fi
"""
_END_TIMEOUT = 20.0


class Launcher:
    """Starts one lab's supervisor, and holds the pipe that keeps it alive."""

    def __init__(self, options: LabOptions) -> None:
        options.check()
        self._options = options
        self.paths = LabPaths(options.name)
        self._process: subprocess.Popen[bytes] | None = None
        self._lifeline: int | None = None
        self._log: BinaryIO | None = None

    async def start(self, progress: Callable[[dict[str, Any]], None] | None = None) -> None:
        """Start the lab and wait until it is up. If that fails, the lab is removed before the error is raised."""
        if os.geteuid() != 0:
            raise LabError("a lab creates namespaces and mounts: run as root")
        for program in ("unshare", "nsenter", "ip", "ethtool"):
            if shutil.which(program) is None:
                raise LabError(f"the {program} command is not installed")
        check_programs(self._options.ovs_root)
        if self._options.datapath == "kernel" and not kernel_datapath():
            raise LabError("this kernel has no module openvswitch: put tools/with-kernel-datapath before the command")
        lock = lab_paths.claim(self.paths)
        try:
            reports = self._spawn(lock)
        finally:
            os.close(lock)
        try:
            await self._wait_ready(reports, progress)
        except BaseException:
            await asyncio.shield(self.stop())
            raise

    def _spawn(self, lock: int) -> int:
        """Start the supervisor. Returns the file descriptor of its progress reports."""
        self.paths.options.write_bytes(msgspec.json.encode(self._options))
        command = (
            *(
                "unshare",
                "--mount",
                "--pid",
                "--fork",
                "--kill-child",
                "--mount-proc",
                "--propagation",
                "private",
                "--",
            ),
            *("sh", "-c", _INIT, "sh", str(STATE_ROOT), str(self.paths.directory), str(self.paths.disk)),
            *(sys.executable, "-m", "ovnbridge_lab.supervise", self._options.name, str(lock)),
        )
        lifeline_end, lifeline = os.pipe()
        reports, reports_end = os.pipe()
        try:
            with (self.paths.directory / "supervisor.log").open("ab") as log:
                # Open the log now, because it is deleted when the lab stops.
                self._log = Path(log.name).open("rb")  # noqa: SIM115
                self._process = subprocess.Popen(
                    command,
                    stdin=lifeline_end,
                    stdout=reports_end,
                    stderr=log,
                    pass_fds=(lock,),
                    cwd="/",
                    env=_environment(),
                    start_new_session=True,
                )
            self.paths.pid.write_text(str(self._process.pid))
        finally:
            os.close(lifeline_end)
            os.close(reports_end)
            self._lifeline = lifeline
        return reports

    async def _wait_ready(self, reports: int, progress: Callable[[dict[str, Any]], None] | None) -> None:
        reader = asyncio.StreamReader()
        with os.fdopen(reports, "rb", buffering=0) as stream:
            transport, _ = await asyncio.get_running_loop().connect_read_pipe(
                lambda: asyncio.StreamReaderProtocol(reader), stream
            )
            try:
                while line := await reader.readline():
                    report = msgspec.json.decode(line)
                    if "ready" in report:
                        return
                    if "error" in report:
                        raise LabError(report["error"])
                    if progress is not None:
                        progress(report)
            finally:
                transport.close()
        raise LabError(f"the lab exited during start-up: {self._log_tail()}")

    def _log_tail(self) -> str:
        assert self._log is not None
        return self._log.read()[-2000:].decode(errors="replace").strip()

    def detach(self) -> None:
        """Let the lab outlive its launcher."""
        assert self._lifeline is not None
        os.write(self._lifeline, b"detach\n")
        self._close_lifeline()

    async def stop(self) -> None:
        """Stop a lab that was not detached, and wait until its state is removed."""
        self._close_lifeline()
        process = self._process
        if process is not None:
            if not await _exited(process, _END_TIMEOUT):
                process.kill()  # this kills process 1 of the namespace, and so all its processes
                await _exited(process, _END_TIMEOUT)
            if process.returncode == -signal.SIGKILL:
                await _wait_unlocked(self.paths)
            self._process = None
        if self._log is not None:
            self._log.close()
        lab_paths.remove(self.paths)

    def _close_lifeline(self) -> None:
        if self._lifeline is not None:
            os.close(self._lifeline)
            self._lifeline = None


def _environment() -> dict[str, str]:
    """Return this process's environment, with sbin and `ovnbridge` on PATH and the running packages on PYTHONPATH."""
    packages = lab_paths.package_directories()
    return {
        **os.environ,
        "PATH": f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin:{Path(sys.executable).parent}",
        "PYTHONPATH": os.pathsep.join(filter(None, (*packages, os.environ.get("PYTHONPATH")))),
    }


async def _exited(process: subprocess.Popen[bytes], timeout: float) -> bool:
    try:
        async with asyncio.timeout(timeout):
            while process.poll() is None:
                await asyncio.sleep(0.01)
    except TimeoutError:
        return False
    return True


def supervisor_pid(paths: LabPaths) -> int | None:
    """Return the supervisor's pid in the caller's pid namespace, from the control socket's peer credentials."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        try:
            connection.connect(str(paths.control))
        except OSError:
            return None
        credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    pid: int = struct.unpack("3i", credentials)[0]
    return pid or None


def parent_of(pid: int) -> int:
    """Return the pid of a process's parent."""
    status = Path(f"/proc/{pid}/status").read_text()
    return int(next(line for line in status.splitlines() if line.startswith("PPid:")).split()[1])


async def end(name: str) -> bool:
    """Stop a detached lab. Returns whether it existed. It is safe to repeat."""
    paths = LabPaths(name)
    there = paths.directory.exists()
    pid = supervisor_pid(paths)
    if pid is not None:
        with contextlib.suppress(ProcessLookupError, FileNotFoundError):  # it is already exiting
            await _end_chain(pid)
    elif lab_paths.alive(paths):
        await _end_silent(paths)
    if lab_paths.alive(paths):
        raise LabError(f"lab {name} is coming up or going down; try again")
    lab_paths.remove(paths)
    return there


async def _end_chain(pid: int) -> None:
    """Stop the supervisor, then wait for process 1 of its namespace and for unshare."""
    chain = [pid, first := parent_of(pid), parent_of(first)]
    descriptors: list[int] = []
    try:
        descriptors += [os.pidfd_open(link) for link in chain]
        signal.pidfd_send_signal(descriptors[0], signal.SIGTERM)
        for descriptor, insist in zip(descriptors, (descriptors[0], descriptors[2], descriptors[2]), strict=True):
            if not await _ended(descriptor, _END_TIMEOUT):
                with contextlib.suppress(ProcessLookupError):
                    signal.pidfd_send_signal(insist, signal.SIGKILL)
                await _ended(descriptor, _END_TIMEOUT)
    finally:
        for descriptor in descriptors:
            os.close(descriptor)


async def _end_silent(paths: LabPaths) -> None:
    """Stop a lab whose supervisor hangs or is still starting, by killing its unshare process."""
    try:
        pid = int(paths.pid.read_text())
        descriptor = os.pidfd_open(pid)
    except (OSError, ValueError):
        return
    try:
        line = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        if b"ovnbridge_lab.supervise" in line and paths.directory.name.encode() in line:
            signal.pidfd_send_signal(descriptor, signal.SIGKILL)
            await _ended(descriptor, _END_TIMEOUT)
    except OSError:
        return
    finally:
        os.close(descriptor)
    await _wait_unlocked(paths)


async def _wait_unlocked(paths: LabPaths) -> None:
    """Wait for the processes of a killed lab. They exit after unshare, and their lock prevents the lab's removal."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_END_TIMEOUT):
            while lab_paths.alive(paths):
                await asyncio.sleep(0.01)


async def _ended(descriptor: int, timeout: float) -> bool:
    try:
        async with asyncio.timeout(timeout):
            while not select.select([descriptor], [], [], 0)[0]:
                await asyncio.sleep(0.01)
    except TimeoutError:
        return False
    return True
