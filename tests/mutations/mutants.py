"""Turns the operators' changes into mutants, which are edits of a file's text."""

from __future__ import annotations

import ast
import hashlib
import itertools
import re
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from tests.mutations.operators import Function, changes

_CONTEXT_CHARACTERS = 40
_WORD = re.compile(r"'[\w./-]*'|\w+|.", re.DOTALL)


class Mutant(NamedTuple):
    path: str
    key: str
    """Stays the same when other functions of the file change."""
    start: int
    end: int
    replacement: bytes
    """Takes the place of the file's bytes from `start` to `end`."""
    lines: range
    """The lines of the replaced code."""
    statement_line: int
    function_line: int
    """Where the outermost function around it starts, with its decorators. It is 0 for code that runs on import."""
    difference: str

    def applied_to(self, source: bytes) -> bytes:
        return source[: self.start] + self.replacement + source[self.end :]


def digest(*parts: str | bytes) -> str:
    encoded = (part.encode() if isinstance(part, str) else part for part in parts)
    return hashlib.blake2b(b"\0".join(encoded), digest_size=8).hexdigest()


def first_line(statement: ast.stmt) -> int:
    decorators: list[ast.expr] = getattr(statement, "decorator_list", [])
    return decorators[0].lineno if decorators else statement.lineno


def lines_of(node: ast.stmt | ast.expr) -> range:
    return range(node.lineno, (node.end_lineno or node.lineno) + 1)


def function_around(nodes: tuple[ast.AST, ...]) -> Function | None:
    """Return the outermost function whose body has the last node. Decorators and defaults are outside the body."""
    for outer, inner in itertools.pairwise(nodes):
        if isinstance(outer, Function) and inner in outer.body:
            return outer
    return None


def mutants_of(path: str, source: bytes) -> Iterator[Mutant]:
    offsets = [0, *itertools.accumulate(map(len, source.splitlines(keepends=True)))]

    def span(node: ast.stmt | ast.expr) -> tuple[int, int]:
        lines = lines_of(node)
        return offsets[lines[0] - 1] + node.col_offset, offsets[lines[-1] - 1] + (node.end_col_offset or 0)

    seen: Counter[str] = Counter()
    for (old, new), parents in changes(ast.parse(source)):
        before, after = ast.unparse(old), ast.unparse(new)
        if before == after:
            continue
        nodes = (*parents, old)
        statement = next(node for node in reversed(nodes) if isinstance(node, ast.stmt))
        function = function_around(nodes)
        scope_start, scope_end = span(function or statement)
        key = digest(path, source[scope_start:scope_end], before, after)
        seen[key] += 1
        start, end = span(old)
        # The span of a generator that is a call's only argument has the call's parentheses. No operator replaces one.
        replacement = f"({after})" if isinstance(new, ast.expr) else after
        yield Mutant(
            path=path,
            key=f"{key}-{seen[key]}",
            start=start,
            end=end,
            replacement=replacement.encode(),
            lines=lines_of(old),
            statement_line=statement.lineno,
            function_line=first_line(function) if function else 0,
            difference=_difference(before, after),
        )


def _common_start(one: list[str], other: list[str]) -> int:
    differing = (index for index, (left, right) in enumerate(zip(one, other)) if left != right)
    return next(differing, min(len(one), len(other)))


def _shortened(words: list[str]) -> str:
    text = "".join(words)
    return (
        text if len(text) < 3 * _CONTEXT_CHARACTERS else f"{text[:_CONTEXT_CHARACTERS]}…{text[-_CONTEXT_CHARACTERS:]}"
    )


def _difference(before: str, after: str) -> str:
    """Return `same [-old-]{+new+} same`, as `git diff --word-diff` does."""
    old, new = _WORD.findall(before), _WORD.findall(after)
    start = _common_start(old, new)
    end = _common_start(old[start:][::-1], new[start:][::-1])
    removed = _shortened(old[start : len(old) - end])
    added = _shortened(new[start : len(new) - end])
    change = (f"[-{removed}-]" if removed else "") + (f"{{+{added}+}}" if added else "")
    return "".join(old[:start])[-_CONTEXT_CHARACTERS:] + change + "".join(old[len(old) - end :])[:_CONTEXT_CHARACTERS]
