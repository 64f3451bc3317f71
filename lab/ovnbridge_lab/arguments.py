"""Parses commands that wrap another command: `lab exec -n prod web -- ping -c1 x`, `lab kubectl -n prod get pods`.

argparse accepts options at any position, so it would consume those of the wrapped command. Here the lab's options come
first, and the rest is passed on unchanged, with or without `--`.
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from typing import Any


class Parser(argparse.ArgumentParser):
    """An ArgumentParser that can leave its trailing arguments to a wrapped command."""

    _positional: str | None = None
    _values: tuple[str, ...] = ()
    _flags: tuple[str, ...] = ()

    def takes_command(self, positional: str = "", *, values: Sequence[str] = (), flags: Sequence[str] = ()) -> None:
        """Store everything after the lab's options and the optional positional argument in `command_line`.

        `values` and `flags` are the lab's options with and without a value, other than `--name` and `--help`.
        """
        self._positional = positional
        self._values, self._flags = ("--name", *values), ("-h", "--help", *flags)
        own = " ".join(f"[{option} …]" for option in self._values if option != "--namespace")
        self.usage = " ".join(filter(None, (self.prog, own, positional, "[--] COMMAND …")))

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Parse the lab's own arguments, and split off the wrapped command if `takes_command` was called."""
        if self._positional is None or args is None:
            return super().parse_known_args(args, namespace)
        own, command = self._divided(list(args))
        values, unknown = super().parse_known_args(own, namespace)
        values.command_line = command
        return values, unknown

    def _divided(self, args: list[str]) -> tuple[list[str], list[str]]:
        missing = bool(self._positional)
        at = 0
        while at < len(args):
            option, _, value = args[at].partition("=")
            if option in self._values:
                at += 1 if value else 2
            elif args[at] in self._flags or (args[at][:2] in self._values and args[at][:2] != "--"):
                at += 1
            elif args[at] == "--":
                return args[:at], args[at + 1 :]
            elif missing:
                missing = False
                at += 1
            else:
                break
        return args[:at], args[at:]
