"""Runs all daemons of `ovn-central` or of `ovs-ovn` in one container, as Kube-OVN's manifests expect.

Each daemon has the supervisor that it has in a container of its own, in a child process. A supervisor that exits is
started again alone, so a failure of ovn-controller does not stop ovs-vswitchd.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from ovnbridge.ovn import databases, local_ovs
from ovnbridge.ovn.control import call, kube_ovn_sockets, listens
from ovnbridge.ovn.flows import SavedFlows
from ovnbridge.ovn.tools import ToolError, log_line
from ovnbridge.pki import tls

_POLL_SECONDS: Final = 0.5
_RESTART_SECONDS: Final = 5.0
_EXIT_SECONDS: Final = 20.0
_STARTED: Final = Path(os.environ.get("TMPDIR") or "/tmp", "ovnbridge-started")
"""A file of this container, which `ovs-healthcheck.sh` requires. Until it exists, the daemons are another pod's."""


class _Supervisors:
    """The child processes. They stop in reverse order."""

    def __init__(self, parts: Sequence[str]) -> None:
        self._parts = parts
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self._restart_at = dict.fromkeys(parts, 0.0)

    def start_missing(self) -> None:
        for part in self._parts:
            process = self._running.get(part)
            if process is not None and process.poll() is not None:
                log_line(f"{part} ended with status {process.returncode}; it starts again in {_RESTART_SECONDS:g} s")
                with contextlib.suppress(ProcessLookupError):  # the daemon outlives a supervisor that was killed
                    os.killpg(process.pid, signal.SIGKILL)
                del self._running[part]
                self._restart_at[part] = time.monotonic() + _RESTART_SECONDS
            elif process is None and time.monotonic() >= self._restart_at[part]:
                command = [sys.executable, "-m", "ovnbridge.ovn", *part.split()]
                self._running[part] = subprocess.Popen(command, start_new_session=True)

    def stop(self) -> None:
        for part in reversed(self._parts):
            if process := self._running.pop(part, None):
                process.terminate()
                process.wait()


def _supervise(parts: Sequence[str], superseded: Callable[[], bool]) -> None:
    """Run the supervisors until SIGTERM, or until another pod takes over."""
    supervisors = _Supervisors(parts)
    try:
        while not superseded():
            supervisors.start_missing()
            time.sleep(_POLL_SECONDS)
    finally:
        supervisors.stop()


def _exit_on_signals() -> None:
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: sys.exit(0))


def run_central() -> None:
    """Run the databases and northd, and the relay if nodes have their own certificates."""
    _exit_on_signals()
    parts = ["db nb", "db sb", "northd", *(["relay"] if tls.of_node() else [])]
    _supervise(parts, superseded=lambda: False)


def run_node() -> None:
    """Run Open vSwitch and ovn-controller.

    Kube-OVN's DaemonSet starts a new pod beside the old one, and deletes the old one when the new one is Ready. So the
    new pod stops the old daemons. A pod of ovnbridge stops its own when another has written the file `owner`.
    """
    _exit_on_signals()
    directory = local_ovs.run_directory()
    directory.mkdir(parents=True, exist_ok=True)
    owner = directory / "ovnbridge-owner"
    token = secrets.token_hex(8)
    owner.unlink(missing_ok=True)
    owner.write_text(token)
    _stop_kube_ovn(directory)
    while any(map(listens, (directory / "db.sock", directory / "ovs-vswitchd.ctl"))):
        log_line("waiting for the Open vSwitch of the previous pod to stop")
        time.sleep(1)
    _STARTED.touch()
    if os.access(databases.run_directory(), os.W_OK):  # ovn-appctl and the pinger look there
        os.environ["OVN_CONTROLLER_PIDFILE"] = os.fspath(databases.run_directory() / "ovn-controller.pid")

    def superseded() -> bool:
        with contextlib.suppress(FileNotFoundError):
            if owner.read_text() != token:
                return True
        return bool(kube_ovn_sockets("ovsdb-server", directory))

    _supervise(("switch-db", "switch", "controller"), superseded)
    log_line("another pod runs Open vSwitch on this node now")
    signal.pause()  # a container that exits would be restarted, and take over again


def _stop_kube_ovn(directory: Path) -> None:
    """Stop the daemons of a pod of Kube-OVN. The flows are saved, and the chassis stays in SB."""
    for control in kube_ovn_sockets("ovn-controller", databases.run_directory()):
        call(control, "exit", "--restart", seconds=_EXIT_SECONDS)
    if kube_ovn_sockets("ovs-vswitchd", directory):
        try:
            SavedFlows(directory).save()
        except (ToolError, OSError) as error:
            log_line(f"cannot save the flows of the previous pod: {error}")
    for daemon in ("ovs-vswitchd", "ovsdb-server"):
        for control in kube_ovn_sockets(daemon, directory):
            call(control, "exit", seconds=_EXIT_SECONDS)
            while listens(control):
                time.sleep(0.1)
