"""Finds the modules that have moved since a release. Python asks it only for a module that no other finder has.

A former module is the same object as the present one, so classes and module state exist once. Every process runs this
module first, so it imports nothing heavy.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec

from ovnbridge.compat.modules import DISSOLVED, new_name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from types import CodeType, ModuleType


class _MovedModule:
    """The loader of a former module name. It returns the module of the present name."""

    def __init__(self, target: ModuleSpec) -> None:
        self._target = target

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        # The import system returns whatever sys.modules has after this call.
        present = sys.modules[module.__name__] = import_module(self._target.name)
        # The path finder comes first, and would load a moved package's submodules a second time.
        for submodule in import_module("pkgutil").walk_packages(
            getattr(present, "__path__", ()), f"{present.__name__}."
        ):
            former = module.__name__ + submodule.name.removeprefix(present.__name__)
            if not former.endswith(".__main__"):
                sys.modules[former] = import_module(new_name(former) or submodule.name)

    def get_code(self, name: str) -> CodeType | None:
        """Return the code that `python -m FORMER_NAME` runs."""
        code: CodeType | None = self._target.loader.get_code(self._target.name)  # type: ignore[union-attr]
        return code


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        if name in DISSOLVED:
            return ModuleSpec(name, None, is_package=True)
        if (present_name := new_name(name)) is not None:
            return _moved(name, present_name)
        return None


def _moved(name: str, present_name: str) -> ModuleSpec | None:
    from importlib.util import find_spec

    target = find_spec(present_name)
    if target is None:
        return None
    is_package = target.submodule_search_locations is not None
    return ModuleSpec(name, _MovedModule(target), origin=target.origin, is_package=is_package)  # type: ignore[arg-type]


def install() -> None:
    """Add the finder, after all others."""
    sys.meta_path.append(_Finder())
