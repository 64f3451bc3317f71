"""Declares a controller flag as a typed field of a struct.

    class TeamOptions(msgspec.Struct, frozen=True):
        team_limit: Annotated[int, Option("maximum number of teams")] = 10

This declares `--team-limit` with its type, help and default. A feature lists the struct as `Feature.options` and reads
it with `compile.options.options_of`. `settings.flags_from` derives the flags.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Any, NamedTuple, get_args, get_origin, get_type_hints

import msgspec


class Option(msgspec.Struct, frozen=True):
    """Marks a field of type bool, int, float, str or `tuple[str, ...]` as a flag. The field must have a default.

    `flag`: the flag's name, if it is not the field's name with dashes.
    `env`: an environment variable whose value replaces the default.
    """

    help: str
    flag: str = ""
    env: str = ""
    choices: tuple[str, ...] = ()


class OptionField(NamedTuple):
    """A struct field that is marked with `Option`."""

    name: str
    flag: str
    type: Any
    default: Any
    option: Option


def option_fields(struct: type[msgspec.Struct]) -> Iterator[OptionField]:
    """Yield the fields of a struct that are flags."""
    defaults = struct()
    for name, hint in get_type_hints(struct, include_extras=True).items():
        if get_origin(hint) is Annotated:
            base, *marks = get_args(hint)
            for mark in marks:
                if isinstance(mark, Option):
                    yield OptionField(name, mark.flag or name.replace("_", "-"), base, getattr(defaults, name), mark)
