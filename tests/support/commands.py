"""Runs Python on a lab's machine with the environment of the controller's pod, as `kubectl ko` does."""

from __future__ import annotations

import sys

from ovnbridge_lab import Completed, Lab
from ovnbridge_lab.role_processes import command_environment


async def python(lab: Lab, *arguments: str, machine: str = "central", timeout: float = 90) -> Completed:
    environment = command_environment(lab.options, lab.remote.paths)
    settings = (f"{name}={value}" for name, value in environment.items())
    return await lab.node_exec(machine, "env", *settings, sys.executable, *arguments, check=False, timeout=timeout)


async def command(lab: Lab, *arguments: str, machine: str = "central") -> Completed:
    """One of ovnbridge's commands."""
    return await python(lab, "-m", "ovnbridge", *arguments, machine=machine)


async def only_network(lab, netns):
    """Return the prefix that runs one of this host's programs, with this host's files, in a network namespace."""
    (option,) = (word for word in await lab.remote.in_pod(netns) if word.startswith("--net="))
    return ("nsenter", option, "--")
