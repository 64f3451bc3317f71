"""Runs `doctor` and `trace` on the lab's central machine, in one process that imports ovnbridge once.

As a program, it reads the arguments of one command from each line, and prints its JSON output as one line.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import os
import sys

from ovnbridge_lab.role_processes import command_environment

from ovnbridge.cli import main


class Commands:
    def __init__(self, process):
        self._process = process

    @classmethod
    @contextlib.asynccontextmanager
    async def started(cls, lab):
        environment = command_environment(lab.options, lab.remote.paths)
        process = await asyncio.create_subprocess_exec(
            *await lab.remote.in_machine("central"),
            *(sys.executable, "-P", __file__),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            env=os.environ | environment,
            limit=1 << 24,
        )
        try:
            yield cls(process)
        finally:
            process.stdin.close()
            await process.wait()

    async def run(self, *arguments):
        """Return a command's JSON output, or {"error": its message} if it has none."""
        self._process.stdin.write(json.dumps(arguments).encode() + b"\n")
        return json.loads(await self._process.stdout.readline())


def _output_of(arguments):
    output, errors = io.StringIO(), io.StringIO()
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(errors):
        main([*arguments, "--output=json"])
    return json.loads(output.getvalue()) if output.getvalue() else {"error": errors.getvalue()}


if __name__ == "__main__":
    for line in sys.stdin:
        print(json.dumps(_output_of(json.loads(line))), flush=True)
