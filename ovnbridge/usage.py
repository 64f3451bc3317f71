"""Gives all commands the same help and the same errors, and lets options precede a command as with kubectl."""

from __future__ import annotations

import argparse
import difflib
import functools
import re
import sys
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NoReturn

from ovnbridge.summaries import EXAMPLES, WITH_VERDICT

_CLUSTER_OPTIONS: Final = ("--context", "--kubeconfig")
_MOVABLE_OPTIONS: Final = (*_CLUSTER_OPTIONS, "--namespace", "-n", "--output", "-o")
_INVALID_CHOICE: Final = re.compile(r"argument (?:COMMAND|ACTION|PART): invalid choice: '(.*?)' \(choose from")
_MAX_EXAMPLES: Final = 6


class _Formatter(argparse.HelpFormatter):
    """Wraps paragraphs, but keeps the lines of a text that has several."""

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        return textwrap.indent(text, indent) if "\n" in text else super()._fill_text(text, width, indent)


def subcommands(parser: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    """Return the commands that can follow a command, by name."""
    groups = (action for action in parser._actions if isinstance(action, argparse._SubParsersAction))
    return {name: inner for group in groups for name, inner in group.choices.items()}


def all_commands(parser: argparse.ArgumentParser, *words: str) -> Iterator[tuple[list[str], argparse.ArgumentParser]]:
    """Yield a command and all below it, each with the words that name it."""
    yield list(words), parser
    for name, inner in subcommands(parser).items():
        yield from all_commands(inner, *words, name)


def complete(root: argparse.ArgumentParser) -> None:
    """Add what the commands have in common. The parsed arguments get the chosen command as `parser`."""
    for words, parser in all_commands(root):
        status = 1 if not words or words[0] in WITH_VERDICT else 2
        parser.error = functools.partial(_fail, parser, status)  # type: ignore[method-assign]
        parser.set_defaults(parser=parser)
        parser.formatter_class = _Formatter
        for name, summary in _summaries(parser):
            inner = subcommands(parser)[name]
            inner.description = " ".join(filter(None, (f"{summary[:1].upper()}{summary[1:]}.", inner.description)))
        examples = [f"  ovnbridge {text}" for text in EXAMPLES if text.split()[: len(words)] == words]
        if words and examples:
            parser.epilog = "\n".join(("examples:", *examples[:_MAX_EXAMPLES]))


def _summaries(parser: argparse.ArgumentParser) -> Iterator[tuple[str, str]]:
    for group in parser._actions:
        if isinstance(group, argparse._SubParsersAction):
            yield from ((choice.dest, choice.help) for choice in group._choices_actions if choice.help)


def _fail(parser: argparse.ArgumentParser, status: int, message: str) -> NoReturn:
    if choice := _INVALID_CHOICE.match(message):
        names = subcommands(parser)
        message = (
            f"there is no command {choice[1]!r}{_suggestion(choice[1], names) or '; there are ' + ', '.join(names)}"
        )
    print(f"{parser.prog}: error: {message}", file=sys.stderr)
    parser.exit(status, f"`{parser.prog} --help` shows the usage.\n")


def _suggestion(typed: str, known: Iterable[str]) -> str:
    nearest = difflib.get_close_matches(typed, list(known), n=1, cutoff=0.7)
    return f"; did you mean {nearest[0]}?" if nearest else ""


def advice(parser: argparse.ArgumentParser | None, unknown: Sequence[str]) -> str:
    """Return the end of a message about arguments that a command does not know, or ""."""
    typed = unknown[0].partition("=")[0]
    if parser is None or not typed.startswith("--"):
        return ""
    if typed in _CLUSTER_OPTIONS and typed not in parser._option_string_actions:
        return f"; `{parser.prog}` acts on this host, and not on a cluster of a kubeconfig"
    return _suggestion(typed, parser._option_string_actions)


def with_options_last(arguments: Sequence[str]) -> list[str]:
    """Move kubectl's options from among the words of a command to just behind them."""
    words: list[str] = []
    options: list[str] = []
    rest = list(arguments)
    while rest and not _is_complete(words):
        name, has_value, _ = rest[0].partition("=")
        if name in _MOVABLE_OPTIONS:
            length = 1 if has_value else 2
            options += rest[:length]
            del rest[:length]
        elif name.startswith("-"):
            break
        else:
            words.append(rest.pop(0))
    return [*words, *options, *rest]


def _is_complete(words: Sequence[str]) -> bool:
    has_actions = bool(words) and words[0] in ("policy", "migrate", "upgrade", "vpn", "lab", "ovn")
    return len(words) > has_actions
