"""The committer pauses for a new router or switch only where ovn-northd is slow."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from ovnbridge.compat import new_datapaths


def pause(table, name, *, switches):
    """Return the pause in a database that has the row `old`, and whose desired rows are `old` and `new`."""
    desired = SimpleNamespace(row=lambda _, key: key if key in ("old", "new") else None)
    replica = SimpleNamespace(find=lambda _, key: key if key == "old" else None)
    database = SimpleNamespace(rows={"Logical_Switch": range(switches)})
    return new_datapaths.pauses(desired, database, replica)[table](name)


@pytest.mark.parametrize("table", ["Logical_Router", "Logical_Switch"])
@pytest.mark.parametrize(("switches", "seconds"), [(999, 0), (4000, 0.4), (50_000, 1)])
def test_the_pause_follows_the_size_of_the_cluster_up_to_a_second(table, switches, seconds):
    assert pause(table, "new", switches=switches) == pytest.approx(seconds)


@pytest.mark.parametrize("name", ["old", "deleted"])
def test_a_change_or_a_deletion_does_not_pause(name):
    assert pause("Logical_Router", name, switches=4000) == 0
