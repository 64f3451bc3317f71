"""The values with which `trace` and `policy check` describe the way of a connection's first packet."""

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
    """The headers of a packet. `protocol` is tcp, udp, sctp or icmp; `reply` marks the answer to a first packet."""

    source: str
    target: str
    protocol: str
    port: int = 0
    source_port: int = SOURCE_PORT
    reply: bool = False

    @property
    def version(self) -> int:
        """4 or 6."""
        return address.host_family(self.target) or 4

    def to(self, backend: Backend) -> Flow:
        """The packet after load balancing."""
        return replace(self, target=backend.address, port=backend.port)

    def answer(self) -> Flow:
        """The packet that the receiver sends back."""
        return Flow(self.target, self.source, self.protocol, self.source_port, self.port, reply=True)


class Place(msgspec.Struct, frozen=True):
    """A switch, a router, a node's kernel or the physical network, with what decided there."""

    kind: Literal["subnet", "vpc", "node", "physical network"]
    name: str = ""
    notes: tuple[str, ...] = ()


class Leg(msgspec.Struct, frozen=True, kw_only=True):
    """What OVN does with a packet. It sends it out of `port`, or `verdict` and `text` say how the packet ends."""

    flow: Flow
    port: Port | None = None
    verdict: Verdict = "delivered"
    text: str = ""
    places: tuple[Place, ...] = ()
    because: tuple[str, ...] = ()
    """The policies that decided last."""


class Network(Protocol):
    """OVN's part of a path: `trace` asks ovn-trace, `policy` asks the rows that the controller wants."""

    def carry(self, entry: Port, flow: Flow) -> list[Leg]:
        """What becomes of a packet that enters at a port: one leg for each backend that may get it."""


class Path(msgspec.Struct, frozen=True, kw_only=True):
    """One way of a packet. `flow` has the headers at its end, and `receiver` is the pod or node that gets it."""

    flow: Flow
    verdict: Verdict = "delivered"
    text: str = ""
    receiver: str = ""
    service: str = ""
    places: tuple[Place, ...] = ()
    because: tuple[str, ...] = ()
    limits: tuple[str, ...] = ()
    """What the verdict assumes, and what policies cannot tell apart on this way."""

    @property
    def arrives(self) -> bool:
        """Whether the packet is delivered, and nothing drops the answer."""
        return self.verdict == "delivered"

    def via(self, *places: Place, **changes: Any) -> Path:
        """The path with further places."""
        return replace(self, places=(*self.places, *places), **changes)

    def limited(self, text: str) -> Path:
        """The path with a further limit."""
        return replace(self, limits=tuple(dict.fromkeys((*self.limits, text))))

    def stopped(self, verdict: Verdict, text: str) -> Path:
        """The path of a packet that something other than a policy stops."""
        return replace(self, verdict=verdict, text=text, because=(text,))


def verdict_line(path: Path) -> str:
    """Where the packet arrives, or what stops it."""
    return f"{path.verdict.upper()}{':' if path.verdict == 'unanswered' else ''} {path.text}"


def path_lines(sender: str, path: Path) -> Iterator[str]:
    """The verdict, then each place with what decided there."""
    yield verdict_line(path)
    yield f"  from {sender}"
    for place in path.places:
        yield f"  {place.kind} {place.name}".rstrip()
        yield from (f"    {note}" for note in place.notes)
