"""The `ovnbridge ovn` command: container entry points and operator commands.

`python3 -m ovnbridge.ovn` is equivalent and starts faster.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from ovnbridge import output
from ovnbridge.ovn import central, controller, node, one_container, operate
from ovnbridge.ovn.databases import DATABASES, IC_DATABASES
from ovnbridge.ovn.dpdk.switch import DpdkSwitch
from ovnbridge.ovn.ic_server import SharedDatabaseServer
from ovnbridge.ovn.tools import ToolError
from ovnbridge.summaries import SUMMARIES


def add_commands(commands: Any) -> None:
    """Add `ovn` to ovnbridge's commands."""
    _fill(commands.add_parser("ovn", help=SUMMARIES["ovn"]))


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command without the rest of the CLI, and return the exit status."""
    parser = argparse.ArgumentParser(prog="ovnbridge ovn")
    _fill(parser)
    values = parser.parse_args(arguments)
    return int(values.run(values))


def _fill(parser: argparse.ArgumentParser) -> None:
    """Add a subcommand for each container of OVN, and for the operations on its databases."""
    parts = parser.add_subparsers(dest="part", metavar="PART", required=True)

    def add(name: str, help: str, run: Callable[[argparse.Namespace], int | None]) -> argparse.ArgumentParser:
        part = parts.add_parser(name, help=help)
        part.set_defaults(run=lambda values: _report_errors(run, values))
        return part

    def add_query(
        name: str, help: str, run: Callable[[argparse.Namespace], output.Result[Any]]
    ) -> argparse.ArgumentParser:
        part = add(name, help, lambda values: output.show(run(values), values.output))
        output.add_option(part)
        return part

    def add_database(part: argparse.ArgumentParser) -> None:
        part.add_argument(
            "database", choices=sorted(DATABASES), help="nb: the northbound database; sb: the southbound database"
        )

    add_database(add("db", "run a database's server", lambda v: central.DatabaseServer(DATABASES[v.database]).run()))
    text = "run the server of a database that interconnected clusters share"
    add_database(add("ic-db", text, lambda v: SharedDatabaseServer(IC_DATABASES[v.database]).run()))
    add("relay", "run the southbound relay for nodes", lambda _: central.Relay().run())
    add("northd", "run northd", lambda _: central.Northd().run())
    add("switch-db", "run Open vSwitch's database", lambda _: node.run_database())
    add("switch", "run ovs-vswitchd", lambda _: node.Switch().run())
    add("dpdk-switch", "run ovs-vswitchd with DPDK", _run_dpdk_switch)
    add("controller", "run ovn-controller", lambda _: controller.OvnController().run())
    add("central", "run the databases and northd in one container", lambda _: one_container.run_central())
    add("node", "run Open vSwitch and ovn-controller in one container", lambda _: one_container.run_node())
    add_query("status", "show the state of the databases and their Raft clusters", lambda _: operate.status())
    file = "file of the backup"
    backup = add_query("backup", "write a database to a file", lambda v: operate.back_up(DATABASES[v.database], v.file))
    restore = add_query(
        "restore", "replace a database by a backup", lambda v: operate.restore(DATABASES[v.database], v.file)
    )
    for part in (backup, restore):
        add_database(part)
        part.add_argument("file", type=Path, help=file)
    text = "bootstrap a new Raft cluster from this member's data, after a permanent loss of quorum"
    add_database(add_query("recover", text, lambda v: operate.recover(DATABASES[v.database])))


def _run_dpdk_switch(_: argparse.Namespace) -> int:
    return DpdkSwitch().run()


def _report_errors(run: Callable[[argparse.Namespace], int | None], values: argparse.Namespace) -> int:
    try:
        return run(values) or 0
    except ToolError as error:
        print(f"ovnbridge ovn: {error}", file=sys.stderr)
        return 1
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
