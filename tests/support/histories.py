"""The steps that Hypothesis' histories of a `Cluster` share: events and replies come late, and the process crashes.

Where the reactor ends a slice decides which objects are touched, and `write` draws from those. Hypothesis repeats
steps and expects the same draws, so it chooses the length of the slices, and no clock does.
"""

from __future__ import annotations

import math

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule

from ovnbridge.reactor import reactor

SLICE_SECONDS = st.sampled_from([math.inf, 0])


class ClusterHistory(RuleBasedStateMachine):
    """A subclass begins with `set_slices`, then sets `cluster`. Its `check_the_settled_state` ends each history."""

    def __init__(self) -> None:
        super().__init__()
        self._patches = pytest.MonkeyPatch()

    def set_slices(self, seconds: float) -> None:
        self._patches.setattr(reactor, "SLICE", seconds)
        self._patches.setattr(reactor, "MAX_DELAY_SECONDS", math.inf)

    @rule(count=st.integers(1, 4))
    def hear(self, count: int) -> None:
        self.cluster.hear(count)

    @rule(data=st.data(), count=st.integers(1, 4))
    def write(self, data: st.DataObject, count: int) -> None:
        for _ in range(count):
            if self.cluster.touched.objects:
                key = data.draw(st.sampled_from(sorted(self.cluster.touched.objects)))
                del self.cluster.touched.objects[key]
                self.cluster.write(*key)

    @rule()
    def crash(self) -> None:
        self.cluster.start()

    def teardown(self) -> None:
        try:
            if hasattr(self, "cluster"):
                self.check_the_settled_state()
        finally:
            self._patches.undo()
