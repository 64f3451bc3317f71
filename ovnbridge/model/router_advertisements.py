"""Checks the options of IPv6 router advertisements, which have the syntax of `dhcp_options`.

ovn-northd pastes several of them into the actions of a logical flow: `rdnss` as it is, and others in double quotes.
"""

from __future__ import annotations

import re
from typing import Final

from ovnbridge.model.address import host_family

_TEXT: Final = (r'[^"\\]*', "text without quotes and backslashes")
_NUMBER: Final = (r"[0-9]{1,9}", "a number")
_FORMS: Final = {
    "address_mode": ("slaac|dhcpv6_stateful|dhcpv6_stateless", "slaac, dhcpv6_stateful or dhcpv6_stateless"),
    "router_preference": ("HIGH|MEDIUM|LOW", "HIGH, MEDIUM or LOW"),
    "send_periodic": ("(?i)true|false", "true or false"),
    "dnssl": _TEXT,
    "route_info": _TEXT,
    "mtu": _NUMBER,
    "max_interval": _NUMBER,
    "min_interval": _NUMBER,
}
"""The pattern and the description of each option's value, except for `rdnss`."""


def problem(name: str, value: str) -> str:
    """Return why OVN cannot take an option, or ""."""
    if name == "rdnss":
        return "" if _are_servers(value) else "rdnss must be an IPv6 address"
    if name not in _FORMS:
        return f"{name[:40]!r} is no option of OVN: see ipv6_ra_configs in ovn-nb(5)"
    pattern, description = _FORMS[name]
    return "" if re.fullmatch(pattern, value) and value.isprintable() else f"{name} must be {description}"


def _are_servers(value: str) -> bool:
    is_set = value.startswith("{") and value.endswith("}")
    servers = value[1:-1].replace(",", " ").split() if is_set else [value]
    return bool(servers) and "%" not in value and all(host_family(server) == 6 for server in servers)
