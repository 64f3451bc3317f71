"""The name that `former.former_length` had in 0.4.0."""

from __future__ import annotations

from typing import Any

from ovnbridge import former


def also_unpack_as(named_tuple: type[tuple[Any, ...]], former_length: int) -> None:
    """Change a named tuple. An assignment to `former_length` names then gets the first fields."""
    former.former_length(former_length)(named_tuple)
