"""`execute` against a server that speaks version 4 of Kubernetes' protocol for remote commands."""

from __future__ import annotations

import json

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.execute import CommandFailed, execute

SUCCESS = b"\x03" + json.dumps({"metadata": {}, "status": "Success"}).encode()
FAILURE = b"\x03" + json.dumps({"status": "Failure", "message": "command terminated with non-zero exit code"}).encode()


async def serve(request):
    program, *arguments = request.query.getall("command")
    if program == "forbidden":
        raise web.HTTPForbidden
    if "*/*" not in request.headers["Accept"]:
        raise web.HTTPNotAcceptable
    socket = web.WebSocketResponse(protocols=["v4.channel.k8s.io"])
    await socket.prepare(request)
    await socket.send_bytes(b"\x01")
    if program == "head":
        received = b""
        while len(received) < int(arguments[0]):
            received += (await socket.receive_bytes()).removeprefix(b"\x00")
            await socket.send_bytes(b"\x01.")
        await socket.send_bytes(SUCCESS)
    elif program == "false":
        for message in (b"\x01partial", b"\x02no such\n", b"\x02file\n", FAILURE):
            await socket.send_bytes(message)
    elif program == "sleep":
        await socket.receive()
    await socket.close()
    return socket


@pytest.fixture
async def run():
    application = web.Application()
    application.router.add_get("/api/v1/namespaces/ns/pods/pod/exec", serve)
    async with TestServer(application) as server:
        connection = await Connection.open(server=str(server.make_url("")))
        yield lambda *command, **options: execute(connection, "ns", "pod", "one", command, **options)
        await connection.close()


async def test_input_of_several_messages_arrives(run):
    assert await run("head", "40000", stdin=b"x" * 40000) == b"..."


async def test_a_failure_has_the_errors_and_the_output(run):
    with pytest.raises(CommandFailed, match="false in pod pod: no such file") as failure:
        await run("false")
    assert failure.value.output == b"partial"


async def test_an_end_without_a_status_is_no_success(run):
    with pytest.raises(CommandFailed, match="the connection ended"):
        await run("cut")


async def test_a_command_that_hangs_ends(run):
    with pytest.raises(CommandFailed, match="has not ended"):
        await run("sleep", timeout=0.2)


async def test_a_refusal_has_its_status(run):
    with pytest.raises(ApiError) as refusal:
        await run("forbidden")
    assert refusal.value.status == 403
