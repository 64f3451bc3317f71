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

from ovnbridge import __version__
from ovnbridge.former import former_names
from ovnbridge.summaries import BY_ENTRY_POINT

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
    parser = argparse.ArgumentParser(
        prog="ovnbridge",
        description="Joins Kubernetes to OVN. Run roles with --role=controller,cni,…; or one of the commands.",
    )
    parser.add_argument("--version", action="version", version=f"ovnbridge {__version__}")
    role_names = ", ".join(sorted(installed.select(group="ovnbridge.roles").names))
    parser.add_argument("--role", metavar="NAME[,NAME…]", help=f"roles to run: {role_names}")
    commands = parser.add_subparsers(dest="command", metavar="COMMAND")
    points = {point.name: point for point in installed.select(group="ovnbridge.commands")}
    if find_spec("ovnbridge_lab") is None:
        points.pop("lab", None)
        if arguments[:1] == ["lab"]:
            print(_NO_LAB, file=sys.stderr)
            return 2
    _add_completion(commands, parser)
    chosen = next((argument for argument in arguments if not argument.startswith("-")), "")
    for name in sorted(points):
        _add_commands(commands, points[name], chosen)
    values, rest = parser.parse_known_args(arguments)
    if rest and not getattr(values, "takes_rest", False):
        parser.error(f"unrecognized arguments: {' '.join(rest)}")
    values.rest = rest
    if not hasattr(values, "run"):
        parser.print_help()
        return 2
    return int(values.run(values))


def _add_commands(
    commands: argparse._SubParsersAction[argparse.ArgumentParser], point: EntryPoint, chosen: str
) -> None:
    """Add an entry point's commands. Only their summaries are added if the user has chosen another command."""
    summaries = BY_ENTRY_POINT.get(point.name)
    if summaries is None or chosen in (*summaries, "completion"):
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
