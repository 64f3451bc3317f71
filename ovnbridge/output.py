"""Prints what a command returns, as text, JSON or YAML. Commands print no results themselves."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeAlias, TypeVar

from ovnbridge.model.text import printable

T = TypeVar("T")
FAILED: Final = 1
"""The exit status of a command that could not produce a result."""
NEGATIVE: Final = 2
"""The exit status of a command that found a difference, a problem or a blocked connection."""


@dataclass(frozen=True)
class Result(Generic[T]):
    """The result of a command. `--output json` prints `value`, and `lines` formats it as text."""

    value: T
    lines: Callable[[T], Iterable[str]]
    status: int = 0


@dataclass(frozen=True)
class Stream(Generic[T]):
    """The results of a command that may not end. Each is printed on one line, as JSON or as the text of `line`."""

    values: AsyncGenerator[T, None]
    line: Callable[[T], str]


Command: TypeAlias = Callable[[argparse.Namespace], Coroutine[Any, Any, Result[Any] | Stream[Any]]]
Runner: TypeAlias = Callable[[Command], Callable[[argparse.Namespace], int]]


def add_option(parser: argparse.ArgumentParser, *, with_short_name: bool = True) -> None:
    """Add `--output`, and by default `-o`."""
    names = ("-o", "--output") if with_short_name else ("--output",)
    parser.add_argument(*names, choices=("text", "json", "yaml"), default="text", help="json is for programs")


def show(result: Result[Any], form: str) -> int:
    """Print a result on standard output and return its exit status."""
    if form == "text":
        for line in result.lines(result.value):
            print(printable(line))
    else:
        print(_document(result.value, form, indent=2))
    return result.status


async def show_stream(stream: Stream[Any], form: str) -> int:
    """Print each result on standard output as it arrives, until the stream ends or the output is closed."""
    separator = "---\n" if form == "yaml" else ""
    async with aclosing(stream.values) as values:
        async for value in values:
            try:
                print(
                    printable(stream.line(value)) if form == "text" else separator + _document(value, form), flush=True
                )
            except BrokenPipeError:
                os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Python flushes again at its exit
                break
    return 0


def _document(value: Any, form: str, indent: int = -1) -> str:
    import msgspec  # imported late: the OVN supervisors load this module but print no JSON

    encoded = msgspec.json.encode(value)
    if form == "yaml":
        import yaml

        return yaml.safe_dump(msgspec.json.decode(encoded), sort_keys=False).rstrip("\n")
    return "\n".join(map(_printable_json, msgspec.json.format(encoded, indent=indent).decode().split("\n")))


def _printable_json(line: str) -> str:
    """Escape the control characters that JSON allows in strings, such as U+009B, with which an escape code begins."""
    if line.isprintable():
        return line
    import json

    return "".join(character if character.isprintable() else json.dumps(character)[1:-1] for character in line)


def remark(text: str) -> None:
    """Print a warning or an error on standard error, so that standard output stays parseable."""
    print(printable(f"ovnbridge: {text}"), file=sys.stderr)
