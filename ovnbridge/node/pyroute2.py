"""Lets the agent import pyroute2's message codecs without the rest of that library.

Importing any module of pyroute2 runs the package's `__init__`, which imports all its clients, SQLite and unittest. That
would cost the agent 8 MiB on every node, about a seventh of its memory (`python -m bench.imports`).

So this module puts the package into `sys.modules` without running its `__init__`. Submodules are found as usual. A
program that shares the process can still write `from pyroute2 import IPRoute`: the first such name runs the `__init__`.
"""

from __future__ import annotations

import importlib.util
import sys
from typing import Any, Final

_PACKAGE: Final = "pyroute2"


def postpone_package_import() -> None:
    """Register the package, and run its `__init__` only when a program asks for a name that it defines."""
    spec = importlib.util.find_spec(_PACKAGE)
    if _PACKAGE in sys.modules or spec is None or spec.loader is None:
        return
    loader = spec.loader
    package = importlib.util.module_from_spec(spec)

    def attribute(name: str) -> Any:
        if importlib.util.find_spec(f"{_PACKAGE}.{name}") is not None:
            raise AttributeError(name)  # Python then imports that submodule.
        del package.__dict__["__getattr__"]
        loader.exec_module(package)
        return getattr(package, name)

    package.__dict__["__getattr__"] = attribute
    sys.modules[_PACKAGE] = package
