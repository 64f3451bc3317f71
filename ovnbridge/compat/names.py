"""The tables of the import hook of 0.4.0. They are empty, because each module declares its own former names."""

from __future__ import annotations

from types import ModuleType

TYPE_CHECKING = False
NAMES: dict[str, dict[str, str]] = {}
MEMBERS: dict[str, dict[str, str]] = {}
PARAMETERS: dict[str, dict[str, dict[str, str]]] = {}
GROWN_TUPLES: dict[str, tuple[str, int]] = {}
MODULES: frozenset[str] = frozenset()


def add_to(module: ModuleType) -> None:
    """Leave a module as it is: it has its former names once it is imported (`ovnbridge/former.py`)."""
