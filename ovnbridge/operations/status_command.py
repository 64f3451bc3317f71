"""The command line of `ovnbridge status`."""

from __future__ import annotations

import argparse
import asyncio
from typing import Final

from ovnbridge.operations import doctor, loading, status
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.files import InputError
from ovnbridge.output import NEGATIVE, Result, Runner
from ovnbridge.summaries import SUMMARIES

_RETRY_SECONDS: Final = 2.0


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `status`."""
    parser = subparsers.add_parser("status", help=SUMMARIES["status"])
    parser.add_argument(
        "--wait", type=float, default=0, metavar="SECONDS", help="repeat the check until it finds no problem"
    )
    loading.add_namespace(parser)
    loading.add_options(parser)
    doctor.add_agent_port(parser)
    parser.set_defaults(run=runner(_status), takes_rest=True)


async def _status(values: argparse.Namespace) -> Result[status.Status]:
    if values.from_dir is not None:
        raise InputError("status needs a running cluster; use `ovnbridge doctor` for files")
    deadline = asyncio.get_running_loop().time() + values.wait
    while True:
        facts, _, findings = await doctor.look(values, loading.read_state)
        async with api_server.of(values).connected() as connection:
            daemons, warnings = await status.read(connection, facts.options.namespace)
        summary = status.summary(facts, daemons, warnings, findings)
        if summary.well or asyncio.get_running_loop().time() >= deadline:
            return Result(summary, status.lines, 0 if summary.well else NEGATIVE)
        await asyncio.sleep(_RETRY_SECONDS)
