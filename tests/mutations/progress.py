"""Says once a minute how far a long step is."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable, Iterator
from typing import TypeVar

Result = TypeVar("Result")


def with_progress(results: Iterable[Result], total: int, what: str) -> Iterator[Result]:
    began = printed = time.monotonic()
    for count, result in enumerate(results, 1):
        now = time.monotonic()
        if now - printed > 60 or count == total:
            print(f"== {count} of {total} {what} in {now - began:.0f} s", file=sys.stderr, flush=True)
            printed = now
        yield result
