"""Observes which probes arrive, without an expectation, so that two states of a cluster can be compared.

An observation is a set of deliveries. A lost packet or another backend of a Service must not look like a difference. So
a delivery counts as absent only after many attempts, and it names the receiver's namespace, which all backends share.
"""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from ovnbridge_lab.processes import SLOWDOWN

from tests.combinations.expectations import Probe

_SECONDS = 0.6 * SLOWDOWN
_MAX_SECONDS = 5 * SLOWDOWN
"""Each round waits longer for a reply, up to this. On a loaded host, a round's packets queue for over a second."""
_ROUNDS = 3
"""On a loaded host, one round can outlast a short deadline."""
_COPIES = 6
_SOCKETS = 400
"""While few deliveries are missing, a round sends several copies of each probe, about this number in all."""


class Delivery(NamedTuple):
    probe: Probe
    receiver: str
    """A namespace, a node or a host."""
    is_reply: bool

    def __str__(self):
        return f"{self.probe}: {'the reply of' if self.is_reply else 'the request at'} {self.receiver}"


class Observer:
    def __init__(self, prober, cluster, probes):
        self._prober = prober
        self._cluster = cluster
        self._probes = probes

    def namespace_of(self, name):
        return self._cluster[name].subnet if name in self._cluster else name

    async def observe(self, likely, seconds):
        """Return the deliveries of all probes. The likely ones get `seconds`, and fill the neighbour caches."""
        seen = await self.look_for(likely, seconds)
        sent = {delivery.probe for delivery in likely}
        return seen | await self.send([probe for probe in self._probes if probe not in sent])

    async def look_for(self, wanted, seconds):
        """Repeat the probes of these deliveries until all occur, or the time is over. Returns all that occurred."""
        deadline = asyncio.get_running_loop().time() + seconds
        seen, rounds, wait = set(), 0, _SECONDS
        while missing := list({delivery.probe for delivery in wanted - seen}):
            began = asyncio.get_running_loop().time()
            if began > deadline and rounds >= _ROUNDS:
                break
            copies = min(_COPIES, _SOCKETS // len(missing) + 1) if rounds else 1
            seen |= await self.send(missing * copies, wait)
            rounds += 1
            wait = min(1.5 * wait, _MAX_SECONDS)
            if wanted - seen:
                # A rejected attempt returns at once.
                await asyncio.sleep(began + _SECONDS - asyncio.get_running_loop().time())
        return seen

    async def send(self, probes, seconds=_SECONDS):
        """Send each probe once. Returns the deliveries."""
        messages = await asyncio.gather(*(self._attempt(probe, seconds) for probe in probes))
        seen = set()
        for probe, message in zip(probes, messages):
            for arrival in message.arrivals:
                receiver = self.namespace_of(arrival.receiver)
                seen |= {Delivery(probe, receiver, False), Delivery(probe, receiver, message.answered)}
        return seen

    async def _attempt(self, probe, seconds):
        message = self._prober.new_message()
        with await self._prober.open(probe) as client:
            await self._prober.send(probe, client, message, seconds)
        return message
