"""The TLS settings for connections to the OVN databases: ENABLE_SSL and the files of the Secret kube-ovn-tls.

That Secret grants full write access. With OVN_NODE_CERTIFICATE, a node uses its own certificate instead
(`ovn/certificate.py`) and reaches SB on a separate port, where OVN's RBAC applies. The daemons reload changed files, so
a renewal needs no restart.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from ovnbridge.programs import ToolError

DIRECTORY_VARIABLE: Final = "OVN_TLS_DIR"
DEFAULT_DIRECTORY: Final = "/var/run/tls"
_OPTIONS: Final = {"private-key": "key", "certificate": "cert", "ca-cert": "cacert"}


def enabled() -> bool:
    """Return whether network connections use mutual TLS."""
    return os.environ.get("ENABLE_SSL", "").lower() == "true"


def of_node() -> bool:
    """Return whether this node uses its own certificate."""
    return enabled() and os.environ.get("OVN_NODE_CERTIFICATE", "").lower() == "true"


def directory() -> Path:
    """Return the directory of the key and the certificates."""
    return Path(os.environ.get(DIRECTORY_VARIABLE, DEFAULT_DIRECTORY))


def options(**files: str) -> list[str]:
    """Return the TLS options of OVS and OVN programs. `files` overrides file names, as in `cacert="nodes"`."""
    names = {option: files.get(file, file) for option, file in _OPTIONS.items()}
    if not enabled():
        return []
    return [f"--{option}={directory() / file}" for option, file in names.items()]


def have(**files: str) -> None:
    """Raise ToolError if TLS is enabled and a file of `options` is missing."""
    for file in _OPTIONS.values():
        path = directory() / files.get(file, file)
        if enabled() and not path.exists():
            raise ToolError(f"there is no {path}")


def remote(address: str, port: int) -> str:
    """Return the OVSDB remote for connecting to an address and port."""
    return f"{'ssl' if enabled() else 'tcp'}:[{address}]:{port}"


def listener(address: str, port: int) -> str:
    """Return the OVSDB remote for listening on an address and port."""
    return f"{'pssl' if enabled() else 'ptcp'}:{port}:[{address}]"
