"""Finds the metrics that the source publishes, for `generate_references.py`.

A metric is a call such as `metrics.gauge(name, help, …)` or `Sample(name, help, …)`. Many names are built in loops and
helper methods, so this module evaluates constants, unrolls loops and enters the calls of a module's own methods.
"""

from __future__ import annotations

import ast
import importlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).resolve().parent.parent
Scope = dict[str, Any]
"""Known values, by the source text of their name. A missing or None value is known only at run time."""
CALLS = {
    "metrics.count": ("counter", 2),
    "metrics.gauge": ("gauge", 3),
    "metrics.observe": ("histogram", 3),
    "metrics.family": ("gauge", 2),
    "Sample": ("gauge", 3),
    "Figure": ("gauge", 3),
}
"""The default type of each call's metric, and the position of its labels."""
GENERIC = ("ovnbridge.observe.collectors", "ovnbridge.observe.metrics")


class Metric(NamedTuple):
    """One metric, and the module that publishes it."""

    module: str
    name: str
    type: str
    labels: tuple[str, ...]
    help: str


def value(node: ast.expr, scope: Scope) -> Any:
    """Return the value of an expression, or None. An unknown part of an f-string stays in braces."""
    match node:
        case ast.Constant():
            return node.value
        case ast.Name() | ast.Attribute():
            return scope.get(ast.unparse(node))
        case ast.FormattedValue():
            return value(node.value, scope) or f"{{{ast.unparse(node.value)}}}"
        case ast.JoinedStr():
            return "".join(str(value(part, scope)) for part in node.values)
        case ast.Tuple():
            return tuple_value(node, scope)
        case ast.Dict():
            return dict_value(node, scope)
        case ast.Call(func=ast.Attribute(value=owner, attr="items")) if isinstance(table := value(owner, scope), dict):
            return tuple(table.items())
        case ast.Call(func=ast.Attribute(value=ast.Call(func=ast.Name(id="ClusterStatus")))):
            return eval(ast.unparse(node), dict(scope))  # the monitor takes its names from an empty status
        case ast.Compare(left=left, ops=[ast.NotEq()], comparators=[right]) if value(left, scope) is not None:
            return value(left, scope) != value(right, scope)
    return None


def tuple_value(node: ast.Tuple, scope: Scope) -> tuple[Any, ...]:
    """Return the items of a tuple. An unknown `*items` adds none."""
    items: list[Any] = []
    for element in node.elts:
        if isinstance(element, ast.Starred):
            items += value(element.value, scope) or ()
        else:
            items.append(value(element, scope))
    return tuple(items)


def dict_value(node: ast.Dict, scope: Scope) -> dict[Any, Any]:
    """Return the keys of a dictionary. Only the entries of a `**mapping` have values."""
    entries: dict[Any, Any] = {}
    for key, inner in zip(node.keys, node.values, strict=True):
        if key is None:
            entries |= value(inner, scope) or {}
        else:
            entries[value(key, scope)] = None
    return entries


def bind(target: ast.expr, found: Any, scope: Scope) -> None:
    """Assign a value to a name, or unpack it into a tuple of names."""
    if isinstance(target, ast.Tuple):
        for index, part in enumerate(target.elts):
            bind(part, found[index] if isinstance(found, tuple) and index < len(found) else None, scope)
    else:
        scope[ast.unparse(target)] = found


def called(node: ast.Call) -> tuple[str, int] | None:
    """Return the entry of `CALLS` for a call that publishes a metric."""
    return CALLS.get(re.sub(r"^.*[._]metrics\.", "metrics.", ast.unparse(node.func))) if len(node.args) > 1 else None


class Module:
    """Evaluates one module's functions."""

    def __init__(self, name: str, tree: ast.Module) -> None:
        self._name = name
        functions = (node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef))
        self._methods = {f"self.{function.name}": function for function in functions}
        self._globals: Scope = dict(vars(importlib.import_module(name)))
        for node in ast.walk(tree):
            if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]).startswith("self."):
                bind(node.targets[0], value(node.value, {}), self._globals)
        self._entered: list[ast.AST] = []

    def calls(self, node: ast.AST, scope: Scope | None = None) -> Iterator[tuple[ast.Call, Metric]]:
        """Yield each call below `node` whose metric has a known name."""
        scope = self._globals if scope is None else scope
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                scope = dict(scope)
            case ast.Assign(targets=[target]) | ast.AnnAssign(target=target) if (
                scope is not self._globals and node.value
            ):
                bind(target, value(node.value, scope), scope)
            case ast.For():
                items = value(node.iter, scope)
                for item in items if isinstance(items, tuple | dict) else (None,):
                    bind(node.target, item, scope)
                    yield from self._all(node.body, scope)
                return
            case ast.If(test=ast.NamedExpr(value=ast.Call(func=ast.Attribute(value=owner, attr="get"), args=[key]))):
                assert isinstance(node.test, ast.NamedExpr)
                table = value(owner, scope)
                for name, item in table.items() if isinstance(table, dict) else ((None, None),):
                    yield from self._all(node.body, {**scope, ast.unparse(key): name, node.test.target.id: item})
            case ast.If() if value(node.test, scope) is False:
                yield from self._all(node.orelse, scope)
                return
            case ast.Call():
                yield from self._call(node, scope)
        for child in ast.iter_child_nodes(node):
            yield from self.calls(child, scope)

    def _all(self, statements: list[ast.stmt], scope: Scope) -> Iterator[tuple[ast.Call, Metric]]:
        for statement in statements:
            yield from self.calls(statement, scope)

    def _call(self, node: ast.Call, scope: Scope) -> Iterator[tuple[ast.Call, Metric]]:
        arguments = [value(argument, scope) for argument in node.args]
        method = self._methods.get(ast.unparse(node.func))
        if method and any(arguments) and method not in self._entered:
            self._entered.append(method)
            parameters = dict(zip((one.arg for one in method.args.args[1:]), arguments, strict=False))
            yield from self._all(method.body, self._globals | parameters)
            self._entered.pop()
        elif (form := called(node)) and isinstance(name := arguments[0], str) and "{" not in name:
            kind, position = form
            keywords = {keyword.arg: value(keyword.value, scope) for keyword in node.keywords}
            labels = arguments[position] if position < len(arguments) else keywords.get("labels")
            kind = "counter" if keywords.get("total") else keywords.get("kind") or kind
            text = re.sub(r" \{\w+\}", "", arguments[1])
            yield node, Metric(self._name, name, kind, tuple(labels or ()), text)


def metrics() -> list[Metric]:
    """Return all metrics. Exit if the name of one cannot be evaluated."""
    found: dict[tuple[str, str], Metric] = {}
    for path in sorted((ROOT / "ovnbridge").rglob("*.py")):
        name, text = ".".join(path.relative_to(ROOT).with_suffix("").parts), path.read_text()
        if name in GENERIC or not any(call in text for call in CALLS):
            continue
        tree = ast.parse(text)
        unresolved = {node for node in ast.walk(tree) if isinstance(node, ast.Call) and called(node)}
        for call, metric in Module(name, tree).calls(tree):
            unresolved.discard(call)
            found.setdefault((name, metric.name), metric)
        for call in unresolved:
            raise SystemExit(f"{path}:{call.lineno}: cannot evaluate the metric's name; write it as a literal")
    return list(found.values())
