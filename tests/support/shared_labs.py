"""A few labs that many modules use in turn, and a pytest plug-in that stops one when no borrower follows.

    async with TWO_NODES.borrow() as lab:

The borrower finds the lab as a new one would be, and may create any objects and edit the initial ones. Before the next
borrower gets it, `lab_state.py` undoes that. A test that stops a daemon for good, installs a CRD or configures a host
takes its own `chart_lab`. If a borrower leaves such a change, the next one gets a new lab, and pytest shows a warning.

Each worker keeps one lab at most, because even an idle lab takes processor time.
"""

from __future__ import annotations

import asyncio
import contextlib
import warnings
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest
from ovnbridge_lab import Lab

from tests.support import lab_state
from tests.support.labs import chart_lab
from tests.support.needs import require


class _Spare(NamedTuple):
    kind: SharedLab
    lab: Lab
    state: lab_state.LabState
    borrower: str


_spares: list[_Spare] = []
_running_test = ""


class SharedLab:
    """One kind of lab. It takes the arguments of `chart_lab`."""

    def __init__(self, name, **options):
        self.name = name
        self._options = options

    @contextlib.asynccontextmanager
    async def borrow(self, *, alone=False, **other_options):
        """Yield the lab. With `alone` or a further option, such as a real API server, it is a new lab for this test."""
        if alone or any(value not in ("embedded", "", [], False) for value in other_options.values()):
            async with chart_lab(**self._options | other_options) as lab:
                yield lab
            return
        require("root", "ovn")
        lab, state = await self._restored() or await self._started()
        borrower = _running_test
        try:
            yield lab
        finally:
            await lab.disconnect()  # The next borrower has another event loop.
            await _stop_spare()
            _spares.append(_Spare(self, lab, state, borrower))

    async def _restored(self):
        if _spares and _spares[0].kind is self:
            _, lab, state, borrower = _spares[0]
            try:
                await lab_state.restore(lab, state)
            except lab_state.Unrestorable as reason:
                warnings.warn(f"{borrower} needs a lab of its own: {reason}", stacklevel=1)
            else:
                _spares.clear()
                return lab, state
            finally:
                await lab.disconnect()
        await _stop_spare()
        return None

    async def _started(self):
        async with contextlib.AsyncExitStack() as on_failure:
            lab = await on_failure.enter_async_context(chart_lab(**self._options))
            state = await lab_state.record(lab)
            on_failure.pop_all()
        return lab, state


TWO_NODES = SharedLab("two nodes", nodes=2)
THREE_NODES = SharedLab("three nodes", nodes=3)
SUPERVISED = SharedLab("supervised", nodes=2, supervisors=True)


async def _stop_spare():
    if _spares:
        await _spares.pop().lab.stop()


def borrowed_by(item):
    """Return the name of the shared lab that a test's module imports, or ""."""
    return next((value.name for value in vars(item.module).values() if isinstance(value, SharedLab)), "")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item, nextitem):
    global _running_test
    _running_test = item.nodeid
    try:
        return (yield)
    finally:
        if _spares and (nextitem is None or not borrowed_by(nextitem)):
            with ThreadPoolExecutor() as thread:  # `asyncio.run` would unset the event loop of this thread.
                thread.submit(asyncio.run, _stop_spare()).result()
