"""The files of a lab. One directory under /run is all that exists of a lab outside its namespaces.

Real nodes also have a directory on disk, and cgroups, which the file `groups` lists. Unix socket paths are limited to
107 bytes, so these paths stay below 60.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import time
from pathlib import Path

import ovnbridge
import ovnbridge_lab
from ovnbridge_lab.errors import LabError

STATE_ROOT = Path("/run/ovnbridge-lab")
DISK_ROOT = Path("/var/tmp/ovnbridge-lab")
"""The directory for the large files of real nodes: images, volumes and logs."""
_GROUP_TIMEOUT = 2.0


class LabPaths:
    """The paths of one lab's files."""

    def __init__(self, name: str) -> None:
        self.directory = STATE_ROOT / name
        self.lock = self.directory / "lock"
        self.options = self.directory / "options.json"
        self.pid = self.directory / "pid"
        self.control = self.directory / "control.sock"
        self.kubeconfig = self.directory / "kubeconfig"
        self.logs = self.directory / "logs"
        self.central = self.directory / "central"
        self.kubernetes = self.directory / "kubernetes"
        self.nodes_kubeconfig = self.directory / "nodes.kubeconfig"
        self.groups = self.directory / "groups"
        self.disk = DISK_ROOT / name
        self.images = self.disk / "images"

    def node(self, name: str) -> Path:
        return self.directory / name

    def cni_configuration(self, node: str) -> Path:
        return self.node(node) / "cni" / "net.d"

    def cni_socket(self, node: str) -> Path:
        return self.node(node) / "cni.sock"

    def cni_binaries(self, node: str) -> Path:
        return self.node(node) / "cni" / "bin"

    def tls(self, owner: str) -> Path:
        """Return the directory of the databases' TLS files for `central`, `controller` or a node."""
        return self.directory / "tls" / owner

    def log(self, component: str) -> Path:
        return self.logs / f"{component}.log"


def claim(paths: LabPaths) -> int:
    """Take the lab's lock, remove the leftovers of a dead lab, and return the lock's file descriptor.

    The supervisor inherits the descriptor, so the lock is held exactly as long as the lab runs.
    """
    while True:
        try:
            paths.directory.mkdir(mode=0o755, parents=True, exist_ok=True)
            descriptor = os.open(paths.lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except FileNotFoundError:  # a previous lab of this name has just removed the directory
            continue
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(descriptor)
            raise LabError(f"lab {paths.directory.name} is already up (see `ovnbridge lab status`)") from None
        if paths.lock.exists() and os.path.samestat(os.fstat(descriptor), os.stat(paths.lock)):
            _empty(paths)
            return descriptor
        os.close(descriptor)


def alive(paths: LabPaths) -> bool:
    """Return whether the lock is held, which means that the lab is starting, running or stopping."""
    try:
        descriptor = os.open(paths.lock, os.O_RDWR | os.O_CLOEXEC)
    except FileNotFoundError:
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False


def remove(paths: LabPaths) -> None:
    """Remove the files of a stopped lab. Does nothing if a lab of that name holds the lock."""
    if not paths.directory.exists():
        with contextlib.suppress(OSError):  # it is absent, or other labs use it
            STATE_ROOT.rmdir()
        return
    try:
        descriptor = claim(paths)
    except LabError:
        return
    # Remove the lock last, so that the next lab to create it finds an empty directory.
    _empty(paths)
    paths.lock.unlink(missing_ok=True)
    for directory in (paths.directory, STATE_ROOT):
        try:
            directory.rmdir()
        except OSError:  # a new lab of this name, or another lab, uses it
            break
    os.close(descriptor)


def remove_stale() -> list[str]:
    """Remove the directories of labs that died without cleaning up. Returns their names."""
    found = [LabPaths(directory.name) for directory in STATE_ROOT.iterdir()] if STATE_ROOT.exists() else []
    dead = [paths for paths in found if not alive(paths)]
    for paths in dead:
        remove(paths)
    return [paths.directory.name for paths in dead]


def lab_names() -> list[str]:
    """Return the names of the labs running on this host."""
    if not STATE_ROOT.exists():
        return []
    return sorted(directory.name for directory in STATE_ROOT.iterdir() if alive(LabPaths(directory.name)))


def _remove_group(top: Path) -> None:
    """Remove a cgroup tree, retrying until its killed processes have exited."""
    deadline = time.monotonic() + _GROUP_TIMEOUT
    while top.exists() and time.monotonic() < deadline:
        for directory, _, _ in os.walk(top, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(directory)


def _empty(paths: LabPaths) -> None:
    """Remove the cgroups and disk directory of real nodes, then all files except the lock."""
    if paths.groups.exists():
        for top in paths.groups.read_text().splitlines():
            _remove_group(Path(top))
    shutil.rmtree(paths.disk, ignore_errors=True)
    with contextlib.suppress(OSError):
        DISK_ROOT.rmdir()
    for entry in paths.directory.iterdir():
        if entry == paths.lock:
            continue
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry, ignore_errors=True)
        else:
            entry.unlink(missing_ok=True)


def package_directories() -> list[str]:
    """Return the directories from which this process has imported ovnbridge and the lab."""
    return [str(Path(package.__path__[0]).parent) for package in (ovnbridge, ovnbridge_lab)]
