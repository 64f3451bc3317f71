"""Lets a module, a class or a function keep the names that it had in an earlier release.

Each declaration stands beside the present name. `compat/modules.py` lists the modules that have moved as a whole.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from functools import wraps
from importlib import import_module
from types import ModuleType
from typing import Any, TypeVar, cast

C = TypeVar("C", bound=type)
F = TypeVar("F", bound=Callable[..., Any])


class _ModuleWithFormerNames(ModuleType):
    """Reads and sets the present name in place of a former one. `mock.patch` undoes its change with `del`."""

    __former__: dict[str, str]
    __replaced__: dict[str, list[Any]]

    def __getattr__(self, name: str) -> Any:
        if name == "__all__":  # `from module import *` asks for it
            return [*(defined for defined in vars(self) if not defined.startswith("_")), *self.__former__]
        if name not in self.__former__:
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")
        return getattr(*self._present(name))

    def __setattr__(self, name: str, value: Any) -> None:
        if name in self.__former__ and name not in vars(self):
            self.__replaced__.setdefault(name, []).append(getattr(self, name))
            setattr(*self._present(name), value)
        else:
            super().__setattr__(name, value)

    def __delattr__(self, name: str) -> None:
        if self.__replaced__.get(name):
            setattr(*self._present(name), self.__replaced__[name].pop())
        else:
            super().__delattr__(name)

    def _present(self, former: str) -> tuple[ModuleType, str]:
        other_module, _, name = self.__former__[former].rpartition(":")
        return import_module(other_module) if other_module else self, name


def former_names(module_name: str, /, **present: str) -> None:
    """Give a module former names. `MODULE:NAME` is in another module, which is imported only when the name is used."""
    module = sys.modules[module_name]
    vars(module).update(__former__=present, __replaced__={})
    vars(module).get("__all__", []).extend(present)
    module.__class__ = _ModuleWithFormerNames


def former_members(**present: str) -> Callable[[C], C]:
    """Give a class the former names of methods and properties. A subclass may override either name."""

    def follow_overrides(subclass: type, **_: Any) -> None:
        for former, name in present.items():
            if former in vars(subclass) and name not in vars(subclass):
                setattr(subclass, name, vars(subclass)[former])

    def decorate(owner: C) -> C:
        for former, name in present.items():
            setattr(owner, former, getattr(owner, name))
        if not getattr(owner, "_is_protocol", False):  # `Protocol` needs its own hook.
            owner.__init_subclass__ = classmethod(follow_overrides)  # type: ignore[method-assign,assignment,arg-type]
        return owner

    return decorate


def former_parameters(**present: str) -> Callable[[F], F]:
    """Let a function accept the former names of its keyword arguments."""

    def decorate(function: F) -> F:
        @wraps(function)
        def call(*arguments: Any, **keywords: Any) -> Any:
            if keywords:
                keywords = {present.get(name, name): value for name, value in keywords.items()}
            return function(*arguments, **keywords)

        call.former_parameters = present  # type: ignore[attr-defined]
        return cast(F, call)

    return decorate


def former_length(length: int) -> Callable[[C], C]:
    """Let another program unpack a named tuple into as many names as it had before 0.3.0 appended fields.

    Python does not tell an iterator how many values the caller wants, so this reads the number from that program's
    instruction. The product always gets all fields. Use a struct for a value that may grow.
    """

    def iterate(self: tuple[Any, ...]) -> Iterator[Any]:
        caller = sys._getframe(1)  # noqa: SLF001
        package = caller.f_globals.get("__name__", "").partition(".")[0]
        if package != "ovnbridge" and package not in sys.stdlib_module_names:
            unpacking = bytes((import_module("opcode").opmap["UNPACK_SEQUENCE"], length))
            if caller.f_code.co_code.startswith(unpacking, caller.f_lasti):
                return iter(self[:length])
        return tuple.__iter__(self)

    def decorate(named_tuple: C) -> C:
        named_tuple.__iter__ = iterate  # type: ignore[attr-defined]
        return named_tuple

    return decorate
