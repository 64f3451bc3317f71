"""Parses and formats addresses as Kube-OVN writes them: families, `v4,v6` pairs, CIDRs and exclude ranges.

The functions take strings and return strings or integers.
"""

from __future__ import annotations

import hashlib
import ipaddress
import itertools
import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Final, Literal, TypeAlias

IPV4: Final = "IPv4"
IPV6: Final = "IPv6"
DUAL: Final = "Dual"
MAC_ONLY: Final = "Mac"

Family: TypeAlias = Literal[4, 6]
Network: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network

SPECIAL: Final = tuple(
    ipaddress.ip_network(text)
    for text in (
        "255.255.255.255/32",
        "224.0.0.0/4",
        "127.0.0.0/8",
        "0.0.0.0/8",
        "169.254.0.0/16",
        "::/128",
        "::1/128",
        "ff00::/8",
        "fe80::/10",
    )
)
_MAC = re.compile(":".join(["[0-9a-fA-F]{2}"] * 6))
_NOT_SHORTEST: Final = re.compile(r"[A-F]|(?:^|:)0|::.*::|(?:[^,./]*:){7}")
"""Matches every IPv6 address that is not in its shortest form, and some that are."""
_BETWEEN_ADDRESSES: Final = re.compile(r"(,|/|\.\.)")
_OCTETS: Final = {str(number): number for number in range(256)}


def _ipv4(text: str) -> int | None:
    """Return an IPv4 address as an integer, or None. This is ten times faster than `ipaddress`."""
    parts = text.split(".")
    if len(parts) != 4:
        return None
    try:
        return _OCTETS[parts[0]] << 24 | _OCTETS[parts[1]] << 16 | _OCTETS[parts[2]] << 8 | _OCTETS[parts[3]]
    except KeyError:
        return None


def family(text: str) -> Family | None:
    """Return 4 or 6 for an address or CIDR, or None if it is malformed. OVN does not accept zones (`fe80::1%eth0`)."""
    return 4 if "/" not in text and _ipv4(text) is not None else _other_family(text)


@lru_cache(maxsize=8192)
def _other_family(text: str) -> Family | None:
    try:
        if "/" in text:
            return network(text).version
        return None if "%" in text else ipaddress.ip_address(text).version
    except ValueError:
        return None


def host_family(text: str) -> Family | None:
    """Return 4 or 6 for an address without a prefix length, or None for anything else."""
    if "/" in text:
        return None
    return 4 if _ipv4(text) is not None else _other_family(text)


def protocol(text: str) -> str:
    """Return `IPv4`, `IPv6`, `Dual` (exactly one of each, in any order), or "" for anything else."""
    families = [family(part) for part in text.split(",")]
    if families == [4]:
        return IPV4
    if families == [6]:
        return IPV6
    return DUAL if families in ([4, 6], [6, 4]) else ""


def split(text: str) -> tuple[str, str]:
    """Split a comma-separated pair into (v4, v6), with "" for a missing family. Malformed parts are dropped."""
    v4 = v6 = ""
    for part in (p.strip() for p in text.split(",")):
        version = family(part)
        if version == 4 and not v4:
            v4 = part
        elif version == 6 and not v6:
            v6 = part
    return v4, v6


def join(v4: str, v6: str) -> str:
    """Join two addresses as `v4,v6`, omitting an empty one."""
    return f"{v4},{v6}" if v4 and v6 else v4 or v6


@lru_cache(maxsize=8192)
def network(cidr: str) -> Network:
    """Return the network of a CIDR, ignoring host bits. Raise ValueError if it is malformed."""
    if "%" in cidr:
        raise ValueError(f"{cidr!r} has a zone")
    return ipaddress.ip_network(cidr, strict=False)


@lru_cache(maxsize=1024)
def networks(cidr_block: str) -> tuple[Network, ...]:
    """Return the networks of a `cidrBlock` (`v4`, `v6` or `v4,v6`). Raise ValueError if it is malformed."""
    return tuple(network(part.strip()) for part in cidr_block.split(",") if part.strip())


@lru_cache(maxsize=1024)
def normalise(cidr_block: str) -> str:
    """Return a `cidrBlock` with the host bits cleared. Raise ValueError if it is malformed."""
    return ",".join(str(n) for n in networks(cidr_block))


def usable(net: Network) -> tuple[int, int]:
    """Return the first and last usable address. A /31 or /127 uses both addresses. For a /32, first > last."""
    base = int(net.network_address)
    if net.num_addresses == 2:
        return base, base + 1
    return base + 1, base + net.num_addresses - 2


def address_count(net: Network) -> int:
    """Return a network's size, without its first and last address if it has at least two host bits."""
    return net.num_addresses - 2 if net.num_addresses >= 4 else net.num_addresses


def text_of(value: int, version: int) -> str:
    """Format an integer as an IP address."""
    if version == 4 and 0 <= value < 1 << 32:
        return f"{value >> 24}.{value >> 16 & 255}.{value >> 8 & 255}.{value & 255}"
    return str(ipaddress.IPv4Address(value) if version == 4 else ipaddress.IPv6Address(value))


def number_of(text: str) -> int:
    """Return an IP address as an integer. Raise ValueError if it is malformed."""
    number = _ipv4(text)
    return int(ipaddress.ip_address(text)) if number is None else number


def canonical(text: str) -> str:
    """Return an address in its shortest lower-case form. Raise ValueError if it is malformed."""
    return text if _ipv4(text) is not None else str(ipaddress.ip_address(text))


def shortest(text: str) -> str:
    """Convert each IPv6 address in a list, range or CIDR to its shortest lower-case form, which compares as text.

    Other text is left unchanged.
    """
    return _shortest(text) if ":" in text and _NOT_SHORTEST.search(text) else text


@lru_cache(maxsize=8192)
def _shortest(text: str) -> str:
    return "".join(
        canonical(part) if ":" in part and host_family(part) else part for part in _BETWEEN_ADDRESSES.split(text)
    )


def default_gateway(cidr_block: str, given: str = "") -> str:
    """Return the gateways of a `cidrBlock`: those given, and otherwise the first usable address of each CIDR."""
    nets = networks(cidr_block)
    if not given:
        return ",".join(text_of(usable(n)[0], n.version) for n in nets)
    v4, v6 = split(given)
    if len(nets) < 2 or (v4 and v6) or "," in given or not (v4 or v6):
        return given
    for net in nets:
        first = text_of(usable(net)[0], net.version)
        if net.version == 4 and not v4:
            v4 = first
        elif net.version == 6 and not v6:
            v6 = first
    return join(v4, v6)


def exclude_ranges(items: Iterable[str], net: Network) -> list[tuple[int, int]]:
    """Return the `excludeIps` entries in one CIDR as integer ranges, clipped to its usable addresses.

    Malformed entries are dropped.
    """
    first, last = usable(net)
    ranges: list[tuple[int, int]] = []
    for item in items:
        span = _span(item)
        if span is not None and span[0] == net.version:
            low, high = max(span[1], first), min(span[2], last)
            if low <= high:
                ranges.append((low, high))
    return ranges


def _span(item: str) -> tuple[Family, int, int] | None:
    """Return the family, first and last address of `ip` or `a..b`, or None if it is malformed or reversed."""
    low_text, dots, high_text = item.partition("..")
    version = host_family(low_text.strip())
    if version is None or (dots and host_family(high_text.strip()) != version):
        return None
    low = number_of(low_text.strip())
    high = number_of(high_text.strip()) if dots else low
    return (version, low, high) if low <= high else None


def span(item: str) -> tuple[Family, int, int] | None:
    """Return the family, first and last address of `ip`, `a..b` or a CIDR, or None if it is malformed."""
    if "/" not in item:
        return _span(item)
    version = family(item)
    if version is None:
        return None
    net = network(item)
    return version, int(net.network_address), int(net.broadcast_address)


def is_among(host: str, items: Iterable[str]) -> bool:
    """Return whether an address is in a list of addresses, ranges and CIDRs."""
    number = number_of(host)
    spans = filter(None, map(span, items))
    return any(version == host_family(host) and low <= number <= high for version, low, high in spans)


def exclude_problem(items: Iterable[str]) -> str:
    """Return the first validation error of `excludeIps`, or ""."""
    for item in items:
        if _span(item) is None:
            return f"{item!r} in excludeIps is neither an address nor a range first..last"
        if item != item.lower():
            return f"{item} in excludeIps must be in lower case"
    return ""


def normalise_excludes(items: Sequence[str], gateways: Iterable[str]) -> tuple[str, ...]:
    """Return `excludeIps` with overlapping ranges merged, `a..a` collapsed and the gateways added, sorted as text."""
    if not items:
        return tuple(sorted(gateways))
    spans: dict[int, list[tuple[int, int]]] = {4: [], 6: []}
    for item in items:
        span = _span(item)
        if span is not None:
            spans[span[0]].append(span[1:])
    for gateway in gateways:
        version = family(gateway)
        if version is not None:
            value = number_of(gateway)
            if not any(low <= value <= high for low, high in spans[version]):
                spans[version].append((value, value))
    return tuple(sorted(_range_text(low, high, v) for v in (4, 6) for low, high in _merged(spans[v])))


def _merged(spans: list[tuple[int, int]]) -> list[tuple[int, int]]:
    """Merge overlapping ranges. As in Kube-OVN, ranges that are only adjacent stay separate."""
    out: list[tuple[int, int]] = []
    for low, high in sorted(spans):
        if out and low <= out[-1][1]:
            out[-1] = (out[-1][0], max(out[-1][1], high))
        else:
            out.append((low, high))
    return out


def _range_text(low: int, high: int, version: int) -> str:
    return text_of(low, version) if low == high else f"{text_of(low, version)}..{text_of(high, version)}"


def with_mask(addresses: str, cidr_block: str) -> str:
    """Append to each address the prefix length of its family's CIDR. Raise ValueError if there is no such CIDR."""
    prefixes = {n.version: n.prefixlen for n in networks(cidr_block)}
    out = []
    for part in addresses.split(","):
        version = family(part)
        if version is None or version not in prefixes:
            raise ValueError(f"address {part} has no network in {cidr_block}")
        out.append(f"{part}/{prefixes[version]}")
    return ",".join(out)


def contains(cidr_block: str, addresses: str) -> bool:
    """Return whether every address is inside the CIDR of its family. It is False if that family has no CIDR."""
    spans = _spans(cidr_block)
    for part in addresses.split(","):
        version = host_family(part)
        if version is None or version not in spans:
            return False
        first, last = spans[version]
        if not first <= number_of(part) <= last:
            return False
    return True


def valid_and_contains(cidr_block: str, host: str) -> bool:
    """Like `contains`, for the CIDRs of a Subnet that the controller may have rejected."""
    try:
        return contains(cidr_block, host)
    except ValueError:
        return False


@lru_cache(maxsize=8192)
def _spans(cidr_block: str) -> dict[int, tuple[int, int]]:
    """Return the first and last address of each CIDR, by IP version."""
    return {n.version: (int(n.network_address), int(n.broadcast_address)) for n in networks(cidr_block)}


def overlaps(first: str, second: str) -> bool:
    """Return whether two `cidrBlock` values share an address."""
    pairs = itertools.product(networks(first), networks(second))
    return any(a.version == b.version and a.overlaps(b) for a, b in pairs)


def special_range(cidr_block: str) -> str:
    """Return the reserved range that a `cidrBlock` overlaps, or ""."""
    for net in networks(cidr_block):
        for special in SPECIAL:
            if net.version == special.version and net.overlaps(special):
                return str(special)
    return ""


def valid_mac(text: str) -> bool:
    """Return whether the text is a colon-separated MAC address."""
    return _MAC.fullmatch(text) is not None


def derived_mac(*parts: str) -> str:
    """Derive a locally administered unicast MAC address from names. The same names always give the same address."""
    digest = hashlib.blake2b("\0".join(parts).encode(), digest_size=6).digest()
    first = (digest[0] | 0x02) & 0xFE
    return ":".join(f"{byte:02x}" for byte in (first, *digest[1:]))


def host_port(address: str, port: int | str) -> str:
    """Format `address:port`, with an IPv6 address in brackets."""
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def prefixes(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of addresses and CIDRs into canonical CIDRs, skipping invalid entries."""
    cidrs = []
    for part in text.split(","):
        try:
            cidrs.append(str(network(part.strip())))
        except ValueError:
            continue
    return tuple(cidrs)
