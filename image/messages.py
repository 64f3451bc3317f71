"""What the build tells its user. Standard output is left to the paths that other programs read."""

from __future__ import annotations

import sys


def progress(text: str) -> None:
    """Print a progress message."""
    print(f"== {text}", file=sys.stderr, flush=True)
