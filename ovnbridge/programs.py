"""Runs external programs, such as ovsdb-tool and openssl. Blocking, and standard library only."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Final

SECONDS: Final = 30


class ToolError(Exception):
    """A program or a request failed. The message is its error output."""


def run(
    *command: str | Path, timeout: float = SECONDS, cwd: str | None = None, stdin: str | None = None, check: bool = True
) -> str:
    """Run a command and return its output without surrounding white space. Raises ToolError.

    Without `check`, any exit status is accepted.
    """
    words = [os.fspath(word) for word in command]
    try:
        done = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=timeout, check=False, cwd=cwd)
    except subprocess.TimeoutExpired:
        raise ToolError(f"{words[0]}: no answer within {timeout:g} s") from None
    except PermissionError as error:  # AppArmor can deny the signal that ends a program after its time limit.
        raise ToolError(f"{words[0]}: {error}") from None
    except FileNotFoundError:
        raise ToolError(f"{words[0]} is not installed") from None
    if check and done.returncode:
        raise ToolError(done.stderr.strip() or f"{words[0]}: status {done.returncode}")
    return done.stdout.strip()
