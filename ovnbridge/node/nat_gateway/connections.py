"""Ends the connections of removed rules. The kernel would go on translating them. Blocking, inside the pod."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from ovnbridge.model import address
from ovnbridge.model.nat_gateway import DNAT, FIP, PROTOCOLS, SNAT, Translation
from ovnbridge.node.nat_gateway.commands import run

_TUPLE: Final = r"src=([0-9a-f:.]+) dst=([0-9a-f:.]+) (?:sport=(\d+) dport=(\d+) )?"
_ENTRY: Final = re.compile(rf"^(\w+) .*?{_TUPLE}.*?{_TUPLE}", re.MULTILINE)


def end_stale(translations: tuple[Translation, ...]) -> None:
    """Delete the conntrack entries with a translation that no rule asks for. Raises ToolError."""
    for family in ("ipv4", "ipv6"):
        for selection in sorted(set(stale(run("conntrack", "-L", "-f", family, "--any-nat"), translations))):
            run("conntrack", "-D", "-f", family, *selection, check=False)  # fails if the entries have expired


def stale(listed: str, translations: tuple[Translation, ...]) -> Iterator[tuple[str, ...]]:
    """Yield the arguments of `conntrack -D` for each listed entry that no rule explains."""
    known = set(translations)
    ranges: dict[str, list[str]] = {}
    for one in translations:
        if one.kind == SNAT:
            ranges.setdefault(one.external, []).append(one.internal)
    for protocol, client, dialled, _, port, server, seen_as, served, _ in set(_ENTRY.findall(listed)):
        if dialled != server:
            forwarded = Translation(DNAT, dialled, server, protocol, int(port or 0), int(served or 0))
            if forwarded in known or (port == served and Translation(FIP, dialled, server) in known):
                continue
            selection = ("--orig-dst", dialled, "--reply-src", server, *(("-p", protocol) * (protocol != "unknown")))
            ports = ("--orig-port-dst", port, "--reply-port-src", served)
            yield (*selection, *ports) if protocol in PROTOCOLS else selection
            continue
        in_range = any(address.contains(cidr, client) for cidr in ranges.get(seen_as, ()))
        if client != seen_as and not in_range and Translation(FIP, seen_as, client) not in known:
            yield "--orig-src", client, "--reply-dst", seen_as
