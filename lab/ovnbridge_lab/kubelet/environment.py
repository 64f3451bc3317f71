"""The resources that the kubelet stand-in of one node uses."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from ovnbridge_lab.machine import Holder
from ovnbridge_lab.namespaces import Namespaces


@dataclass(frozen=True, kw_only=True)
class NodeEnvironment:
    """One node's name, addresses, namespaces and directories."""

    name: str
    addresses: tuple[str, ...]
    holder: Holder
    pod_root: Holder
    cni_configuration: Path
    cni_binaries: Path
    logs: Path
    namespaces: Namespaces

    @property
    def address(self) -> str:
        """The node's first InternalIP."""
        return self.addresses[0]
