"""The doctor's checks for settings that ovnbridge does not implement and for the limits of the encapsulation."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.policies import match_names
from ovnbridge.compile.vpcs import tunnel_keys
from ovnbridge.model import unsupported
from ovnbridge.operations.findings import Facts, Finding

REASONS: Final = (f"{unsupported.REASON}: ", f"{tunnel_keys.REASON}: ", f"{match_names.REASON}: ")
"""Prefixes of warnings that have their own check. They do not mean that the controller rejected the object."""


def unsupported_settings(facts: Facts) -> Iterator[Finding]:
    """Report each unsupported setting once, with all objects that have it."""
    for found in facts.obstacles:
        objects = tuple(f"{found.kind} {key}" for key in found.objects) or (found.kind,)
        yield Finding("not-supported", "note", objects, f"{found.setting}: {found.effect}", found.advice)


def tunnel_keys_low(facts: Facts) -> Iterator[Finding]:
    """Report switches and clusters that have used most of their tunnel keys."""
    prefix = f"{tunnel_keys.REASON}: "
    for (kind, key), warnings in sorted(facts.warnings.items()):
        for text in (text for text in warnings if text.startswith(prefix)):
            message, _, action = text.removeprefix(prefix).partition(". ")
            yield Finding("tunnel-keys-low", "warning", (f"{kind} {key}",), message, action)
