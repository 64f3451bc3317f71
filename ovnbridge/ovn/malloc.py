"""Gives OVN's daemons the allocator jemalloc. ovn-northd spends half of a recompute in that of the C library."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from ovnbridge.ovn.tools import ToolError

_PROGRAMS: Final = ("ovn-northd", "ovn-controller", "ovsdb-server")
_SETTINGS: Final = "background_thread:true,narenas:1"
"""Without that thread, an idle daemon would keep the memory of its last recompute."""


def environment(program: str) -> dict[str, str]:
    """Return the variables that load a program's allocator, if the host has it. Raises ToolError."""
    chosen = os.environ.get("OVN_MALLOC") or "jemalloc"
    if chosen not in ("jemalloc", "glibc"):
        raise ToolError(f"OVN_MALLOC is {chosen!r}: set it to jemalloc or glibc, or unset it")
    library = Path(f"/usr/lib/{os.uname().machine}-linux-gnu/libjemalloc.so.2")
    if program not in _PROGRAMS or chosen == "glibc" or not library.exists():
        return {}
    preloaded = [*os.environ.get("LD_PRELOAD", "").split(), str(library)]
    return {"LD_PRELOAD": " ".join(preloaded), "MALLOC_CONF": _SETTINGS}
