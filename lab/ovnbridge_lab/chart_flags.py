"""The flags with which the chart starts the controller and the webhook. tests/lab compares them with the chart."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

CONTROLLER_DEFAULTS: Final = ("--tenancy=strict", "--port-security=true", "--default-vlan-id=100", "--nb-layout=auto")
"""The chart's default values that differ from the controller's own."""

SHARED_WITH_WEBHOOK: Final = frozenset(
    {
        "--default-ls",
        "--default-cidr",
        "--cluster-router",
        "--node-switch",
        "--node-switch-cidr",
        "--service-cluster-ip-range",
        "--enable-anp",
        "--enable-dns-name-resolver",
        "--tenancy",
        "--port-security",
    }
)
"""The controller's flags that the chart also gives to the webhook."""


def webhook_flags(controller_flags: Sequence[str]) -> list[str]:
    """Return the flags of `SHARED_WITH_WEBHOOK`, each with its value, which may be a separate argument."""
    kept = []
    is_shared = False
    for argument in controller_flags:
        if argument.startswith("-"):
            is_shared = argument.partition("=")[0] in SHARED_WITH_WEBHOOK
        if is_shared:
            kept.append(argument)
    return kept
