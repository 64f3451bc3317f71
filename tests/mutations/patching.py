"""Puts a mutant into a process that has already imported its module, which saves seconds of imports.

A function gets the mutant's code object, so all references to it follow. A constant is evaluated again, and replaced
in each module that has imported it. `readers.py` decides whether that is the same as a new import.
"""

from __future__ import annotations

import ast
import gc
import os
import sys
from collections import defaultdict
from collections.abc import Iterator
from types import CodeType, FunctionType

from tests.mutations.mutants import Mutant
from tests.mutations.readers import assigned_name

Functions = dict[tuple[str, int], list[FunctionType]]


def module_name(path: str) -> str:
    return path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def live_functions() -> Functions:
    """Return this process's functions by their file and first line."""
    gc.unfreeze()
    functions: Functions = defaultdict(list)
    for found in gc.get_objects():
        if type(found) is FunctionType:
            functions[found.__code__.co_filename, found.__code__.co_firstlineno].append(found)
    gc.freeze()  # Or each fork would copy the pages that its first collection visits.
    return functions


def _code_objects(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _code_objects(constant)


def replace_function(mutant: Mutant, mutated: bytes, functions: Functions) -> None:
    """Raises ValueError if the mutant needs other free variables, as when it loses its call of `super`."""
    filename = os.path.abspath(mutant.path)
    for code in _code_objects(compile(mutated, filename, "exec", dont_inherit=True)):
        if code.co_firstlineno == mutant.function_line:
            for function in functions[filename, mutant.function_line]:
                if function.__code__.co_qualname == code.co_qualname:
                    function.__code__ = code


def replace_constants(path: str, mutated: bytes, names: tuple[str, ...]) -> None:
    namespace = vars(sys.modules[module_name(path)])
    for statement in ast.parse(mutated).body:
        name = assigned_name(statement)
        if name in names and isinstance(statement, ast.Assign | ast.AnnAssign) and statement.value:
            original = namespace[name]
            value = eval(compile(ast.Expression(statement.value), os.path.abspath(path), "eval"), namespace)
            for module in list(sys.modules.values()):
                variables = getattr(module, "__dict__", {})
                if name in variables and variables[name] is original:
                    variables[name] = value
