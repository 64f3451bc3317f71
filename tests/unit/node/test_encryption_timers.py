"""When the agent checks its IPsec keys, repeats a failed step, and reports it."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from ovnbridge.node.ipsec import strongswan
from ovnbridge.programs import ToolError
from tests.support.virtual_time import CLOCK, in_virtual_time, now


class Node:
    """The agent's switch, kernel, keys and strongSwan. The steps in `failing` raise an error."""

    userspace = False

    def __init__(self):
        self.failing = set()
        self.key_checks = []
        self.events = []
        self.annotations = 0
        self.accepts_annotations = True
        self.encryption = strongswan.Encryption(
            switch=self,
            kernel=self,
            reporter=self,
            keys=SimpleNamespace(look="keys"),
            daemon=SimpleNamespace(load="load"),
            wanted=True,
        )
        self.task = asyncio.create_task(self.encryption.run())

    async def synced(self):
        pass

    def subscribe(self, _):
        pass

    def external_ids(self):
        return {}

    def interfaces(self):
        return ()

    async def run(self, step, *_):
        if step == "keys":
            self.key_checks.append(now())
        if step in self.failing:
            raise ToolError(f"{step} failed")

    def node_event(self, reason, message):
        self.events.append((reason, message))

    async def annotate_node(self, _):
        self.annotations += self.accepts_annotations
        return self.accepts_annotations


@pytest.fixture(autouse=True)
def _clock(monkeypatch):
    monkeypatch.setattr(strongswan, "time", CLOCK)


@in_virtual_time
async def test_the_keys_are_checked_each_minute_and_the_node_is_annotated_once():
    node = Node()
    node.accepts_annotations = False
    await asyncio.sleep(30)
    node.accepts_annotations = True
    await asyncio.sleep(180)
    assert [round(time - node.key_checks[0]) for time in node.key_checks] == [0, 60, 120, 180]
    assert (node.annotations, node.encryption.problem) == (1, "")


@pytest.mark.parametrize("step", ["keys", "load"])
@in_virtual_time
async def test_each_lasting_failure_gets_one_event_and_a_short_one_gets_none(step):
    node = Node()
    for seconds, reported in ((300, 1), (10, 0), (300, 1)):
        node.events.clear()
        node.failing = {step}
        while node.encryption.problem != f"{step} failed":
            await asyncio.sleep(0.5)
        await asyncio.sleep(seconds)
        node.failing = set()
        await asyncio.sleep(31 if reported else 5)
        assert node.encryption.problem == ""
        assert node.events == [("TunnelsNotEncrypted", f"{step} failed")] * reported


@pytest.mark.parametrize("step", ["keys", "load", strongswan.check_kernel])
@in_virtual_time
async def test_a_node_that_has_never_encrypted_is_not_annotated(step):
    node = Node()
    node.failing = {step}
    await asyncio.sleep(300)
    assert (node.annotations, len(node.events)) == (0, 1)
