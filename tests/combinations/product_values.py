"""The names, words and priorities that the product uses itself. They are inputs of trials, never expected results."""

from __future__ import annotations

import ast
import functools
import inspect
import re
from pathlib import Path

from ovnbridge.compile import priorities
from ovnbridge.compile.policies import tiers
from ovnbridge.model import names

_NOT_ROW_NAMES = {"annotation", "own_annotation", "label_value", "acl_name", "abridged"}
_JOINING_TEXT = re.compile(r"[a-z0-9_.@-]*")


@functools.cache
def name_functions():
    """Return each function of `model/names.py` that joins the name of a row, with its required parameters."""
    found = {}
    for name, function in inspect.getmembers(names, callable):
        if name.startswith("_") or name in _NOT_ROW_NAMES or function.__module__ != names.__name__:
            continue
        signature = inspect.signature(function)
        if signature.return_annotation == "str":
            required = [entry.name for entry in signature.parameters.values() if entry.default is entry.empty]
            found[name] = (function, tuple(required))
    return found


@functools.cache
def reserved_words():
    """Return the words that the compiler joins with other names, such as `localnet` of `f"localnet.{subnet}"`."""
    words = set()
    for path in (Path(names.__file__), *Path(priorities.__file__).parent.rglob("*.py")):
        source = path.read_text()
        words.update(re.findall(r'"-([a-z][a-z0-9]+)"', source), re.findall(r'"([a-z][a-z0-9-]*[a-z0-9])[-.]"', source))
        words.update(
            re.findall(r'^\w*(?:SWITCH|NAME|SUFFIX)\w*: Final = "([a-z][a-z0-9-]*[a-z0-9])"', source, re.MULTILINE)
        )
        for literal in re.findall(r'\bf"[^"\s\\]*"', source):
            texts = _constant_texts(literal)
            if all(map(_JOINING_TEXT.fullmatch, texts)):
                words.update(word for text in texts for word in re.findall(r"[a-z][a-z0-9]+(?:-[a-z0-9]+)*", text))
    return tuple(sorted(words))


def router_priorities():
    return _numbers_of(priorities)


def acl_priorities():
    return _numbers_of(tiers)


def _constant_texts(literal):
    try:
        pieces = ast.parse(literal, mode="eval").body.values
    except SyntaxError:
        return []  # The f-string has a string inside, at which the pattern ended.
    return [piece.value for piece in pieces if isinstance(piece, ast.Constant)]


def _numbers_of(module):
    return tuple(sorted({value for value in vars(module).values() if isinstance(value, int)}))
