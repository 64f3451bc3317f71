"""Keeps a new BFD session from starting before its node may report the status.

**The problem.** OVN starts a session as soon as a route refers to it, and the handshake can take a few milliseconds.
With TLS, SB rejects the node's `up` until `controller/status_writers.py` has named that node in the session's row. The
route would then stay out of use until the controller restarts the session.

**The invariant.** No generated route refers to a session that has neither started nor got that name.

**Example.** A user sets `enableBfd`. The controller writes the BFD row, and keeps the plain default route. ovn-northd
copies the row to SB as `admin_down`, and the controller names the port's node there. Then it changes the route.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.compile.vpcs.failover import states
from ovnbridge.engine.reader import Reader, memoised

WRITABLE: Final = "WritableSessions"
"""World table: the set of the sessions whose status SB accepts from a node. Absent without RBAC. Key: `ALL`."""
ALL: Final = ""
_STARTED: Final = ("up", *states.NOT_UP)


@memoised
def may_start(reader: Reader, port: str, peer: str) -> bool:
    """Return whether a route may refer to the session between a router port and an address."""
    key = states.session_key(port, peer)
    session = reader.get(states.SESSIONS, key)
    if session is not None and session.status in _STARTED:
        return True
    writable = reader.get(WRITABLE, ALL)
    return writable is None or key in writable
