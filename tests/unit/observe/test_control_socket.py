"""A daemon that hangs gives an error in time, also when its queue of connections is full."""

from __future__ import annotations

import socket

import pytest

from ovnbridge.monitor.control import ControlError, ask


async def test_a_daemon_that_accepts_no_connection_is_reported(tmp_path):
    path = tmp_path / "hung.ctl"
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen(0)
        with pytest.raises(ControlError, match="does not answer in time"):
            await ask(path, "version", seconds=0.05)
        with pytest.raises(ControlError, match="accepts no connection"):
            await ask(path, "version", seconds=0.05)
