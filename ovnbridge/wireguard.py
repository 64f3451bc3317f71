"""Creates WireGuard's keys with the program `wg`. Blocking. Each function raises ToolError."""

from __future__ import annotations

from ovnbridge.programs import run


def new_private_key() -> str:
    """Return a new key in Base64."""
    return run("wg", "genkey")


def public_key_of(private_key: str) -> str:
    """Return the public key that belongs to a private one."""
    return run("wg", "pubkey", stdin=private_key)
