"""Ends a command silently on Ctrl-C or a closed pipe (`| head`), as a shell expects.

`ovnbridge` and `python -m ovnbridge_lab` start here. It imports next to nothing, so that this holds while the rest is
being loaded too.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable

INTERRUPTED = 128 + signal.SIGINT
_PIPE_CLOSED = 128 + signal.SIGPIPE


def run(load: Callable[[], Callable[[], int]]) -> int:
    """Runs what `load` returns; the exit status."""
    ours = signal.getsignal(signal.SIGINT) is signal.default_int_handler  # background jobs of a shell ignore it
    if ours:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    command = load()
    if ours:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        status = command()
        sys.stdout.flush()
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # what is still buffered has nowhere to go
        return _PIPE_CLOSED
    return status
