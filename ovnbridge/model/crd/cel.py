"""Building blocks of the CRDs' CEL rules: address expressions, and the size limits that bound a rule's cost.

The API server estimates a rule's cost for the largest object that the schema allows, and rejects a CRD whose rules
could be slow. Strings and lists with rules therefore have a maximum size, set above any practical value. Not every
server has the IP and CIDR functions: see `older_servers`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from ovnbridge.former import former_names
from ovnbridge.model.crd.base import Rule

ADDRESS_LENGTH: Final = 49
"""Maximum length of an address or CIDR: `ffff:ffff:ffff:ffff:ffff:ffff:255.255.255.255/128`."""
PAIR_LENGTH: Final = 2 * ADDRESS_LENGTH + 1
"""Maximum length of `v4,v6` or `first..last`."""
MANY: Final = 16384
"""Maximum size of a list whose items have rules: half of what the API server allows for the most expensive rule."""

LOWER_CASE: Final = Rule("self == self.lowerAscii()", "must be in lower case")


def is_set(field: str) -> str:
    """Return CEL that tests whether a string field is set and not empty."""
    return f"(has(self.{field}) && self.{field} != '')"


def on(field: str) -> str:
    """Return CEL that tests whether a boolean field is set and true."""
    return f"(has(self.{field}) && self.{field})"


def address_or_cidr(text: str) -> str:
    """Return CEL that tests whether an expression is an address or a CIDR."""
    return f"(isIP({text}) || isCIDR({text}))"


def within(address: str, cidrs: str) -> str:
    """Return CEL that tests whether an expression is an address in one of the comma-separated `cidrs`."""
    return f"isIP({address}) && {cidrs}.split(',').exists(c, isCIDR(c) && cidr(c).containsIP({address}))"


def lies_in(field: str, container: str) -> str:
    """Return CEL that tests whether all addresses in `field` are in the CIDRs of `container`, if both are set."""
    each = within("a", f"self.{container}")
    return f"!{is_set(field)} || !{is_set(container)} || self.{field}.split(',').all(a, {each})"


def one_or_two(text: str, check: Callable[[str], str], separator: str = ",") -> str:
    """Return CEL that applies `check` to an expression or to both of its parts. It costs less than `split`."""
    at = f"{text}.indexOf('{separator}')"
    first, second = f"{text}.substring(0, {at})", f"{text}.substring({at} + {len(separator)})"
    return f"({text}.contains('{separator}') ? {check(first)} && {check(second)} : {check(text)})"


def is_address(text: str) -> str:
    """Return CEL that tests whether an expression is an address."""
    return f"isIP({text})"


def is_cidr(text: str) -> str:
    """Return CEL that tests whether an expression is a CIDR."""
    return f"isCIDR({text})"


ADDRESS: Final = Rule("isIP(self)", "must be an address")
CIDR: Final = Rule("isCIDR(self)", "must be a CIDR")
ADDRESS_OR_CIDR: Final = Rule(address_or_cidr("self"), "must be a CIDR or an address")
V4_ADDRESS: Final = Rule("self == '' || (isIP(self) && ip(self).family() == 4)", "must be an IPv4 address")
V6_ADDRESS: Final = Rule("self == '' || (isIP(self) && ip(self).family() == 6)", "must be an IPv6 address")
RANGE: Final = one_or_two("self", is_address, "..")
"""CEL that tests whether `self` is an address or a range `first..last`."""


former_names(__name__, said="is_set", holds="lies_in")
