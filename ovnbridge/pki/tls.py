"""Clear text or TLS towards the databases: ENABLE_SSL, and the files of the Secret kube-ovn-tls.

With OVN_NODE_CERTIFICATE a node has a certificate of its own (`certificate.py`) instead of that Secret, which lets
everybody who has it write everything. It reaches SB at a port of its own, where OVN's access control is in force.

Daemons read the files again when they change, so a renewed certificate needs no restart.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from ovnbridge.programs import ToolError

_OPTIONS: Final = {"private-key": "key", "certificate": "cert", "ca-cert": "cacert"}


def enabled() -> bool:
    """Whether connections over the network are encrypted and both sides prove who they are."""
    return os.environ.get("ENABLE_SSL", "").lower() == "true"


def of_node() -> bool:
    """Whether this node has a certificate of its own."""
    return enabled() and os.environ.get("OVN_NODE_CERTIFICATE", "").lower() == "true"


def directory() -> Path:
    """Where the files are."""
    return Path(os.environ.get("OVN_TLS_DIR", "/var/run/tls"))


def options(**files: str) -> list[str]:
    """Of each daemon and tool of OVS and OVN. `files` are others than usual, such as `cacert="nodes"`."""
    names = {option: files.get(file, file) for option, file in _OPTIONS.items()}
    return [f"--{option}={directory() / file}" for option, file in names.items()] if enabled() else []


def have(**files: str) -> None:
    """Raises ToolError as long as one of the files of `options` is missing."""
    for file in _OPTIONS.values():
        path = directory() / files.get(file, file)
        if enabled() and not path.exists():
            raise ToolError(f"there is no {path}")


def remote(address: str, port: int) -> str:
    """A server's address as clients are given it."""
    return f"{'ssl' if enabled() else 'tcp'}:[{address}]:{port}"


def listener(address: str, port: int) -> str:
    """The same for the server itself."""
    return f"{'pssl' if enabled() else 'ptcp'}:{port}:[{address}]"
