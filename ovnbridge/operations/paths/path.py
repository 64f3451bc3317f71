"""Value types that describe the path of a connection's first packet, for `trace` and `policy check`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, Literal, Protocol

import msgspec
from msgspec.structs import replace

from ovnbridge.model import address
from ovnbridge.model.service import Backend
from ovnbridge.operations.paths.topology import Port

SOURCE_PORT: Final = 30000
ITSELF: Final = "a pod reaches itself"
Verdict = Literal["delivered", "dropped", "unanswered"]


class Flow(msgspec.Struct, frozen=True):
    """The headers of a packet.

    `protocol` is tcp, udp, sctp or icmp; `reply` is true for the reply to a first packet.
    """

    source: str
    target: str
    protocol: str
    port: int = 0
    source_port: int = SOURCE_PORT
    reply: bool = False
    ttl: int = 64
    """As the sender or a node has set it. Hops are not counted."""

    @property
    def version(self) -> int:
        """The IP version, 4 or 6."""
        return address.host_family(self.target) or 4

    def to(self, backend: Backend) -> Flow:
        """Return the packet after DNAT to a backend."""
        return replace(self, target=backend.address, port=backend.port)

    def answer(self) -> Flow:
        """Return the reply to this packet."""
        return Flow(self.target, self.source, self.protocol, self.source_port, self.port, reply=True)


class Place(msgspec.Struct, frozen=True):
    """One hop: a switch, a router, a node, a gateway pod or a network outside. `notes` name the rules there."""

    kind: Literal[
        "subnet", "vpc", "node", "physical network", "EVPN fabric", "VpcNatGateway", "VpcEgressGateway", "TenantVPN"
    ]
    name: str = ""
    notes: tuple[str, ...] = ()


class Leg(msgspec.Struct, frozen=True, kw_only=True):
    """The part of a path inside OVN.

    The packet leaves through `port`; without one, `verdict` and `text` give its end.
    """

    flow: Flow
    port: Port | None = None
    verdict: Verdict = "delivered"
    text: str = ""
    places: tuple[Place, ...] = ()
    because: tuple[str, ...] = ()
    """The policies that made the last decision."""


class Network(Protocol):
    """A model of OVN. `trace` implements it with ovn-trace, and `policy` with the controller's desired rows."""

    def carry(self, entry: Port, flow: Flow) -> list[Leg]:
        """Forward a packet that enters at a port. Returns one leg for each backend that may receive it."""


class Path(msgspec.Struct, frozen=True, kw_only=True):
    """One path of a packet. `flow` holds the final headers, and `receiver` names the pod or node that receives it."""

    flow: Flow
    verdict: Verdict = "delivered"
    text: str = ""
    receiver: str = ""
    service: str = ""
    places: tuple[Place, ...] = ()
    because: tuple[str, ...] = ()
    limits: tuple[str, ...] = ()
    """Assumptions behind the verdict, and traffic that policies cannot distinguish on this path."""

    @property
    def arrives(self) -> bool:
        """Whether the packet is delivered and its reply is not dropped."""
        return self.verdict == "delivered"

    def via(self, *places: Place, **changes: Any) -> Path:
        """Return the path with hops appended and fields replaced. Two hops in a row on one node become one."""
        if self.places and places and places[0].kind == "node" and self.places[-1].kind == "node":
            *earlier, last = self.places
            if last.name == places[0].name:
                merged = replace(last, notes=(*last.notes, *places[0].notes))
                return replace(self, places=(*earlier, merged, *places[1:]), **changes)
        return replace(self, places=(*self.places, *places), **changes)

    def limited(self, text: str) -> Path:
        """Return the path with an entry added to `limits`."""
        return replace(self, limits=tuple(dict.fromkeys((*self.limits, text))))

    def stopped(self, verdict: Verdict, text: str) -> Path:
        """Return the path as ended by a cause other than a policy."""
        return replace(self, verdict=verdict, text=text, because=(text,))


def verdict_line(path: Path) -> str:
    """Format the verdict: where the packet arrives, or what stops it."""
    return f"{path.verdict.upper()}{':' if path.verdict == 'unanswered' else ''} {path.text}"


def path_lines(sender: str, path: Path) -> Iterator[str]:
    """Yield the verdict, then each hop with the rules that applied there."""
    yield verdict_line(path)
    yield f"  from {sender}"
    for place in path.places:
        yield f"  {place.kind} {place.name}".rstrip()
        yield from (f"    {note}" for note in place.notes)
