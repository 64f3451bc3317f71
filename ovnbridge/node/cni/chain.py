"""Chains Cilium's plug-in after ovnbridge's, and reads the CNI configuration that the container runtime uses."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, Final

import msgspec

CILIUM: Final = "cilium-cni"
USERSPACE: Final = "the userspace datapath reads a pod's packets before Cilium does, which bypasses egress policies"
_EXTENSIONS: Final = (".conf", ".conflist", ".json")


class InForce(msgspec.Struct, frozen=True):
    """A node's CNI configuration: its file name, its plug-ins in order, and those that are not installed."""

    file: str = ""
    plugins: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()


def _plugins(configuration: Any) -> tuple[str, ...]:
    """Return the plug-in types of a configuration or a list. Raises TypeError, KeyError or AttributeError."""
    return tuple(str(plugin["type"]) for plugin in configuration.get("plugins", [configuration]))


def in_force(directory: Path, binaries: Path | None) -> InForce:
    """Read the first configuration by file name, as containerd and CRI-O do. Blocking."""
    first = min((path for path in directory.glob("*") if path.suffix in _EXTENSIONS), default=None)
    if first is None:
        return InForce()
    try:
        plugins = _plugins(json.loads(first.read_bytes()))
    except (OSError, ValueError, TypeError, KeyError, AttributeError):
        return InForce(first.name)
    missing = tuple(name for name in plugins if binaries is not None and not (binaries / name).is_file())
    return InForce(first.name, plugins, missing)


def with_cilium(content: bytes) -> bytes:
    """Return a configuration list that includes Cilium's plug-in. Raises ValueError if `content` is not a list."""
    try:
        configuration = json.loads(content)
        if CILIUM in _plugins(configuration):
            return content
        configuration["plugins"].append({"type": CILIUM, "chaining-mode": "generic-veth"})
    except (TypeError, KeyError, AttributeError):
        raise ValueError("it has no list of plug-ins") from None
    return json.dumps(configuration, indent=4).encode() + b"\n"
