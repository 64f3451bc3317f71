"""Parses the lists of addresses and CIDRs that specs and annotations have."""

from __future__ import annotations

import ipaddress


def prefixes(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of addresses and CIDRs into canonical CIDRs, skipping invalid entries."""
    cidrs = []
    for part in text.split(","):
        try:
            cidrs.append(str(ipaddress.ip_network(part.strip(), strict=False)))
        except ValueError:
            continue
    return tuple(cidrs)
