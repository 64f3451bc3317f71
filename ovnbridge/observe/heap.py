"""Returns free memory of the C heap to the kernel."""

from __future__ import annotations

import ctypes


def trim() -> None:
    """Release the free pages. glibc keeps those that lie below a used one, such as the buffers of a large reply."""
    malloc_trim = getattr(ctypes.CDLL(None), "malloc_trim", None)  # musl has none
    if malloc_trim is not None:
        malloc_trim(0)
