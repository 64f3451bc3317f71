"""Tells which next hops of a VPC's routes answer BFD, for the Vpc's condition `ExternalGateway`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.compile.options import options
from ovnbridge.compile.vpcs.default_hops import ecmp_nodes, gateway_session_of
from ovnbridge.compile.vpcs.failover import states
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import abridged, router_port_name
from ovnbridge.model.ovn import Key

_STATUS_BY_UUID: Final = "BfdSessionStatus"
"""World table: the status of each BFD row in NB. Key: UUID."""


class SessionStates(NamedTuple):
    """The next hops whose session is up, and those whose session runs but is not up."""

    up: tuple[str, ...] = ()
    down: tuple[str, ...] = ()

    def message(self) -> str:
        """Return the text that names the sessions which are down, or ""."""
        if not self.down:
            return ""
        return (
            f"the BFD session with {abridged(self.down)} is down, so no route uses that next hop:"
            " check its uplink, and that it answers BFD"
        )


@memoised
def of_next_hops(reader: Reader, name: str) -> SessionStates:
    """Return the states of the sessions with nodes, and of those in `staticRoutes`."""
    vpc = reader.get(Vpc, name)
    if vpc is None:
        return SessionStates()
    port = router_port_name(name, options(reader).external_gateway_switch)
    routes = (route for route in vpc.spec.static_routes if route.bfd_id)
    statuses = {route.next_hop_ip: reader.get(_STATUS_BY_UUID, route.bfd_id) for route in routes}
    for hop in ecmp_nodes(reader, vpc):
        session = reader.get(states.SESSIONS, states.session_key(port, hop))
        statuses[hop] = session.status if session is not None else None
    if watched := reader.query(gateway_session_of, name):
        statuses.pop(watched.gateway, None)  # `failover` restarts that session, and decides when it has failed.
    up = sorted(hop for hop, status in statuses.items() if status == "up")
    down = sorted(hop for hop, status in statuses.items() if status in ("down", "init"))
    return SessionStates(tuple(up), tuple(down))


def _status(uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, str | None]:
    return uuid, row.get("status") or None


FACT: Final = Fact("BFD", _STATUS_BY_UUID, _status)
