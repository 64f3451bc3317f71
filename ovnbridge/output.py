"""Prints what a command returns, as text or as JSON. Commands print no results themselves."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeAlias, TypeVar

from ovnbridge.model.text import printable

T = TypeVar("T")
FAILED: Final = 1
"""Exit status: the command could not answer."""
NEGATIVE: Final = 2
"""Exit status: the command found a difference, a fault, or a connection that fails."""


@dataclass(frozen=True)
class Result(Generic[T]):
    """What a command found. `--output json` prints `value`; `lines` turns the same value into text."""

    value: T
    lines: Callable[[T], Iterable[str]]
    status: int = 0


Command: TypeAlias = Callable[[argparse.Namespace], Coroutine[Any, Any, Result[Any]]]
Runner: TypeAlias = Callable[[Command], Callable[[argparse.Namespace], int]]


def add_option(parser: argparse.ArgumentParser) -> None:
    """Add `--output`."""
    parser.add_argument("--output", choices=("text", "json"), default="text", help="json is for programs")


def show(result: Result[Any], form: str) -> int:
    """Print a result on standard output. Returns its exit status."""
    if form == "json":
        import msgspec  # the supervisors of OVN's daemons load this module, and they print no JSON

        print(msgspec.json.format(msgspec.json.encode(result.value), indent=2).decode())
    else:
        for line in result.lines(result.value):
            print(printable(line))
    return result.status


def remark(text: str) -> None:
    """Print a warning or an error on standard error, so that standard output stays parseable."""
    print(printable(f"ovnbridge: {text}"), file=sys.stderr)
