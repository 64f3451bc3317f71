"""Reads and writes YAML with the meaning that kubectl gives it, which differs from PyYAML's YAML 1.1.

kubectl has no base-60 numbers, timestamps or `=` values. It reads `y` and `n` as booleans and `1e3` as a number. An
anchor's name may be used again, and every key becomes a string.

An alias repeats its anchor's value, so ten lines can stand for a billion values, or for a value that contains itself.
The loader adds up the size and the depth that the aliases stand for, and stops before any reader walks them.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

import yaml
from yaml.composer import Composer, ComposerError
from yaml.constructor import ConstructorError, SafeConstructor

from ovnbridge.model.nesting import MAX_DEPTH, TOO_DEEP

_ALWAYS_REPEATABLE: Final = 1000
_MAX_REPEATED_FOR_EACH: Final = 100
_MAX_REPEATED: Final = 100_000
"""Aliases may repeat 100 values for each written one, as in kubectl, and at most this many more than are written."""
_CHARACTERS_OF_A_VALUE: Final = 64
"""A long string counts as several values."""
_TAG: Final = "tag:yaml.org,2002:"
_TRUE: Final = ("y", "Y", "yes", "Yes", "YES", "on", "On", "ON", "true", "True", "TRUE")
_FALSE: Final = ("n", "N", "no", "No", "NO", "off", "Off", "OFF", "false", "False", "FALSE")
_WORDS: Final = {
    **dict.fromkeys((*_TRUE, *_FALSE), "bool"),
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), "null"),
    "<<": "merge",
}
_INTEGER: Final = re.compile(r"[-+]?(0[xX][0-9a-fA-F]+|0[bB][01]+|0[oO]?[0-7]+|0|[1-9][0-9]*)")
_FLOAT: Final = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_Parser: Any = getattr(yaml, "CBaseLoader", yaml.BaseLoader)


class _Extent(NamedTuple):
    """The number of values and of levels that an anchor stands for."""

    values: int
    levels: int


class _Loader(SafeConstructor, Composer):
    """Composes and constructs the events of libyaml's parser. Its own composer overflows the stack on deep nesting."""

    def __init__(self, data: bytes | str) -> None:
        SafeConstructor.__init__(self)
        Composer.__init__(self)
        parser = _Parser(data)
        self.check_event = parser.check_event
        self.peek_event = parser.peek_event
        self.get_event = parser.get_event
        self._depth = self._deepest = 0
        self._written = self._repeated = 0
        self._extents: dict[yaml.Node, _Extent] = {}
        """The anchored nodes that are complete."""

    def compose_node(self, parent: Any, index: Any) -> Any:
        event = self.peek_event()
        if isinstance(event, yaml.AliasEvent):
            node = super().compose_node(parent, index)
            self._count_alias(node, event)
            return node
        self._reach(self._depth, event)
        values_before = self._written + self._repeated
        self._written += 1 + len(getattr(event, "value", "")) // _CHARACTERS_OF_A_VALUE
        if event.anchor is None:
            return super().compose_node(parent, index)
        self.anchors.pop(event.anchor, None)
        deepest_outside, self._deepest = self._deepest, self._depth
        node = super().compose_node(parent, index)
        assert node is not None
        self._extents[node] = _Extent(self._written + self._repeated - values_before, self._deepest - self._depth)
        self._deepest = max(self._deepest, deepest_outside)
        return node

    def _count_alias(self, node: Any, event: Any) -> None:
        extent = self._extents.get(node)
        if extent is None:
            raise ComposerError(None, None, f"the anchor {event.anchor} contains itself", event.start_mark)
        self._reach(self._depth + extent.levels, event)
        self._repeated += extent.values
        allowed = min(_MAX_REPEATED_FOR_EACH * self._written, _MAX_REPEATED + self._written)
        if self._repeated > max(allowed, _ALWAYS_REPEATABLE):
            raise ComposerError(None, None, "the aliases repeat too many values: write them out", event.start_mark)

    def _reach(self, depth: int, event: Any) -> None:
        if depth > MAX_DEPTH:
            raise ComposerError(None, None, TOO_DEEP, event.start_mark)
        self._deepest = max(self._deepest, depth)

    def descend_resolver(self, parent: Any, index: Any) -> None:
        self._depth += 1

    def ascend_resolver(self) -> None:
        self._depth -= 1

    def resolve(self, kind: type[yaml.Node], text: str, implicit: tuple[bool, bool]) -> str:
        """Return the tag of a node that has none."""
        if kind is not yaml.ScalarNode:
            return _TAG + ("seq" if kind is yaml.SequenceNode else "map")
        is_plain = implicit[0]
        return _TAG + (_type_of(text) if is_plain else "str")

    def construct_mapping(self, node: Any, deep: bool = False) -> dict[Any, Any]:
        entries = super().construct_mapping(node, deep)
        return {key if isinstance(key, str) else _key_text(key, node): value for key, value in entries.items()}


def _type_of(text: str) -> str:
    if text in _WORDS:
        return _WORDS[text]
    if text[0] not in "+-.0123456789":
        return "str"
    digits = text.replace("_", "")
    if _INTEGER.fullmatch(digits):
        return "int"
    is_finite_float = _FLOAT.fullmatch(digits) and abs(float(digits)) != float("inf")
    return "float" if is_finite_float else "str"


def _key_text(key: Any, node: yaml.Node) -> str:
    if not isinstance(key, int | float):
        raise ConstructorError(None, None, "a key must be a string, a number or a boolean", node.start_mark)
    return json.dumps(key)


def _integer(loader: _Loader, node: yaml.ScalarNode) -> int:
    digits = loader.construct_scalar(node).replace("_", "")
    is_old_octal = re.fullmatch(r"[-+]?0[0-7]+", digits)
    return int(digits, 8 if is_old_octal else 0)


def _float(loader: _Loader, node: yaml.ScalarNode) -> float:
    """Return a number. kubectl sends a whole one without a fraction, so it is valid in an integer field."""
    number = float(loader.construct_scalar(node).replace("_", ""))
    return int(number) if number.is_integer() and abs(number) < 2**53 else number


_CONSTRUCTORS: Final[dict[str, Any]] = {
    "bool": lambda loader, node: loader.construct_scalar(node) in _TRUE,
    "int": _integer,
    "float": _float,
    # kubectl converts to JSON, which lacks the following types.
    "binary": lambda loader, node: loader.construct_yaml_binary(node).decode(),
    "timestamp": _Loader.construct_yaml_str,
    "set": _Loader.construct_yaml_map,
    "omap": _Loader.construct_yaml_seq,
    "pairs": _Loader.construct_yaml_seq,
}
for _name, _constructor in _CONSTRUCTORS.items():
    _Loader.add_constructor(_TAG + _name, _constructor)


def load_all(data: bytes | str) -> Iterator[Any]:
    """Yield the documents of a YAML stream. Raises yaml.YAMLError or ValueError."""
    loader: Any = _Loader(data)
    try:
        while loader.check_data():
            yield loader.get_data()
    except yaml.scanner.ScannerError as error:
        # A newer libyaml has a higher limit of its own, and reaches it first because it reads ahead.
        if error.problem == "exceeded maximum nesting depth":
            raise ComposerError(None, None, TOO_DEEP, error.problem_mark) from None
        raise


class _Dumper(yaml.SafeDumper):
    """Also quotes the strings that only kubectl would read as another type."""

    def represent_str(self, data: str) -> yaml.ScalarNode:
        quote_style = None if _type_of(data) == "str" else "'"
        return self.represent_scalar(_TAG + "str", data, style=quote_style)


_Dumper.add_representer(str, _Dumper.represent_str)


def dump_all(documents: Iterable[Any]) -> str:
    """Return a YAML stream with the keys in their given order."""
    return yaml.dump_all(documents, Dumper=_Dumper, sort_keys=False)
