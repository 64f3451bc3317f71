"""`@memoised` marks exactly the functions that the product runs as queries."""

from __future__ import annotations

import ast
import importlib
import inspect
from pathlib import Path

import pytest

import ovnbridge
from ovnbridge.engine.reader import memoised

PACKAGE = Path(ovnbridge.__file__).parent


def value_of(module, node):
    if isinstance(node, ast.Name):
        return vars(module).get(node.id)
    if isinstance(node, ast.Attribute) and inspect.ismodule(owner := value_of(module, node.value)):
        return getattr(owner, node.attr, None)
    return None


def modules_with_readers():
    for path in PACKAGE.rglob("*.py"):
        if "eader" in (text := path.read_text()):
            name = ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts).removesuffix(".__init__")
            yield importlib.import_module(name), list(ast.walk(ast.parse(text)))


def test_each_query_is_marked_and_no_marked_function_is_only_called():
    queried, passed_on, marked = set(), set(), set()
    for module, nodes in modules_with_readers():
        calls = [node for node in nodes if isinstance(node, ast.Call)]
        called = {call.func for call in calls}
        queries = (call for call in calls if getattr(call.func, "attr", "") == "query" and call.args)
        queried.update(filter(inspect.isfunction, (value_of(module, call.args[0]) for call in queries)))
        passed_on.update(filter(inspect.isfunction, (value_of(module, node) for node in nodes if node not in called)))
        marked.update(one for one in filter(inspect.isfunction, vars(module).values()) if hasattr(one, "is_memoised"))
    assert len(queried) > 100
    assert queried - marked == set()
    assert marked - passed_on == set()


def test_a_generator_is_no_query():
    def numbers(reader):
        yield 1

    with pytest.raises(TypeError, match="numbers must return its result"):
        memoised(numbers)
