"""Keeps the import paths of moved modules working.

Importing an old name returns the module object of the new name, so classes and module state exist once.
Every process imports this module, so it imports nothing that the interpreter has not already loaded.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import CodeType, ModuleType

MOVED = {"ovnbridge.lab": "ovnbridge_lab"}
"""Old name to new name. The entry of a package also covers its submodules."""


def new_name(name: str) -> str | None:
    """Return the present name of a module, or None if it has not moved."""
    for old, new in MOVED.items():
        if name == old or name.startswith(f"{old}."):
            return new + name.removeprefix(old)
    return None


class _Alias:
    """The loader of one old name."""

    def __init__(self, target: ModuleSpec) -> None:
        self._target = target

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        # The import system returns whatever sys.modules holds after this call.
        sys.modules[module.__name__] = import_module(self._target.name)

    def get_code(self, name: str) -> CodeType | None:
        """Return the code that `python -m OLD_NAME` runs."""
        code: CodeType | None = self._target.loader.get_code(self._target.name)  # type: ignore[union-attr]
        return code


class _Finder:
    """Finds the old names of `MOVED`."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        new = new_name(name)
        if new is None:
            return None
        from importlib.util import find_spec

        found = find_spec(new)
        if found is None:
            return None
        is_package = found.submodule_search_locations is not None
        return ModuleSpec(name, _Alias(found), origin=found.origin, is_package=is_package)  # type: ignore[arg-type]


def install() -> None:
    """Put the finder before the path finder, which would load a moved package's submodules a second time."""
    sys.meta_path.insert(0, _Finder())
