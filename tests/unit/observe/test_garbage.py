"""`observe.loop`: survivors of a full collection are not scanned by the next one, and dead cycles are still freed."""

from __future__ import annotations

import functools
import gc
import subprocess
import sys
import weakref

from ovnbridge.observe import loop


def in_new_interpreter(test):
    """These tests change the collector's settings, and each collection would scan all that pytest holds."""

    @functools.wraps(test)
    def run() -> None:
        program = f"import runpy; runpy.run_path({__file__!r})[{test.__name__!r}].__wrapped__()"
        done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr

    return run


@in_new_interpreter
def test_survivors_of_full_collections_are_set_aside_and_garbage_is_not() -> None:
    class Cycle:
        def __init__(self) -> None:
            self.self = self

    loop.settle_garbage_collector()
    loop.settle_garbage_collector()
    kept = [[number] for number in range(10_000)]
    garbage = weakref.ref(Cycle())
    gc.collect()
    assert garbage() is None
    assert len(gc.get_objects()) < len(kept)
    assert gc.isenabled()


@in_new_interpreter
def test_cycles_that_die_after_they_were_set_aside_go_once_as_much_again_has_come() -> None:
    class Cycle:
        def __init__(self) -> None:
            self.self = self

    loop.settle_garbage_collector()
    settled = gc.get_freeze_count()
    cycle = Cycle()
    garbage = weakref.ref(cycle)
    gc.collect()
    del cycle
    gc.collect()
    assert garbage() is not None, "set aside: not looked at again so soon"
    kept = [[number] for number in range(settled + 200_000)]
    rounds = 0
    while garbage() is not None and rounds < 100:
        gc.collect()
        rounds += 1
    assert garbage() is None
    assert kept
