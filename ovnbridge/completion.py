"""The command `completion`, which prints a shell's completion script for all commands and their options."""

from __future__ import annotations

import argparse
import functools


def add_command(commands: argparse._SubParsersAction[argparse.ArgumentParser], root: argparse.ArgumentParser) -> None:
    """Add `completion`. Its script covers the commands that `root` has when it runs, also those of other packages."""
    parser = commands.add_parser("completion", help="print the completion script for a shell")
    parser.add_argument("shell", choices=("bash", "zsh", "fish"))
    parser.set_defaults(run=functools.partial(_print_script, root))


def _print_script(root: argparse.ArgumentParser, values: argparse.Namespace) -> int:
    import shtab  # no other command needs it

    print(shtab.complete(root, values.shell))
    return 0
