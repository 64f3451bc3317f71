"""Finds the reasons of events and conditions in the product's source.

A reason is a word in CamelCase that reaches a parameter, a variable or a key with the name `reason`. The search follows
constants, local variables and conditional expressions, but no calls.
"""

from __future__ import annotations

import ast
import importlib
import inspect
import re
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any, Final

PACKAGE: Final = Path(__file__).resolve().parent.parent / "ovnbridge"
_WITHOUT_REASONS: Final = ("compat", "console", "kube", "operations", "ovsdb", "webhook")
"""These packages use the word for errors of the API server, or only read the reasons of others."""
_NEVER_SHOWN: Final = {"Deposed"}
"""The reason of an ApiError."""
_CAMEL_CASE: Final = re.compile(r"[A-Z][A-Za-z0-9]*[a-z][A-Za-z0-9]*")


class _Source:
    """One module, with its syntax and its values."""

    def __init__(self, module: ModuleType, methods: dict[str, int]) -> None:
        self._module = module
        self._methods = methods
        self._nodes = list(ast.walk(ast.parse(inspect.getsource(module))))

    def reasons(self) -> Iterator[str]:
        """Yield each reason, perhaps several times."""
        for node in self._nodes:
            for expression in self._expressions(node):
                yield from filter(_CAMEL_CASE.fullmatch, self._words(expression))

    def _expressions(self, node: ast.AST) -> Iterator[ast.expr]:
        match node:
            case ast.Call(func=function, args=arguments, keywords=keywords):
                yield from (keyword.value for keyword in keywords if keyword.arg == "reason")
                if (place := self._place_of_reason(function)) is not None:
                    yield from arguments[place : place + 1]
            case ast.Dict(keys=keys, values=values):
                pairs = zip(keys, values, strict=True)
                yield from (value for key, value in pairs if getattr(key, "value", "") == "reason")
            case ast.Assign(targets=[ast.Tuple(elts=targets)], value=value):
                for place, target in enumerate(targets):
                    if _is_reason(target):
                        yield from (one.elts[place] for one in _branches(value) if isinstance(one, ast.Tuple))
            case ast.Assign(targets=[target], value=value) | ast.AnnAssign(target=target, value=ast.expr() as value):
                if _is_reason(target):
                    yield value
            case ast.arguments(args=names, defaults=defaults):
                last = zip(reversed(names), reversed(defaults), strict=False)
                yield from (default for name, default in last if name.arg == "reason")

    def _place_of_reason(self, function: ast.expr) -> int | None:
        try:
            return list(inspect.signature(self._value(function)).parameters).index("reason")
        except TypeError:  # It is a method of an unknown object.
            return self._methods.get(getattr(function, "attr", ""))
        except ValueError:
            return None

    def _value(self, node: ast.expr) -> Any:
        if isinstance(node, ast.Attribute):
            owner = self._value(node.value)
            return getattr(owner, node.attr, None) if inspect.ismodule(owner) else None
        return vars(self._module).get(node.id) if isinstance(node, ast.Name) else getattr(node, "value", None)

    def _words(self, expression: ast.expr) -> Iterator[str]:
        for branch in _branches(expression):
            if isinstance(branch, ast.JoinedStr):  # `X` stands for a kind's name.
                yield "".join(str(part.value) if isinstance(part, ast.Constant) else "X" for part in branch.values)
            elif isinstance(value := self._value(branch), str):
                yield value


def _is_reason(target: ast.expr) -> bool:
    name: str = getattr(target, "id", "") or getattr(target, "attr", "")
    return name.lower().endswith("reason")


def _branches(expression: ast.expr) -> Iterator[ast.expr]:
    if isinstance(expression, ast.IfExp):
        yield from (*_branches(expression.body), *_branches(expression.orelse))
    elif isinstance(expression, ast.BoolOp):
        yield from (branch for value in expression.values for branch in _branches(value))
    else:
        yield expression


def _modules() -> Iterator[ModuleType]:
    for path in sorted(PACKAGE.rglob("*.py")):
        parts = path.relative_to(PACKAGE).with_suffix("").parts
        if parts[0] not in _WITHOUT_REASONS and not parts[-1].startswith("__"):
            yield importlib.import_module(".".join((PACKAGE.name, *parts)))


def _methods_with_reasons(modules: list[ModuleType]) -> dict[str, int]:
    """Return the place of the parameter `reason` after `self`, by the name of the method."""
    classes = (value for module in modules for value in vars(module).values() if inspect.isclass(value))
    places = {}
    for owner in (one for one in classes if one.__module__.startswith(PACKAGE.name)):
        for name, method in vars(owner).items():
            if inspect.isfunction(method) and "reason" in (parameters := list(inspect.signature(method).parameters)):
                places[name] = parameters.index("reason") - 1
    return places


def disagreements(described: set[str]) -> list[str]:
    """Return the reasons that are not described, and the described ones that the source does not contain at all."""
    modules = list(_modules())
    methods = _methods_with_reasons(modules)
    found = {reason for module in modules for reason in _Source(module, methods).reasons()} - _NEVER_SHOWN
    text = "".join(map(inspect.getsource, modules))
    return sorted((found - described) | {reason for reason in described - found if f'"{reason}"' not in text})
