"""The phases in which the controller restarts a BFD session that stays down on a port's only gateway chassis.

ovn-controller writes a new status once. If SB rejects that transaction, as for a MAC binding that another chassis has
just inserted, the row stays `down` although the session is up. With several chassis, the port moves and the session
starts again. A single chassis alternates between these phases instead. No route forwards to the gateway in either.
"""

from __future__ import annotations

from typing import Final

WITHDRAW: Final = "withdraw"
"""NB has none of the routes that depend on the session, so OVN sets it to `admin_down` and forgets its state."""
WAIT: Final = "wait"
"""The routes are back, and depend on the session."""
PHASES: Final = (WITHDRAW, WAIT)
WAIT_INTERVALS: Final = 5
"""The length of `WAIT` in retry intervals. A peer with slow timers needs several seconds for the handshake."""
