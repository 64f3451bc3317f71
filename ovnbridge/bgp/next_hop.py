"""Chooses the next hop announced to a neighbour, from this host's route to that neighbour."""

from __future__ import annotations

import socket
from collections.abc import Mapping, Sequence

from ovnbridge.bgp.configuration import NextHop
from ovnbridge.model.address import host_family


def source_to(peer: str) -> str:
    """Return this host's source address for a peer, or "" if there is no route. Sends no packet."""
    family = socket.AF_INET6 if host_family(peer) == 6 else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as sock:
        try:
            sock.connect((peer, 179))
        except OSError:
            return ""
        return str(sock.getsockname()[0])


class NextHops:
    """Computes the next hop for each neighbour. A source address in `pod_ips` is replaced by the node's address."""

    def __init__(
        self, peers: Sequence[str], *, pod_ips: Sequence[str], node_ips: Sequence[str], allowed: Sequence[str] = ()
    ) -> None:
        self._peers = peers
        self._pod_ips = pod_ips
        self._nodes = _first_by_family(node_ips)
        self._pods = _first_by_family(pod_ips)
        self._allowed = frozenset(allowed)

    def problems(self) -> list[str]:
        """Return an error for each neighbour whose source address is not in `--allowed-source-addresses`."""
        if not self._allowed:
            return []
        sources = {peer: source_to(peer) for peer in self._peers}
        return [
            f"the route to neighbour {peer} uses source {source or 'none'}, which is not an allowed source address"
            for peer, source in sources.items()
            if source not in self._allowed
        ]

    def __call__(self) -> dict[str, NextHop]:
        """Return the current next hops. A neighbour without a route is omitted."""
        next_hops = {}
        for peer in self._peers:
            source = source_to(peer)
            if not source:
                continue
            source_family = host_family(source)
            hops = {family: self._nodes.get(family) or self._pods.get(family, "") for family in (4, 6)}
            if source_family is not None and not (source in self._pod_ips and source_family in self._nodes):
                hops[source_family] = source
            next_hops[peer] = NextHop(hops[4], hops[6])
        return next_hops


def _first_by_family(ips: Sequence[str]) -> Mapping[int, str]:
    by_family: dict[int, str] = {}
    for ip in ips:
        if family := host_family(ip):
            by_family.setdefault(family, ip)
    return by_family
