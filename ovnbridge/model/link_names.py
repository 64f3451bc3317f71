"""Checks the names that become part of a link's name."""

from __future__ import annotations

from typing import Final

_NETWORK_NAME_LIMIT: Final = 12


def bridge_name_problem(network: str) -> str:
    """Return an error if the bridge of a provider network cannot have its name, or ""."""
    if len(network.encode()) <= _NETWORK_NAME_LIMIT:
        return ""
    return (
        f"Linux allows 15 characters in the name of the bridge br-{network}:"
        f" give the provider network a name of at most {_NETWORK_NAME_LIMIT}"
    )
