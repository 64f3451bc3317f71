"""Gives the speaker's EVPN state to the agent, to Prometheus and to `doctor`."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from ovnbridge.model.address import shortest
from ovnbridge.model.evpn import ESTABLISHED, REPORT_SOCKET, Report, encoded
from ovnbridge.observe.http import Observation
from ovnbridge.observe.metrics import Metrics
from ovnbridge.settings import Unusable

WITHOUT_EVPN: Final = "without the address family l2vpn evpn"


def session_states(neighbours: Iterable[str], listing: Mapping[str, Any]) -> dict[str, str]:
    """Return the state of each neighbour's EVPN session from `show bgp neighbors json`."""
    states = {}
    for neighbour in map(shortest, neighbours):
        peer = listing.get(neighbour, {})
        state = peer.get("bgpState", "unknown")
        family = peer.get("neighborCapabilities", {}).get("multiprotocolExtensions", {}).get("l2VpnEvpn", {})
        if state == ESTABLISHED and not family.get("advertisedAndReceived"):
            state = WITHOUT_EVPN
        # The states of a handshake alternate every few seconds, and each change would be a write to the Node.
        states[neighbour] = state if state in (ESTABLISHED, WITHOUT_EVPN) else "down"
    return states


async def serve(current: Callable[[], Report | None]) -> asyncio.Server:
    """Answer each connection of the agent with one report. Raises Unusable."""

    def answer(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            if (report := current()) is not None:
                writer.write(encoded(report).encode() + b"\n")

    try:
        return await asyncio.start_unix_server(answer, REPORT_SOCKET)
    except OSError as error:
        raise Unusable(f"another speaker on this node has --enable-evpn: stop one of them ({error})") from None


async def publish(metrics: Metrics, report: Report | None, node: str) -> None:
    """Replace the metrics of EVPN."""
    sessions = report.sessions if report is not None else {}
    vnis = report.vnis if report is not None else ()
    up = [((node, peer), float(state == ESTABLISHED)) for peer, state in sessions.items()]
    await metrics.family("ovnbridge_evpn_session_up", "Whether the session carries EVPN routes", ("node", "peer"), up)
    ready = [((node, str(entry.vni)), float(not entry.problem)) for entry in vnis]
    await metrics.family("ovnbridge_evpn_vni_ready", "Whether the node has set up the VNI", ("node", "vni"), ready)
    routes = [
        ((node, str(entry.vni), state), float(getattr(entry, state)))
        for entry in vnis
        for state in ("announced", "learnt", "overriding", "over_limit")
    ]
    doc = "Routes of a VNI on its active node: announced, learnt, overriding (ignored) or over_limit"
    await metrics.family("ovnbridge_evpn_routes", doc, ("node", "vni", "state"), routes)


def observations(report: Report | None) -> list[Observation]:
    """Return the sessions that are up without EVPN. The speaker reports those that are down in any case."""
    sessions = report.sessions if report is not None else {}
    lacking = (peer for peer, state in sessions.items() if state == WITHOUT_EVPN)
    return [Observation("bgp", f"the BGP session with {peer} is {WITHOUT_EVPN}") for peer in lacking]
