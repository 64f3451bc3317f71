"""`ovnbridge console`: serves the console on loopback, for the user who starts it."""

from __future__ import annotations

import argparse
import asyncio
import signal
import socket
from typing import Final

from aiohttp import web

from ovnbridge.console.access import LocalAccess
from ovnbridge.console.start import started
from ovnbridge.observe.log import configure
from ovnbridge.operations import doctor, loading
from ovnbridge.operations.flows import source
from ovnbridge.operations.sources import archive
from ovnbridge.operations.sources.files import FLAGS_TOO, InputError
from ovnbridge.output import FAILED, remark
from ovnbridge.shell import INTERRUPTED
from ovnbridge.summaries import SUMMARIES

PORT: Final = 10668


def add_commands(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add `console`."""
    parser = subparsers.add_parser(
        "console",
        help=SUMMARIES["console"],
        description=FLAGS_TOO,
    )
    loading.add_options(parser, with_output=False)
    parser.add_argument(
        "-n",
        "--namespace",
        default="",
        help="namespace of ovnbridge (default: $KUBE_OVN_NS, or the one with its controller)",
    )
    source.add_option(parser)
    doctor.add_agent_port(parser)
    parser.add_argument("--port", type=int, default=PORT, help="port on 127.0.0.1; 0 takes a free one (%(default)s)")
    parser.add_argument("--socket-fd", type=int, metavar="FD", help="serve on this inherited socket, not on --port")
    parser.set_defaults(run=_run, takes_rest=True)


def _run(values: argparse.Namespace) -> int:
    configure(verbosity=-1)
    try:
        with archive.opened(values), _socket(values) as listening:
            loading.controller_settings(values)  # rejects unknown arguments
            asyncio.run(_serve(values, listening))
    except InputError as error:
        remark(str(error))
        return FAILED
    except SystemExit:  # an invalid value of a controller's flag
        return FAILED
    except KeyboardInterrupt:  # before the console serves
        return INTERRUPTED
    return 0


def _socket(values: argparse.Namespace) -> socket.socket:
    """Return a socket on loopback. Raises InputError."""
    try:
        if values.socket_fd is None:
            return socket.create_server(("127.0.0.1", values.port))
        inherited = socket.socket(fileno=values.socket_fd)
    except (OSError, OverflowError) as error:
        raise InputError(f"cannot listen: {error}; choose another --port") from error
    if inherited.family != socket.AF_INET or inherited.getsockname()[0] != "127.0.0.1":
        raise InputError("--socket-fd: the socket must be bound to 127.0.0.1, because the console uses no TLS here")
    return inherited


async def _serve(values: argparse.Namespace, listening: socket.socket) -> None:
    access = LocalAccess()
    stop = asyncio.Event()
    async with started(values, access, local=True) as (runner, snapshots):
        await snapshots.get()  # a wrong input is reported here, and not in the browser
        await web.SockSite(runner, listening).start()
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, stop.set)
        print(f"http://127.0.0.1:{listening.getsockname()[1]}/#token={access.token}", flush=True)
        remark("open this address in a browser; Ctrl-C stops the console")
        await stop.wait()
