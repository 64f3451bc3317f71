"""Chooses the memory allocator of OVN's daemons. ovn-northd spends half of a recompute in that of the C library."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from ovnbridge.ovn.tools import ToolError

VARIABLE: Final = "OVN_MALLOC"
"""Environment variable: the allocator of all daemons in `_DEFAULTS`."""
_LIBRARIES: Final = {"glibc": "", "jemalloc": "libjemalloc.so.2", "mimalloc": "libmimalloc.so.3"}
_DEFAULTS: Final = {"ovn-northd": "jemalloc", "ovn-controller": "jemalloc", "ovsdb-server": "jemalloc"}
_JEMALLOC_SETTINGS: Final = "background_thread:true,narenas:1"
"""Without that thread, an idle daemon would keep the memory of its last recompute."""


def environment(program: str) -> dict[str, str]:
    """Return the variables that load a program's allocator, if the host has it. Raises ToolError."""
    if program not in _DEFAULTS:
        return {}
    name = os.environ.get(VARIABLE) or _DEFAULTS[program]
    if name not in _LIBRARIES:
        raise ToolError(f"{VARIABLE} is {name!r}: set it to {' or '.join(_LIBRARIES)}, or unset it")
    library = Path(f"/usr/lib/{os.uname().machine}-linux-gnu", _LIBRARIES[name])
    if not library.is_file():
        return {}
    return {"LD_PRELOAD": str(library), "MALLOC_CONF": _JEMALLOC_SETTINGS}
