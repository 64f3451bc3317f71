"""The command line: `ovnbridge --role=…` runs roles, and `ovnbridge COMMAND` runs a command.

Roles come from the entry-point group `ovnbridge.roles`; a comma-separated list of them shares one event loop. Commands,
including the lab's, come from the group `ovnbridge.commands`. The container image omits the lab.

Importing a role or a command takes up to a second, so this module imports only the chosen one.
"""

from __future__ import annotations

import argparse
import functools
import sys
from collections.abc import Sequence
from importlib.metadata import EntryPoint, entry_points
from importlib.util import find_spec
from typing import Any

from ovnbridge import __version__, usage
from ovnbridge.former import former_names
from ovnbridge.summaries import BY_ENTRY_POINT

_EPILOG = """examples:
  ovnbridge status
  ovnbridge trace shop/cart shop/db tcp/5432
  ovnbridge help verify

The exit status is 0 for yes, 2 for no, and 1 if a command has no answer, as after a typing error."""
_NO_LAB = (
    "ovnbridge: this build does not include the lab (the container image leaves it out). "
    "Install ovnbridge with pip on a Linux host and run `ovnbridge lab` there."
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the roles or the command in `argv`, and return the exit status."""
    arguments = list(sys.argv[1:] if argv is None else argv)
    installed = entry_points()  # Each call reads the metadata of all packages.
    # An extension may import the controller after it has defined its feature. That works only if it is imported first.
    for point in installed.select(group="ovnbridge.features"):
        point.load()
    names, rest = _role_names(arguments)
    if names.strip(", "):
        from ovnbridge.roles import process

        return process.run_named(names, rest)
    arguments = usage.with_options_last(arguments)
    if arguments[:1] == ["lab"] and find_spec("ovnbridge_lab") is None:
        print(_NO_LAB, file=sys.stderr)
        return 2
    parser = _parser(installed, next((argument for argument in arguments if not argument.startswith("-")), ""))
    values, rest = parser.parse_known_args(arguments)
    if rest and not getattr(values, "takes_rest", False):
        values.parser.error(f"unrecognized arguments: {' '.join(rest)}{usage.advice(values.parser, rest)}")
    values.rest = rest
    if not hasattr(values, "run"):
        parser.print_help()
        return 1
    return int(values.run(values))


def _parser(installed: Any, chosen: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="ovnbridge",
        usage="ovnbridge COMMAND [--context NAME] [--kubeconfig FILE] [-o json] …",
        description="A Kubernetes network on OVN. The commands need only a kubeconfig.",
        epilog=_EPILOG,
        add_help=False,
    )
    commands = parser.add_subparsers(title="commands", dest="command", metavar="COMMAND", prog="ovnbridge")
    points = {point.name: point for point in installed.select(group="ovnbridge.commands")}
    if find_spec("ovnbridge_lab") is None:
        points.pop("lab", None)
    for name in sorted(points, key=_place_in_help):
        _add_commands(commands, points[name], chosen)
    _add_help(commands, parser)
    _add_completion(commands, parser)
    options = parser.add_argument_group("options")
    options.add_argument("-h", "--help", action="help", help="show this help")
    options.add_argument("--version", action="version", version=f"ovnbridge {__version__}", help="print the version")
    roles = sorted(installed.select(group="ovnbridge.roles").names)
    about = f"run roles in place of a command, as the chart's pods do: {', '.join(roles)}"
    options.add_argument("--role", choices=roles, metavar="NAME[,NAME…]", help=about)
    usage.complete(parser)
    return parser


def _place_in_help(entry_point: str) -> tuple[int, str]:
    """The commands of other packages come last."""
    order = list(BY_ENTRY_POINT)
    return order.index(entry_point) if entry_point in order else len(order), entry_point


def _add_help(commands: argparse._SubParsersAction[argparse.ArgumentParser], root: argparse.ArgumentParser) -> None:
    def show(values: argparse.Namespace) -> int:
        root.parse_args([*values.words, "--help"])
        return 0

    parser = commands.add_parser("help", help="show the options and examples of a command")
    parser.add_argument("words", nargs="*", metavar="COMMAND")
    parser.set_defaults(run=show)


def _add_commands(
    commands: argparse._SubParsersAction[argparse.ArgumentParser], point: EntryPoint, chosen: str
) -> None:
    """Add an entry point's commands. Only their summaries are added if the user has chosen another command."""
    summaries = BY_ENTRY_POINT.get(point.name)
    if summaries is None or chosen in (*summaries, "completion", "help"):
        point.load()(commands)
        return
    for name, summary in summaries.items():
        commands.add_parser(name, help=summary)


def _role_names(arguments: list[str]) -> tuple[str, list[str]]:
    for at, argument in enumerate(arguments):
        if argument.startswith("--role="):
            return argument.removeprefix("--role="), arguments[:at] + arguments[at + 1 :]
        if argument == "--role" and at + 1 < len(arguments):
            return arguments[at + 1], arguments[:at] + arguments[at + 2 :]
        if not argument.startswith("-"):
            break
    return "", arguments


def _add_completion(
    commands: argparse._SubParsersAction[argparse.ArgumentParser], root: argparse.ArgumentParser
) -> None:
    """Add `completion`. Its script covers the commands that `root` has when it runs, also those of other packages."""
    parser = commands.add_parser("completion", help="print the completion script for a shell")
    parser.add_argument("shell", choices=("bash", "zsh", "fish"))
    parser.set_defaults(run=functools.partial(_print_completion, root))


def _print_completion(root: argparse.ArgumentParser, values: argparse.Namespace) -> int:
    import shtab  # no other command needs it

    print(shtab.complete(root, values.shell))
    return 0


former_names(__name__, **{name: f"ovnbridge.roles.process:{name}" for name in ("COMMON_FLAGS", "log", "run_roles")})
