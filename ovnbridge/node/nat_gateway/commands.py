"""Runs programs in the calling thread's network namespace. Blocking."""

from __future__ import annotations

import json
import subprocess
from typing import Any

from ovnbridge.programs import SECONDS, ToolError


def run(*command: str, stdin: str = "", check: bool = True) -> str:
    """Return a program's output. Raises ToolError, with the first line of the program's error."""
    try:
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=SECONDS, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ToolError(f"{command[0]}: {error}") from None
    if check and done.returncode:
        raise ToolError(f"{command[0]}: {done.stderr.strip().partition(chr(10))[0][:300]}")
    return done.stdout


def listing(*command: str) -> Any:
    """Return a program's JSON output. Raises ToolError."""
    try:
        return json.loads(run(*command) or "[]")
    except ValueError as error:
        raise ToolError(f"{command[0]}: {error}") from None


def batch(program: str, lines: list[str]) -> None:
    """Give commands to one process of `ip` or `tc`. A failed command does not stop the others. Raises ToolError."""
    if lines:
        run(program, "-force", "-batch", "-", stdin="".join(f"{line}\n" for line in lines))
