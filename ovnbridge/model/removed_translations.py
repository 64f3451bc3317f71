"""The message with which the controller tells the agents about translations of EIPs that no longer exist.

**The problem.** When a NAT rule is deleted, ovn-controller changes the OpenFlow rules and at once deletes the rule's
conntrack entries (`ct_flush`). Open vSwitch keeps its cached datapath flows a little longer. A packet that arrives
meanwhile creates its entry again, and OVN then translates that connection for as long as it lasts. For SNAT and
for the endpoints of a Service, ovn-controller deletes no entry at all.

**The invariant.** After the cached flows are gone, no node has an entry that only a removed translation explains.
`controller/removed_translations.py` writes the message, and `node/removed_translations.py` deletes the entries.

**Example.** A floating IP leads from 172.31.0.23 to 10.70.0.11, and a forwarded port from 172.31.0.23:443 to
10.70.0.11:443. The floating IP is deleted. It is listed in `removed`, and the port in `kept`. The agents delete the
entries of all connections between these two addresses, except those to port 443.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from ovnbridge.model import address
from ovnbridge.model.crd.codec import INVALID_JSON


class EipTranslation(NamedTuple):
    """A forwarded port or one connection. With the ports 0 it is a floating IP, which serves all protocols.

    Without `backend`, it stands for all that a forwarded port has ever led to, such as the endpoints of a Service.
    """

    protocol: str
    eip: str
    port: int
    backend: str
    backend_port: int

    def includes(self, other: EipTranslation) -> bool:
        """Return whether this also translates all that `other` does."""
        if not self.backend:
            return (self.protocol, self.eip, self.port) == (other.protocol, other.eip, other.port)
        if self.port:
            return self == other
        return (self.eip, self.backend) == (other.eip, other.backend) and other.port == other.backend_port


class SourceTranslation(NamedTuple):
    """The SNAT of an address or CIDR."""

    eip: str
    source: str

    def includes(self, connection: SourceTranslation) -> bool:
        """Return whether this translates the connections of one address."""
        if self.eip != connection.eip or address.family(self.source) is None:
            return False
        return address.contains(str(address.network(self.source)), connection.source)


class Removals(msgspec.Struct, frozen=True):
    """The message's value.

    `kept` has the existing translations that share connections with a removed one. `time` makes each value new.
    """

    removed: tuple[EipTranslation, ...] = ()
    kept: tuple[EipTranslation, ...] = ()
    time: float = 0.0
    removed_sources: tuple[SourceTranslation, ...] = ()
    kept_sources: tuple[SourceTranslation, ...] = ()

    def ends_source(self, connection: SourceTranslation) -> bool:
        """Return whether the connections of an address have lost their SNAT."""
        if not any(removed.includes(connection) for removed in self.removed_sources):
            return False
        return not any(kept.includes(connection) for kept in self.kept_sources)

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
