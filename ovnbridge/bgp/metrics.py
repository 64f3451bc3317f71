"""Kube-OVN's speaker metrics, read from FRR at each scrape."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from ovnbridge.bgp.frr import Engine
from ovnbridge.model.address import shortest
from ovnbridge.observe.metrics import Metrics

_PREFIX: Final = "kube_ovn_speaker"
_STATES: Final = {"Idle": 1, "Connect": 2, "Active": 3, "OpenSent": 4, "OpenConfirm": 5, "Established": 6}
_BFD_STATES: Final = {"up": 1, "down": 2, "shutdown": 3, "init": 4}
_MESSAGES: Final = {
    "open": "opens",
    "update": "updates",
    "keepalive": "keepalives",
    "notification": "notifications",
    "refresh": "routeRefresh",
    "total": "total",
}
_PEER: Final = ("node", "peer", "peer_asn")
_Sample = tuple[Sequence[str], float]


async def publish(metrics: Metrics, engine: Engine, node: str) -> None:
    """Replace the speaker's metrics with the current values from FRR."""
    peers = await peer_states(engine)

    def each(value: Any) -> Iterator[_Sample]:
        for address, peer in peers.items():
            yield (node, address, str(peer.get("remoteAs", ""))), float(value(peer))

    for name, doc, value in (
        ("up", "Whether the session is established", lambda peer: peer.get("bgpState") == "Established"),
        ("session_state", "State of the session, from 1 idle to 6 established", _state),
        ("flap_count", "Sessions lost", lambda peer: peer.get("connectionsDropped", 0)),
        ("out_queue", "Messages queued for sending", lambda peer: peer.get("messageStats", {}).get("depthOutq", 0)),
    ):
        await metrics.family(f"{_PREFIX}_bgp_peer_{name}", doc, _PEER, each(value))
    for direction, end in (("received", "Recv"), ("sent", "Sent")):
        labels = ("node", "peer", "type")
        samples = _messages(peers, node, end)
        await metrics.family(f"{_PREFIX}_bgp_peer_{direction}_messages", f"Messages {direction}", labels, samples)
    await _publish_bfd(metrics, await engine.bfd_peers(), node)


async def peer_states(engine: Engine) -> dict[str, Any]:
    """Return bgpd's neighbours by address. While bgpd does not answer, return the configured ones without a state."""
    sessions = await engine.sessions()
    settings = engine.settings
    reported = {address: peer for address, peer in sessions.items() if isinstance(peer, dict)}
    return reported or {shortest(address): {"remoteAs": settings.neighbour_as} for address in settings.neighbours}


def _state(peer: Mapping[str, Any]) -> int:
    return _STATES.get(str(peer.get("bgpState")), 0)


def _messages(peers: Mapping[str, Any], node: str, end: str) -> Iterator[_Sample]:
    for address, peer in peers.items():
        counts = peer.get("messageStats", {})
        for kind, name in _MESSAGES.items():
            yield (node, address, kind), float(counts.get(f"{name}{end}", 0))


async def _publish_bfd(metrics: Metrics, peers: Sequence[Mapping[str, Any]], node: str) -> None:
    if not peers:
        return
    for name, doc, value in (
        ("up", "Whether the BFD session is up", lambda peer: peer.get("status") == "up"),
        ("session_state", "1 up, 2 down, 3 admin down, 4 init", lambda p: _BFD_STATES.get(str(p.get("status")), 0)),
        ("transmitted_packets", "Control packets sent", lambda peer: peer.get("control-packet-output", 0)),
        ("received_packets", "Control packets received", lambda peer: peer.get("control-packet-input", 0)),
        ("failure_transitions", "Times the session went down", lambda peer: peer.get("session-down", 0)),
    ):
        samples = [((node, str(peer.get("peer"))), float(value(peer))) for peer in peers]
        await metrics.family(f"{_PREFIX}_bfd_peer_{name}", doc, ("node", "peer"), samples)
    # bfdd counts only per session, and does not count dropped packets.
    received = sum(float(peer.get("control-packet-input", 0)) for peer in peers)
    name = f"{_PREFIX}_bfd_server_received_packets"
    await metrics.family(name, "Control packets received from all neighbours", ("node",), [((node,), received)])
