"""Chooses the next hop announced to a neighbour, from this host's route to that neighbour."""

from __future__ import annotations

import socket
from collections.abc import Mapping, Sequence

from ovnbridge.bgp.configuration import NextHop
from ovnbridge.model.address import host_family


def source_to(peer: str) -> str:
    """This host's address on its way to a peer, "" while there is no way. Sends nothing."""
    family = socket.AF_INET6 if host_family(peer) == 6 else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as sock:
        try:
            sock.connect((peer, 179))
        except OSError:
            return ""
        return str(sock.getsockname()[0])


class NextHops:
    """Next hops by neighbour. In place of the speaker's own `pod_ips` a node's address of that family is told."""

    def __init__(
        self, peers: Sequence[str], *, pod_ips: Sequence[str], node_ips: Sequence[str], allowed: Sequence[str] = ()
    ) -> None:
        self._peers = peers
        self._pod_ips = pod_ips
        self._nodes: Mapping[int, str] = {f: ip for ip in reversed(node_ips) if (f := host_family(ip))}
        self._own: Mapping[int, str] = {f: ip for ip in reversed(pod_ips) if (f := host_family(ip))}
        self._allowed = frozenset(allowed)

    def problems(self) -> list[str]:
        """Neighbours that the host reaches from an address that is not allowed (`--allowed-source-addresses`)."""
        if not self._allowed:
            return []
        sources = {peer: source_to(peer) for peer in self._peers}
        return [
            f"the way to neighbour {peer} begins at {source or 'no address'}, which is none of the allowed sources"
            for peer, source in sources.items()
            if source not in self._allowed
        ]

    def __call__(self) -> dict[str, NextHop]:
        """Next hops now; a neighbour without a way to it keeps out until there is one."""
        found = {}
        for peer in self._peers:
            source = source_to(peer)
            if not source:
                continue
            mine = host_family(source)
            hops = {family: self._nodes.get(family) or self._own.get(family, "") for family in (4, 6)}
            if mine is not None and not (source in self._pod_ips and mine in self._nodes):
                hops[mine] = source
            found[peer] = NextHop(hops[4], hops[6])
        return found
