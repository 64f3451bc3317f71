"""Runs the roles of one process: parses their flags, starts them in one event loop, and stops them."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import logging
import os
import signal
import sys
from collections.abc import Sequence
from importlib.metadata import entry_points

from ovnbridge.observe.log import configure, logger
from ovnbridge.roles import Role, Shared
from ovnbridge.settings import KLOG_FLAGS, Flag, comma_list, parse, with_unsupported, without_effect

log = logger("ovnbridge.cli")

_END_SECONDS = 4.0
"""The seconds that roles get to stop. Including the release of the leader-election Lease, shutdown must take less than
the Lease's duration.
"""

COMMON_FLAGS = (Flag("kubeconfig", "", "path of a kubeconfig file; in-cluster configuration when empty"), *KLOG_FLAGS)


def run_named(role_list: str, arguments: list[str]) -> int:
    """Run roles in one event loop. An argument is unknown only if no role reads it."""
    names = comma_list(role_list)
    known = {point.name: point for point in entry_points(group="ovnbridge.roles")}
    unknown = [name for name in names if name not in known]
    if unknown:
        complaint = f"unknown role {', '.join(unknown)}; known: {', '.join(sorted(known))}"
        print(f"ovnbridge: {complaint}", file=sys.stderr)
        return 2
    roles: list[Role] = [known[name].load() for name in names]
    settings: dict[str, argparse.Namespace] = {}
    unread: set[str] | None = None
    flags = {role.name: with_unsupported(role.name, (*COMMON_FLAGS, *role.flags)) for role in roles}
    for role in roles:
        settings[role.name], rest = parse(flags[role.name], arguments, prog=f"ovnbridge --role={role.name}")
        unread = set(rest) if unread is None else unread & set(rest)
    if unread:
        print(f"ovnbridge: unknown arguments: {' '.join(sorted(unread))}", file=sys.stderr)
        return 2
    problems = dict.fromkeys(problem for role in roles for problem in role.problems(settings[role.name]))
    for problem in problems:
        print(f"ovnbridge: {problem}", file=sys.stderr)
    if problems:
        return 2
    first = settings[roles[0].name]
    configure(verbosity=first.v, json=first.log_format == "json")
    for name, text in without_effect((name, flags[name], settings[name]) for name in flags).items():
        log.warning("flag is not supported", flag=f"--{name}", detail=text)
    return asyncio.run(run_roles(roles, settings, first.kubeconfig))


async def run_roles(roles: Sequence[Role], settings: dict[str, argparse.Namespace], kubeconfig: str) -> int:
    """Run all roles until a signal ends the process or one of them fails."""
    shared = Shared(kubeconfig=kubeconfig)
    tasks = [asyncio.create_task(role.run(settings[role.name], shared), name=role.name) for role in roles]
    stop = asyncio.get_running_loop().create_future()

    def on_signal(signum: int) -> None:
        if not stop.done():
            stop.set_result(signum)

    for signum in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signum, on_signal, signum)
    await asyncio.wait([*tasks, stop], return_when=asyncio.FIRST_COMPLETED)
    status = 0
    for task in tasks:
        if task.done() and not task.cancelled():
            error = task.exception()
            if error is not None:
                expected = _expected(error)
                if not getattr(expected, "reported", False):  # a job has printed its own results
                    about = {"error": repr(expected or error), "exc_info": None if expected else error}
                    log.error("role ended", role=task.get_name(), **about)
                status = max(status, getattr(expected, "exit_status", 1))
    for task in tasks:
        task.cancel()
    _, hanging = await asyncio.wait(tasks, timeout=_END_SECONDS)
    if hanging:
        log.error("roles did not stop in time", roles=",".join(sorted(t.get_name() for t in hanging)))
        logging.shutdown()
        os._exit(status or 1)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_END_SECONDS):
            await shared.close()
    log.info("ended", status=status)
    return status


def _expected(error: BaseException) -> BaseException | None:
    """Return the first exception with an `exit_status` in an error or exception group, or None."""
    if isinstance(error, BaseExceptionGroup):
        return next(filter(None, map(_expected, error.exceptions)), None)
    return error if hasattr(error, "exit_status") else None
