"""The message with which the controller tells the agents about translations of EIPs that no longer exist.

**The problem.** When a NAT rule is deleted, ovn-controller changes the OpenFlow rules and at once deletes the rule's
conntrack entries (`ct_flush`). Open vSwitch keeps its cached datapath flows a little longer. A packet that arrives
meanwhile creates its entry again, and OVN then translates that connection for as long as it lasts.

**The invariant.** After the cached flows are gone, no node has an entry that only a removed translation explains.
`controller/removed_translations.py` writes the message, and `node/removed_translations.py` deletes the entries.

**Example.** A floating IP leads from 172.31.0.23 to 10.70.0.11, and a forwarded port from 172.31.0.23:443 to
10.70.0.11:443. The floating IP is deleted. It is listed in `removed`, and the port in `kept`. The agents delete the
entries of all connections between these two addresses, except those to port 443.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON


class EipTranslation(NamedTuple):
    """A forwarded port or one connection. With the ports 0 it is a floating IP, which serves all protocols."""

    protocol: str
    eip: str
    port: int
    backend: str
    backend_port: int

    def includes(self, other: EipTranslation) -> bool:
        """Return whether this also translates all that `other` does."""
        if self.port:
            return self == other
        return (self.eip, self.backend) == (other.eip, other.backend) and other.port == other.backend_port


class Removals(msgspec.Struct, frozen=True):
    """The message's value.

    `kept` has the existing translations that share connections with a removed one. `time` makes each value new.
    """

    removed: tuple[EipTranslation, ...] = ()
    kept: tuple[EipTranslation, ...] = ()
    time: float = 0.0

    def ends(self, connection: EipTranslation) -> bool:
        """Return whether a connection has lost its translation."""
        if not any(removed.includes(connection) for removed in self.removed):
            return False
        return not any(kept.includes(connection) for kept in self.kept)


def decode(text: str) -> Removals:
    """Parse the message. An empty or invalid one lists nothing."""
    try:
        return msgspec.json.decode(text, type=Removals)
    except INVALID_JSON:
        return Removals()
