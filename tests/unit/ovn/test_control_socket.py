"""The client of control sockets tells a busy daemon from an absent one, and reads long replies."""

from __future__ import annotations

import asyncio
import json
import socket

import pytest

from ovnbridge.ovn.control import Busy, ControlError, Rejected, ask, call


async def call_in_thread(*arguments, **options):
    return await asyncio.to_thread(call, *arguments, **options)


@pytest.fixture(params=[ask, call_in_thread])
def send(request):
    return request.param


async def test_a_daemon_that_accepts_no_connection_is_reported(tmp_path, send):
    path = tmp_path / "hung.ctl"
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen(0)
        with pytest.raises(Busy, match="does not answer in time"):
            await send(path, "version", seconds=0.05)
        with pytest.raises(Busy, match="accepts no connection"):
            await send(path, "version", seconds=0.05)


async def test_a_daemon_that_does_not_run_is_not_busy(tmp_path, send):
    with pytest.raises(ControlError, match="No such file") as raised:
        await send(tmp_path / "absent.ctl", "version")
    assert not isinstance(raised.value, Busy)


async def test_a_long_reply_an_error_and_a_reply_that_is_cut_off(tmp_path, send):
    dump = "}" * (4 << 20)  # each part of it could be the end of the message

    async def daemon(reader, writer):
        request = json.loads(await reader.read(1000))
        reply = {"id": request["id"], "result": dump, "error": None}
        if request["method"] == "unknown":
            reply |= {"result": None, "error": "not a valid command\n"}
        writer.write(json.dumps(reply).encode()[: 100 if request["params"] == ["cut"] else None])
        await writer.drain()
        writer.close()

    path = tmp_path / "daemon.ctl"
    async with await asyncio.start_unix_server(daemon, path):
        assert await send(path, "dump", seconds=10) == dump
        with pytest.raises(Rejected, match=r"^unknown: not a valid command$"):
            await send(path, "unknown")
        with pytest.raises(ControlError, match="closed"):
            await send(path, "dump", "cut")
