"""A Kubernetes cluster on one host: OVN nodes in network namespaces, an API server, and simulated kubelets.

`Lab` is the interface for tests and for the command line. A lab is one supervisor process (`supervise`) in private
mount and pid namespaces, started by `launch`. Callers use its control socket or enter its namespaces. The names here
load on first use, because the roles import this package only for its commands.

Two terms recur. A *machine* is a set of namespaces that simulates a host, such as a node. A *stand-in* is a simplified
replacement for a Kubernetes component or for a pod's program.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ovnbridge_lab.errors import LabError
    from ovnbridge_lab.lab import Lab
    from ovnbridge_lab.matrix import Matrix
    from ovnbridge_lab.options import Network
    from ovnbridge_lab.processes import Completed

__all__ = ["Completed", "Lab", "LabError", "Matrix", "Network"]

_MODULES = {"Completed": "processes", "Lab": "lab", "LabError": "errors", "Matrix": "matrix", "Network": "options"}


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(f"ovnbridge_lab.{_MODULES[name]}"), name)
