"""The import hook that gives programs the Python names of earlier releases.

Modules and names get better names over time, and a program written for an earlier release must keep working. An alias
beside each renamed definition would be in every reader's way. So `modules.py` and `names.py` list the former names, and
this hook applies them while a module is imported.

A former name is always the same object as the present one, so classes and module state exist once:

    from ovnbridge.validation.validator import Judge    # the class Validator of ovnbridge.validation.validator

Every process runs this module first, so it imports nothing heavy.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder

from ovnbridge.compat import names
from ovnbridge.compat.modules import DISSOLVED, new_name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from types import CodeType, ModuleType
    from typing import Any


class _MovedModule:
    """The loader of a former module name. It returns the module of the present name."""

    def __init__(self, target: ModuleSpec) -> None:
        self._target = target

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        # The import system returns whatever sys.modules has after this call.
        sys.modules[module.__name__] = import_module(self._target.name)

    def get_code(self, name: str) -> CodeType | None:
        """Return the code that `python -m FORMER_NAME` runs."""
        code: CodeType | None = self._target.loader.get_code(self._target.name)  # type: ignore[union-attr]
        return code


class _WithFormerNames:
    """Wraps the ordinary loader of a module, and adds the former names after the module has run."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        self._loader.exec_module(module)
        names.add_to(module)


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        if name in DISSOLVED:
            return ModuleSpec(name, None, is_package=True)
        if name in names.MODULES:
            return _with_former_names(name, path)
        if (present_name := new_name(name)) is not None:
            return _moved(name, present_name)
        return None


def _with_former_names(name: str, path: Sequence[str] | None) -> ModuleSpec | None:
    spec = PathFinder.find_spec(name, path)
    if spec is not None:
        spec.loader = _WithFormerNames(spec.loader)  # type: ignore[assignment]
    return spec


def _moved(name: str, present_name: str) -> ModuleSpec | None:
    from importlib.util import find_spec

    target = find_spec(present_name)
    if target is None:
        return None
    is_package = target.submodule_search_locations is not None
    return ModuleSpec(name, _MovedModule(target), origin=target.origin, is_package=is_package)  # type: ignore[arg-type]


def install() -> None:
    """Put the hook before the path finder, which would load a moved package's submodules a second time."""
    sys.meta_path.insert(0, _Finder())
