"""Parses and checks the DHCP options that users write as `name=value,name=value`.

ovn-northd pastes each name and value into the actions of a logical flow. A value such as `1); output;` would therefore
add actions, and an unknown name makes ovn-controller reject the flow. So a value must be one of OVN's constants, or a
set of them in braces.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator
from typing import Final

ANNOTATIONS: Final = {"dhcp-v4-options": 4, "dhcp-v6-options": 6}
"""The suffixes of a pod's annotations, each with its IP version."""
_TEXT_OPTIONS: Final = {
    4: "bootfile_name bootfile_name_alt domain_name domain_search_list hostname path_prefix tftp_server wpad",
    6: "bootfile_name bootfile_name_alt domain_search fqdn",
}
_NUMBER_OPTIONS: Final = {
    4: (
        "T1 T2 arp_cache_timeout broadcast_address classless_static_route default_ttl dns_server ethernet_encap "
        "ip_forward_enable lease_time log_server lpr_server ms_classless_static_route mtu netbios_name_server "
        "netbios_node_type netmask next_server nis_server ntp_server offerip policy_filter router router_discovery "
        "router_solicitation server_id server_mac swap_server tcp_keepalive_interval tcp_ttl tftp_server "
        "tftp_server_address"
    ),
    6: "dns_server ia_addr server_id",
}
"""Both are the names of OVN 26.03, by IP version. An address counts as a number."""
_STRING: Final = r'"(?:[^"\\]|\\["\\/bfnrt]|\\u(?!0000)[0-9a-fA-F]{4})*"'
"""OVN's strings have the syntax of JSON."""
_STRINGS: Final = re.compile(rf"{_STRING}|\{{ *(?:{_STRING} *(?:, *)?)+\}}")
_INTEGER_OR_MAC: Final = re.compile(r"0|[1-9][0-9]{0,9}|0x[0-9a-f]{1,8}|[0-9a-f]{2}(:[0-9a-f]{2}){5}", re.IGNORECASE)


def parsed(text: str) -> dict[str, str]:
    """Parse `name=value,name=value`, ignoring entries without `=`.

    A value in braces can contain commas. In `dns_server`, `;` is converted to a comma.
    """
    options: dict[str, str] = {}
    for part in _split_outside_braces(text):
        name, equals, value = part.partition("=")
        name = name.strip()
        value = value.strip()
        if equals and name:
            options[name] = value.replace(";", ",") if name == "dns_server" else value
    return options


def _split_outside_braces(text: str) -> Iterator[str]:
    depth = 0
    start = 0
    for position, character in enumerate(text):
        if character == "{":
            depth += 1
        elif character == "}":
            depth -= 1
        elif character == "," and depth <= 0:
            yield text[start:position]
            start = position + 1
    yield text[start:]


def problem(version: int, name: str, value: str) -> str:
    """Return why OVN cannot take an option of an IP version, or ""."""
    if (version, name) == (6, "dhcpv6_stateless"):
        return "" if value.lower() in ("true", "false") else f"{name} must be true or false"
    forms = []
    if name in _TEXT_OPTIONS[version].split():
        if _STRINGS.fullmatch(value) and value.isprintable():
            return ""
        forms.append("text in double quotes")
    if name in _NUMBER_OPTIONS[version].split():
        if _are_numbers(value):
            return ""
        forms.append("a number, an address, or several in braces")
    if not forms:
        return f"{name[:40]!r} is no DHCPv{version} option of OVN: see DHCP_Options in ovn-nb(5)"
    return f"{name} must be {' or '.join(forms)}"


def _without_braces(value: str) -> str:
    return value[1:-1].strip() if value.startswith("{") and value.endswith("}") else value


def _are_numbers(value: str) -> bool:
    members = _without_braces(value)
    words = members.replace(",", " ").split() if members != value else [value]
    return bool(words) and all(map(_is_number, words))


def _is_number(word: str) -> bool:
    if _INTEGER_OR_MAC.fullmatch(word):
        return True
    try:
        ipaddress.ip_network(word)
    except ValueError:
        return False
    return "%" not in word  # An IPv6 zone can be any text.
