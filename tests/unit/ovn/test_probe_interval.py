"""The inactivity probe grows only when timeouts repeat. tests/ovn/test_slow_daemons.py has the real daemons."""

from __future__ import annotations

import socket
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from ovnbridge.ovn.inactivity import ProbeInterval


class Daemon:
    def __init__(self, path, configured=5000):
        self._path = path
        self._now = 0.0
        self._probe = ProbeInterval(configured, path, lambda: self._now)
        self._probe.listen()

    def interval(self, *, after, timeouts=(), message="no response to inactivity probe after 5 seconds, disconnecting"):
        self._now += after
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            for remote in timeouts:
                sender.sendto(f"<27>ovs|00009|reconnect|ERR|ssl:{remote}: {message}".encode(), str(self._path))
        self._probe.update()
        return self._probe.milliseconds


@pytest.fixture
def path():
    with TemporaryDirectory() as directory:  # a socket's path must be short
        yield Path(directory, "log.sock")


def test_the_loss_of_a_member_now_and_then_keeps_the_interval(path):
    daemon = Daemon(path)
    for member in ("192.0.2.1", "[2001:db8::2]"):
        assert daemon.interval(after=900, timeouts=[f"{member}:6641", f"{member}:6642"]) == 5000


def test_repeated_timeouts_lengthen_it_up_to_a_limit_until_they_stop(path):
    daemon = Daemon(path)
    for _ in range(2):
        intervals = [daemon.interval(after=60, timeouts=[f"192.0.2.{n}:6642"]) for n in range(6)]
        assert intervals == [5000, 20_000, 80_000, 320_000, 600_000, 600_000]
        assert daemon.interval(after=3000) == 600_000
        assert daemon.interval(after=700) == 5000


def test_other_errors_do_not_count(path):
    daemon = Daemon(path)
    assert daemon.interval(after=1, timeouts=["192.0.2.1:6642"] * 3, message="connection dropped") == 5000


def test_a_longer_configured_interval_is_never_shortened(path):
    assert Daemon(path, 900_000).interval(after=1, timeouts=["192.0.2.1:6642"] * 3) == 900_000
