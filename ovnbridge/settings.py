"""Parses flags in the style of Kube-OVN's Go programs, so that the arguments in its manifests work unchanged.

A role declares its flags as `Flag` values. `parse` accepts `--name=value`, `--name value`, booleans as `--name` or
`--name=false`, and durations such as `30s` or `1h2m`. klog's flags are accepted, and most are ignored. A flag can name
an environment variable that replaces its default.
"""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

from ovnbridge.engine.option import option_fields
from ovnbridge.former import former_names
from ovnbridge.model import unsupported

_DURATION = re.compile(r"(\d+(?:\.\d+)?)(ns|us|µs|ms|s|m|h)")
_UNIT: Final = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_TRUE: Final = frozenset({"1", "t", "T", "true", "TRUE", "True"})
_FALSE: Final = frozenset({"0", "f", "F", "false", "FALSE", "False"})


class Unusable(Exception):
    """A configuration error. The process exits with the message, which states the fix, and without a traceback."""

    exit_status = 1


def boolean(text: str) -> bool:
    """Parse a boolean as Go's strconv.ParseBool does. Raise ValueError for any other text."""
    if text in _TRUE:
        return True
    if text in _FALSE:
        return False
    raise ValueError(f"invalid boolean {text!r}")


def duration(text: str) -> float:
    """Parse a Go duration (`1m30s`) or a plain number into seconds. Raise ValueError if it is malformed."""
    parts = _DURATION.findall(text)
    if parts and "".join(number + unit for number, unit in parts) == text:
        return sum(float(number) * _UNIT[unit] for number, unit in parts)
    return float(text)


def comma_list(text: str) -> tuple[str, ...]:
    """Split a comma-separated list, dropping empty entries."""
    return tuple(part.strip() for part in text.split(",") if part.strip())


FLAGS_VARIABLE: Final = "OVNBRIDGE_FLAGS"
"""Environment variable that passes the local controller's flags to `plan`, `explain` and `doctor`."""


class Flag(msgspec.Struct, frozen=True):
    """One command-line flag. `env` names an environment variable whose value replaces the default.

    `inert` is the reason why the flag has no effect, or "". Such flags are accepted for compatibility with Kube-OVN's
    manifests.
    """

    name: str
    default: Any
    help: str
    parse: Callable[[str], Any] = str
    env: str = ""
    choices: tuple[str, ...] = ()
    inert: str = ""
    env_suffix: str = ""
    """What follows the variable's value, such as the name of a file in the directory that it names."""


_PARSERS: Final[Mapping[Any, Callable[[str], Any]]] = {
    str: str,
    int: int,
    float: float,
    bool: boolean,
    tuple[str, ...]: comma_list,
}


def flags_from(struct: type[msgspec.Struct]) -> tuple[Flag, ...]:
    """Return a flag for each field of `struct` that is marked with `Option`."""
    return tuple(
        Flag(one.flag, one.default, one.option.help, _PARSERS[one.type], one.option.env, one.option.choices)
        for one in option_fields(struct)
    )


def values_for(struct: type[msgspec.Struct], settings: argparse.Namespace) -> dict[str, Any]:
    """Return the parsed values of the flags of `struct`, by field name."""
    return {one.name: getattr(settings, one.flag.replace("-", "_")) for one in option_fields(struct)}


_STDERR: Final = "logs always go to standard error"

KLOG_FLAGS: Final = (
    Flag("v", 0, "log verbosity: 0 for info, 3 or more for debug", int),
    Flag("log-format", "text", "text or json", choices=("text", "json")),
    Flag("logtostderr", True, "log to standard error", boolean, inert=_STDERR),
    Flag("alsologtostderr", False, "log to standard error as well", boolean, inert=_STDERR),
    Flag("log_file", "", "log to this file", inert=_STDERR),
    Flag("log_file_max_size", 0, "maximum log file size in MB", int, inert=_STDERR),
    Flag("stderrthreshold", "", "minimum level for standard error", inert=_STDERR),
    Flag("vmodule", "", "log verbosity by source file", inert="--v sets the verbosity of all modules"),
    Flag("log-perm", "640", "mode of the log file", inert=_STDERR),
)


_GIVEN: Final = "_given_flags"
"""The attribute of parsed settings that lists the flags given on the command line."""


def with_unsupported(role: str, flags: Iterable[Flag]) -> tuple[Flag, ...]:
    """Return a role's flags with those of `model/unsupported.py` marked as inert, and added where they are missing."""
    found = {flag.name: flag for flag in flags}
    for name, entry in unsupported.flags_of(role).items():
        if not entry.read:
            flag = found.get(name) or Flag(name, "", "a flag of Kube-OVN")
            found[name] = msgspec.structs.replace(flag, inert=entry.effect)
    return tuple(found.values())


def requested(settings: argparse.Namespace, name: str) -> bool:
    """Return whether the command line sets a flag to something other than false, 0 or the empty string."""
    attribute = name.replace("-", "_")
    return attribute in getattr(settings, _GIVEN, ()) and bool(getattr(settings, attribute))


def without_effect(roles: Iterable[tuple[str, Iterable[Flag], argparse.Namespace]]) -> dict[str, str]:
    """Return a warning, by flag name, for each requested flag that has its full effect in no role of a process.

    `roles` has the name, the flags and the parsed settings of each role.
    """
    warnings: dict[str, str] = {}
    effective = set()
    for role, flags, settings in roles:
        entries = unsupported.flags_of(role)
        for flag in (flag for flag in flags if requested(settings, flag.name)):
            if entry := entries.get(flag.name):
                warnings[flag.name] = f"{entry.effect}. {entry.advice}."
            elif flag.inert:
                warnings[flag.name] = f"{flag.inert}. Remove the flag."
            else:
                effective.add(flag.name)
    return {name: text for name, text in warnings.items() if name not in effective}


def parse(flags: Iterable[Flag], argv: Sequence[str], *, prog: str) -> tuple[argparse.Namespace, list[str]]:
    """Parse `argv`. Return the values, with underscores for dashes in their names, and the unrecognised arguments.

    A bad value exits the process with a usage message, as in argparse.
    """
    parser = argparse.ArgumentParser(
        prog=prog, allow_abbrev=False, argument_default=argparse.SUPPRESS, usage=f"{prog} [--FLAG=VALUE …]"
    )
    active = parser.add_argument_group("flags")
    inert = parser.add_argument_group("flags without effect", "Accepted for compatibility with Kube-OVN's manifests.")
    defaults: dict[str, Any] = {}
    for flag in flags:
        value: Any = os.environ.get(flag.env) if flag.env else None
        if value is not None and value != "":
            try:
                value = flag.parse(value + flag.env_suffix)
            except ValueError as error:
                parser.error(f"environment variable {flag.env}: {error}")
        else:
            value = flag.default
        defaults[flag.name.replace("-", "_")] = value
        extra: dict[str, Any] = {"choices": flag.choices} if flag.choices else {"metavar": _PLACEHOLDERS[flag.parse]}
        if flag.parse is boolean:
            extra |= {"nargs": "?", "const": True}
        names = [f"--{flag.name}"] + ([f"-{flag.name}"] if len(flag.name) == 1 else [])
        group = inert if flag.inert else active
        group.add_argument(*names, type=flag.parse, help=_help(flag), **extra)
    values, rest = parser.parse_known_args(list(argv))
    return argparse.Namespace(**{**defaults, **vars(values), _GIVEN: tuple(vars(values))}), rest


_PLACEHOLDERS: Final[Mapping[Callable[[str], Any], str]] = {
    str: "TEXT",
    int: "NUMBER",
    float: "NUMBER",
    boolean: "true|false",
    duration: "DURATION",
    comma_list: "A,B,…",
}


def _help(flag: Flag) -> str:
    """Return a flag's help text, with its default and environment variable, or with the reason why it is inert."""
    value = flag.default
    if isinstance(value, bool):
        value = str(value).lower()
    elif isinstance(value, tuple):
        value = ",".join(value)
    details = [f"default {value}" if value != "" else "", f"or ${flag.env}{flag.env_suffix}" if flag.env else ""]
    suffix = " ".join(filter(None, details)).removeprefix("or ")
    text = f"{flag.help}: {flag.inert}" if flag.inert else flag.help + (f" ({suffix})" if suffix else "")
    return text.replace("%", "%%")


def environment(names: Mapping[str, str]) -> dict[str, str]:
    """Return the values of environment variables by attribute name, with "" for an unset one."""
    return {attribute: os.environ.get(variable, "") for attribute, variable in names.items()}


former_names(__name__, NOT_BUILT="ovnbridge.compat.unused:NOT_BUILT")
