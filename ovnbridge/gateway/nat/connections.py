"""Ends the connections of removed rules. The kernel would go on translating them. Blocking, inside the pod."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from ovnbridge.model import address
from ovnbridge.model.nat_gateway import DNAT, FIP, PROTOCOLS, SNAT, Translation
from ovnbridge.node.linux import conntrack
from ovnbridge.node.linux.commands import run


def end_stale(translations: tuple[Translation, ...]) -> None:
    """Delete the conntrack entries with a translation that no rule asks for. Raises OSError."""
    for family in ("ipv4", "ipv6"):
        listed = run("conntrack", "-L", "-f", family, "--any-nat")
        for selection in sorted(set(stale(listed, translations))):
            run("conntrack", "-D", "-f", family, *selection, check=False)  # fails if the entries have expired


def stale(listed: str, translations: tuple[Translation, ...]) -> Iterator[tuple[str, ...]]:
    """Yield the arguments of `conntrack -D` for each listed entry that no rule explains."""
    rules = set(translations)
    snat_ranges = defaultdict(list)
    for rule in translations:
        if rule.kind == SNAT:
            snat_ranges[rule.external].append(rule.internal)
    for entry in filter(None, map(conntrack.parse, listed.splitlines())):
        before = entry.original
        after = entry.translated
        if before.destination != after.destination:
            hosts = before.destination, after.destination
            ports = before.destination_port, after.destination_port
            is_floating = ports[0] == ports[1] and Translation(FIP, *hosts) in rules
            if not is_floating and Translation(DNAT, *hosts, entry.protocol, *ports) not in rules:
                yield _by_destination(entry)
        elif before.source != after.source:
            is_floating = Translation(FIP, after.source, before.source) in rules
            if not is_floating and not any(address.contains(cidr, before.source) for cidr in snat_ranges[after.source]):
                yield "--orig-src", before.source, "--reply-dst", after.source


def _by_destination(entry: conntrack.Entry) -> tuple[str, ...]:
    selection = ["--orig-dst", entry.original.destination, "--reply-src", entry.translated.destination]
    if entry.protocol != "unknown":
        selection += ["-p", entry.protocol]
    if entry.protocol in PROTOCOLS:
        selection += ["--orig-port-dst", str(entry.original.destination_port)]
        selection += ["--reply-port-src", str(entry.translated.destination_port)]
    return tuple(selection)
