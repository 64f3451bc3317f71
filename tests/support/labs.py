"""The one constructor of labs for tests. A lab has the chart's defaults unless the test gives a reason."""

from __future__ import annotations

import argparse
import atexit
import contextlib
import functools
import os

from ovnbridge_lab import Lab
from ovnbridge_lab.forking.client import python_command, running_server
from ovnbridge_lab.processes import run

from tests.support.needs import require


def chart_lab(name=None, *, reason="", **options):
    """Return a Lab with strict tenancy, port security and the webhook. It takes the arguments of `Lab`.

    `reason` is why a test turns one of them off: with `controller_args`, `webhook=False` or `chart_defaults=False`.

    With `supervisors=True`, OVN has TLS and RBAC, and the roles have only the chart's permissions. Such a lab takes
    seconds longer to start, so only the tests of a feature that depends on them ask for it.
    """
    # Without the controller, a test installs the chart itself, or it is about the lab and not about ovnbridge.
    runs_controller = options.get("controller", True) and options.get("ovn") != "none"
    options.setdefault("chart_defaults", runs_controller)
    if options["chart_defaults"]:
        options.setdefault("supervisors", False)
    if runs_controller and _departs_from_chart(options) and not reason:
        raise ValueError("this lab departs from the chart's defaults: pass reason='…'")
    require("root", "ovn")
    if runs_controller and "fork_server" not in options:
        options["fork_server"] = _fork_server()
    return Lab(name, **options)


def forked_python():
    """Return the words that take the place of `sys.executable` before `-m ovnbridge`, and spare the imports."""
    return python_command(_fork_server())


@functools.cache
def _fork_server():
    """Start the process from which the labs of this pytest worker fork their roles."""
    stack = contextlib.ExitStack()
    atexit.register(stack.close)
    return stack.enter_context(running_server())


def _departs_from_chart(options):
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--tenancy", default="strict")
    parser.add_argument("--port-security", nargs="?", const="true", default="true")
    flags, _ = parser.parse_known_args(list(options.get("controller_args", ())))
    has_webhook = options["chart_defaults"] and options.get("webhook", True)
    return not has_webhook or flags.tenancy != "strict" or flags.port_security != "true"


async def join_underlays(labs: dict[str, Lab]) -> None:
    """A link between the clusters' routers, and routes over it."""
    ends = {name: f"{name}-{os.getpid()}" for name in labs}
    await run("ip", "link", "add", ends["east"], "type", "veth", "peer", "name", ends["west"])
    for number, (name, lab) in enumerate(labs.items(), 1):
        inside = await lab.remote.in_machine("fabric")
        target = inside[1].removeprefix("--target=")
        await run("ip", "link", "set", ends[name], "netns", target)
        await run(*inside, "ip", "address", "add", f"192.0.2.{number}/30", "dev", ends[name])
        await run(*inside, "ip", "link", "set", ends[name], "up")
    for number, lab in enumerate(labs.values(), 1):
        (other,) = (found for found in labs.values() if found is not lab)
        inside = await lab.remote.in_machine("fabric")
        await run(*inside, "ip", "route", "add", other.options.network.underlay, "via", f"192.0.2.{3 - number}")
        inside = await lab.remote.in_machine("central")  # nodes have a default route to the router, this one has none
        await run(*inside, "ip", "route", "add", "default", "via", lab.options.router_addresses[0])
