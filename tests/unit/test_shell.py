"""Commands end as a shell expects it: no traceback after Ctrl-C, however early, nor when the reader has gone."""

from __future__ import annotations

import os
import signal
import subprocess
import sys

import pytest

HEAD = "import os, signal\nfrom ovnbridge import shell\ninterrupt = lambda: os.kill(os.getpid(), signal.SIGINT)\n"
CASES = {
    "while loading": ("shell.run(lambda: interrupt())", -signal.SIGINT),
    "while running": ("raise SystemExit(shell.run(lambda: lambda: interrupt()))", 128 + signal.SIGINT),
    "closed pipe": ("raise SystemExit(shell.run(lambda: lambda: print('x' * 99999)))", 128 + signal.SIGPIPE),
    "closed pipe, found at the end": ("raise SystemExit(shell.run(lambda: lambda: print('x') or 0))", 141),
}


@pytest.mark.parametrize("case", CASES)
def test_ends_without_a_word(case: str) -> None:
    program, status = CASES[case]
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "wb") as closed:
        command = ["env", "--default-signal=INT", sys.executable, "-c", HEAD + program]
        done = subprocess.run(command, stdout=closed, stderr=subprocess.PIPE, check=False)
    assert (done.returncode, done.stderr) == (status, b"")


def test_a_character_that_the_encoding_lacks_is_escaped() -> None:
    program = r"from ovnbridge import shell; raise SystemExit(shell.run(lambda: lambda: print('a \u2192 b') or 0))"
    environment = {**os.environ, "PYTHONIOENCODING": "ascii"}
    done = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, check=False)
    assert (done.returncode, done.stdout) == (0, b"a \\u2192 b\n")
