"""Runs the commands of the manual in a shell, against a lab."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.manual_pages import VARIABLE_PARTS, missing_lines
from tests.support.waiting import until

FUNCTIONS = """
ovnbridge() {
    if [ "$2" = examples ]; then
        python -m ovnbridge "$@"
    elif [ "$1" = vpn ] || [ "$1" = verify ]; then
        (eval "$(ovnbridge lab kubectl)"; python -m ovnbridge "$@")
    else
        python -m ovnbridge "$1" "$2" --name "$LAB" "${@:3}"
    fi
}
kubectl() { ovnbridge lab kubectl "$@"; }
"""
ONCE = {
    "curl: (28)": 28,
    "DROPPED": 2,
    "denied: ": 2,
    "0 broken connections": 0,
}
"""Output which shows that something does not happen, with the exit status of its command. That is never repeated."""
KUBECTL_NOISE = re.compile(r"^E\d+ .* websocket\.go:\d+\] Unknown stream id \d+, discarding message\n", re.MULTILINE)
"""`kubectl exec` logs this if the server's first, empty message arrives before it has set up its streams."""
FINDINGS_STATUS = 2
"""The exit status of `status` and `doctor` when they report an error."""


class Shell(NamedTuple):
    """Runs a page's commands in a directory, against the lab of one name."""

    lab_name: str
    directory: Path
    functions: str = FUNCTIONS
    variable_parts: Mapping[str, str] = VARIABLE_PARTS
    python: tuple[str, ...] = (sys.executable,)

    async def run(self, text):
        child = await asyncio.create_subprocess_exec(
            *("bash", "-ec", f'python() {{ {shlex.join(self.python)} "$@"; }}\n{self.functions}{text}'),
            cwd=self.directory,
            env={**os.environ, "LAB": self.lab_name},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output, _ = await child.communicate()
        return child.returncode, KUBECTL_NOISE.sub("", output.decode())

    async def difference(self, command, expected_status):
        """Run a command. Return how its result differs from the page, or None."""
        status, output = await self.run(command.text)
        missing = missing_lines(command.shown, output, self.variable_parts)
        if status == expected_status and not missing:
            return None
        return f"$ {command.text}\n{output}\nstatus {status}, expected {expected_status}; missing lines: {missing}"

    async def check_once(self, command, expected_status=0):
        if difference := await self.difference(command, expected_status):
            pytest.fail(difference)

    async def check_eventually(self, command, expected_status):
        differences = []

        async def is_shown():
            differences.append(await self.difference(command, expected_status))
            return differences[-1] is None

        try:
            await until(is_shown, timeout=60)
        except TimeoutError:
            pytest.fail(differences[-1] if differences else f"{command.text} did not end")


def _status_if_run_once(command):
    """Return the exit status of a check that must pass at its first attempt, or None for any other command."""
    for text, status in ONCE.items():
        if any(text in line for line in command.shown):
            return status
    return None


async def check(shell, command, settle):
    """Run one command of a page. `settle` waits until all earlier changes are in force."""
    status = _status_if_run_once(command)
    if status is not None:
        await settle()
        await shell.check_once(command, status)
    elif any(line.strip().startswith("error: ") for line in command.shown):
        await shell.check_eventually(command, FINDINGS_STATUS)
    elif command.shown:
        await shell.check_eventually(command, 0)
    else:
        await shell.check_once(command)
