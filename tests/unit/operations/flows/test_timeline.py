"""A timeline against a plain list of its additions."""

from __future__ import annotations

from datetime import UTC, datetime
from unittest import mock

from hypothesis import given
from hypothesis import strategies as st

from ovnbridge.operations.flows import timeline
from ovnbridge.operations.flows.timeline import Timeline

ADDITIONS = st.lists(st.tuples(st.integers(0, 20_000), st.integers(1, 9)), max_size=60)


def at(second):
    return datetime.fromtimestamp(second, UTC)


@given(ADDITIONS, ADDITIONS, st.integers(0, 20), st.integers(1, 200), st.integers(2, 60))
def test_whole_steps_are_exact_also_after_coarsening(earlier, later, first_step, steps, most_cells):
    times = Timeline()
    for additions in (earlier, later):
        for second, count in additions:
            times.add(at(second), count)
        with mock.patch.object(timeline, "MAX_CELLS", most_cells):
            timeline.fit([times])
    since = first_step * times.step
    until = since + steps * times.step - 1
    inside = sorted(entry for entry in earlier + later if since <= entry[0] <= until)
    expected = (inside[0][0], inside[-1][0], sum(count for _, count in inside)) if inside else None
    assert times.within(at(since), at(until)) == expected
    assert len(times) <= most_cells


def test_a_rare_connection_keeps_its_times_beside_a_busy_one(monkeypatch):
    monkeypatch.setattr(timeline, "MAX_CELLS", 100)
    busy, rare = Timeline(), Timeline()
    for minute in range(1000):
        busy.add(at(60 * minute), 1)
    for second in (0, 100):
        rare.add(at(second), 1)
    timeline.fit([busy, rare])
    assert len(busy) + len(rare) <= 100
    assert rare.within(at(1), at(99)) is None
