"""A pytest plug-in that keeps the cores busy while a part runs in several workers.

A test with daemons mostly waits for them, and any other test computes. Four tests of the first kind leave a core idle,
and four of the second gain nothing. So the tests with daemons come first in the list, two workers take files
from its end, and the others from its start. The files that borrow the same shared lab follow each other.
"""

from __future__ import annotations

import pytest
from xdist.scheduler import LoadFileScheduling

from tests.support.shared_labs import borrowed_by

SPREAD = ("tests/cluster/test_guides.py",)
"""Long files whose tests share no fixture of their module. Any worker may take a single one of them."""
LONGEST = (
    "tests/combinations/test_combinations.py",
    "tests/migration/test_migrate.py",
    "tests/nat/test_nat_availability.py",
    "tests/nat/test_nat_packets.py",
)
"""Files that take minutes on one worker. They start first, so that the run does not end with one of them alone."""
_FROM_THE_END = (1, 3)
"""The workers that begin with the tests without daemons: one for each of two cores."""


class FromBothEnds(LoadFileScheduling):
    def _split_scope(self, nodeid):
        return nodeid if nodeid.startswith(SPREAD) else super()._split_scope(nodeid)

    def _assign_work_unit(self, node):
        if self.nodes.index(node) in _FROM_THE_END:
            self.workqueue.move_to_end(next(reversed(self.workqueue)), last=False)
        super()._assign_work_unit(node)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config, log):
    if not config.option.part or config.option.dist != "loadfile":
        return None
    config.option.loadscopereorder = False
    return FromBothEnds(config, log)


def pytest_collection_modifyitems(config, items):
    if config.option.part:
        with_daemons = {item.path for item in items if item.get_closest_marker("daemons")}
        items.sort(
            key=lambda item: (
                not item.nodeid.startswith(LONGEST),
                item.path not in with_daemons,
                not borrowed_by(item),
                borrowed_by(item),
            )
        )
