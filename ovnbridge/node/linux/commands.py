"""Runs programs such as `nft`, `ip` and `tc` in the calling thread's network namespace, each with a timeout."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from ovnbridge import programs


class SetupError(programs.ToolError, OSError):
    """A program failed, or a network namespace lacks something that its configuration needs."""


class Completed(NamedTuple):
    """The exit status and the two outputs of a program."""

    status: int
    output: bytes
    error: str


def run(*command: str, stdin: str = "", check: bool = True) -> str:
    """Return a program's output. Blocking. Raises SetupError, with the first line of the program's error."""
    try:
        return programs.run(*command, stdin=stdin, check=check)
    except (programs.ToolError, OSError) as error:
        first_line = str(error).partition("\n")[0].removeprefix(f"{command[0]}: ")
        raise SetupError(f"{command[0]}: {first_line[:300]}") from None


def listing(*command: str) -> Any:
    """Return a program's JSON output. Blocking. Raises SetupError."""
    try:
        return json.loads(run(*command) or "[]")
    except ValueError as error:
        raise SetupError(f"{command[0]}: {error}") from None


def batch(program: str, lines: Sequence[str], *options: str) -> None:
    """Give commands to one `ip` or `tc`. A failed command does not stop the others. Blocking. Raises SetupError."""
    if lines:
        run(program, *options, "-force", "-batch", "-", stdin="".join(f"{line}\n" for line in lines))


async def complete(
    *command: str, stdin: str = "", timeout: float = 120, started: Callable[[int], None] | None = None
) -> Completed:
    """Run a program without blocking the event loop, and pass its PID to `started`. Raises OSError."""
    pipe = asyncio.subprocess.PIPE
    child = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=pipe)
    if started is not None:
        started(child.pid)
    try:
        async with asyncio.timeout(timeout):
            output, error = await child.communicate(stdin.encode())
    except TimeoutError:
        child.kill()
        await child.wait()
        raise SetupError(f"{command[0]}: no answer within {timeout:g} s") from None
    return Completed(child.returncode or 0, output, error.decode(errors="replace"))


async def ofctl(*arguments: str, text: str = "") -> str:
    """Run `ovs-ofctl` with `text` as its input, and return its output. Raises OSError."""
    done = await complete("ovs-ofctl", "-t30", "-O", "OpenFlow15", "--no-names", *arguments, stdin=text)
    if done.status:
        raise OSError(done.error.strip() or "ovs-ofctl: no answer")
    return done.output.decode()
