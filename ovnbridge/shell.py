"""Ends a command silently on Ctrl-C or a closed pipe (`| head`), as a shell expects.

`ovnbridge` and `python -m ovnbridge_lab` start here. This module has few imports, so that the behaviour also applies
while the rest of the program loads.
"""

from __future__ import annotations

import io
import os
import signal
import sys
from collections.abc import Callable

INTERRUPTED = 128 + signal.SIGINT
_PIPE_CLOSED = 128 + signal.SIGPIPE


def run(load: Callable[[], Callable[[], int]]) -> int:
    """Load and run a command, and return its exit status."""
    handled = signal.getsignal(signal.SIGINT) is signal.default_int_handler  # a shell's background jobs ignore SIGINT
    if handled:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.errors in ("strict", "surrogateescape"):
        sys.stdout.reconfigure(errors="backslashreplace")  # The locale's encoding may lack a character, such as →.
    command = load()
    if handled:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        status = command()
        sys.stdout.flush()
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # discard the buffered output
        return _PIPE_CLOSED
    return status
