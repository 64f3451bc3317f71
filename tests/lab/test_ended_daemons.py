"""The report of a failed test names the daemons of its lab that have ended by themselves."""

from __future__ import annotations

import os
import signal

import pytest
from ovnbridge_lab import complaints

from tests import conftest
from tests.support.labs import chart_lab
from tests.support.waiting import until


def notes_of_a_failure():
    """Fail inside the hook that wraps each test, and return what the hook adds to the error."""
    hook = conftest.pytest_runtest_call()
    next(hook)
    with pytest.raises(TimeoutError) as failure:
        hook.throw(TimeoutError())
    return getattr(failure.value, "__notes__", [])


async def test_a_failure_names_a_daemon_only_while_it_is_down_without_a_signal_of_the_lab(monkeypatch):
    monkeypatch.setattr(complaints, "_readers", [])  # without the shared labs of this worker
    async with chart_lab(nodes=1) as lab:
        controller = lab.component("controller")
        await lab.component("cni-node1").kill(signal.SIGKILL)
        await lab.component("webhook").stop()
        os.kill(controller.pid, signal.SIGKILL)
        await until(complaints.exits, "the lab records the exit")
        last_line = lab.remote.paths.log("controller").read_text().splitlines()[-1]
        (note,) = notes_of_a_failure()
        assert note.startswith("In the lab, controller ended by SIGKILL")
        assert note.endswith(last_line)

        await controller.start()
        assert notes_of_a_failure() == []

        os.kill(controller.pid, signal.SIGKILL)
        await until(lambda: controller.state != "running", "the lab sees the exit")
    assert len(notes_of_a_failure()) == 1, "also after the lab has stopped"
    assert notes_of_a_failure() == [], "but not for a later test"
