"""An observation tells a slow path from one that loses its packets."""

from __future__ import annotations

import contextlib

from tests.combinations.model import Cluster
from tests.combinations.observation import Delivery, Observer
from tests.combinations.prober import Arrival, Message


class SlowProber:
    """A probe is the number of seconds that its reply takes."""

    def new_message(self):
        return Message(0)

    async def open(self, probe):
        return contextlib.nullcontext()

    async def send(self, probe, client, message, seconds):
        message.arrivals.append(Arrival("outside", None))
        message.answered = seconds >= probe


async def test_a_reply_that_takes_a_second_is_no_loss():
    slow, lost = (Delivery(seconds, "outside", is_reply=True) for seconds in (1, float("inf")))
    seen = await Observer(SlowProber(), Cluster(), []).look_for({slow, lost}, 0)
    assert slow in seen
    assert lost not in seen
