"""Finds where the result of code that runs on import is used, because no test runs such a line itself.

The tests of `LIMIT = 10` are those that run a line with `LIMIT`, or with a constant that is computed from it.
Names are compared as text, in the files that also mention the module.
"""

from __future__ import annotations

import ast
import functools
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.mutations.lines import Line
from tests.mutations.mutants import first_line, function_around, lines_of


class Readers(NamedTuple):
    lines: set[Line]
    test_files: set[str]
    """Those that read the constant themselves."""
    constants: tuple[str, ...]
    """If it is enough to evaluate constants of the module again, their names."""


def assigned_name(statement: ast.stmt) -> str:
    match statement:
        case ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)):
            return name
    return ""


@functools.cache
def _texts(folder: str) -> dict[str, str]:
    return {str(path): path.read_text() for path in Path(folder).rglob("*.py")}


@functools.cache
def _tree(path: str) -> ast.Module:
    return ast.parse(Path(path).read_bytes())


def files_that_mention(folder: str, path: str, name: str = "") -> list[str]:
    """Return the files of a folder that may import a module, and have this name in them."""
    module = Path(path.removesuffix("/__init__.py"))
    imports = re.compile(rf"{module.parent.name}(\.| import (\([^)]*|.*)\b){module.stem}\b")
    word = re.compile(rf"\b{name}\b")
    texts = ((file, text) for file, text in _texts(folder).items() if name in text and word.search(text))
    return [file for file, text in texts if file == path or imports.search(text)]


def _uses(name: str, nodes: tuple[ast.AST, ...]) -> Iterator[tuple[ast.AST, ...]]:
    """Yield each place that reads a name, with the nodes around it."""
    match nodes[-1]:
        case ast.Name(id=found, ctx=ast.Load()) | ast.Attribute(attr=found) if found == name:
            yield nodes
    for child in ast.iter_child_nodes(nodes[-1]):
        yield from _uses(name, (*nodes, child))


def readers_of(path: str, line: int) -> Readers:
    """Return the readers of the module's statement that has this line."""
    return _readers(path, next(node for node in _tree(path).body if first_line(node) <= line <= lines_of(node)[-1]))


@functools.cache
def _readers(path: str, statement: ast.stmt) -> Readers:
    lines: set[Line] = set()
    test_files: set[str] = set()
    are_only_constants = True
    definitions = [(path, statement)]
    for file, definition in definitions:
        lines |= {(file, number) for number in lines_of(definition)}
        are_only_constants &= file == path and bool(assigned_name(definition))
        name = assigned_name(definition) or getattr(definition, "name", "")
        if not name:
            continue
        for reader in files_that_mention("tests", file, name):
            for nodes in _uses(name, (_tree(reader),)):
                test_files.add(reader)
                are_only_constants &= bool(function_around(nodes))
        for reader in files_that_mention(Path(path).parts[0], file, name):
            for nodes in _uses(name, (_tree(reader),)):
                statements = [node for node in nodes if isinstance(node, ast.stmt)]
                if function_around(nodes):
                    lines |= {(reader, number) for number in lines_of(statements[-1])}
                elif (reader, statements[0]) not in definitions:
                    definitions.append((reader, statements[0]))
    names = tuple(assigned_name(definition) for _, definition in definitions)
    return Readers(lines, test_files, names if are_only_constants else ())
