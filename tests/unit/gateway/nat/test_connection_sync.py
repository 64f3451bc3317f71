"""When a NAT replica commits, publishes and requests connections."""

from __future__ import annotations

import asyncio

import pytest

from ovnbridge.gateway.nat import failover
from ovnbridge.gateway.nat.failover import ConnectionSync, Role


class Daemon:
    """A conntrackd that records its commands. Each command in `failing` fails once."""

    def __init__(self):
        self.commands = asyncio.Queue()
        self.failing = set()

    def __getattr__(self, name):
        async def command():
            self.commands.put_nowait(name)
            succeeds = name not in self.failing
            self.failing.discard(name)
            return succeeds

        return command

    async def received(self, count):
        """Return the next commands, and any that follow them at once."""
        commands = [await asyncio.wait_for(self.commands.get(), 20) for _ in range(count)]
        await asyncio.sleep(0.03)
        return commands + [self.commands.get_nowait() for _ in range(self.commands.qsize())]


@pytest.fixture
async def standby(monkeypatch):
    monkeypatch.setattr(failover, "_RETRY_SECONDS", 0.005)
    daemon = Daemon()
    sync = ConnectionSync(daemon)
    task = asyncio.create_task(sync.run())
    assert await daemon.received(1) == ["follow"]
    yield sync, daemon
    task.cancel()


@pytest.mark.parametrize(
    "steps",
    [
        [(Role.ACTIVE, ["commit", "publish"]), (Role.STANDBY, ["follow"]), (Role.ACTIVE, ["commit", "publish"])],
        [(Role.PREPARING, ["commit"]), (Role.PREPARING, []), (Role.ACTIVE, ["publish"]), (Role.ACTIVE, [])],
        [
            (Role.PREPARING, ["commit"]),
            (Role.STANDBY, ["follow"]),
            (Role.PREPARING, []),
            (Role.ACTIVE, ["commit", "publish"]),
        ],
    ],
    ids=["handover", "timeout", "false alarm"],
)
async def test_each_takeover_has_one_commit_of_current_connections(standby, steps):
    sync, daemon = standby
    for role, commands in steps:
        sync.follow(role, resync=False)
        assert await daemon.received(len(commands)) == commands
        if commands:
            assert sync.committed.is_set() == (role is not Role.STANDBY)


@pytest.mark.parametrize(
    ("role", "commands"), [(Role.STANDBY, ["follow", "follow"]), (Role.ACTIVE, ["commit", "publish", "publish"])]
)
async def test_a_failed_command_is_repeated(standby, role, commands):
    sync, daemon = standby
    daemon.failing.add(commands[-1])
    sync.follow(role, resync=True)
    assert await daemon.received(len(commands)) == commands
