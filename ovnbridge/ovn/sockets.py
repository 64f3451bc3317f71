"""Tells from their sockets which daemons run, also in other containers."""

from __future__ import annotations

import errno
import os
import socket
from pathlib import Path


def listens(control: Path) -> bool:
    """Return whether a daemon listens on a socket, even if it is too busy to reply."""
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(2)
        return client.connect_ex(os.fspath(control)) not in (errno.ENOENT, errno.ECONNREFUSED)


def kube_ovn_sockets(daemon: str, directory: Path) -> list[Path]:
    """Return the control sockets of running daemons that Kube-OVN started. Their names have the process ID."""
    candidates = directory.glob(f"{daemon}.*.ctl")
    return [path for path in candidates if not path.is_symlink() and listens(path)]
