"""An agent answers only the node that it expects, and only while that node's present certificate is shown."""

from __future__ import annotations

import asyncio
import contextlib
import json
import ssl
import subprocess
from types import SimpleNamespace

import pytest
from handover_agents import JOIN_ADDRESS, SERVER, Agent

from ovnbridge.node.handover import peers
from ovnbridge.node.handover.peers import Peers


@pytest.fixture
def nodes():
    return {}


@pytest.fixture
async def start(nodes, monkeypatch):
    """Start a node's agent, which publishes its server."""
    monkeypatch.setattr(peers, "_CACHE_SECONDS", 0)

    async def answer(node, question):
        if question == "forbidden":
            raise PermissionError
        return [node, *[question] * (20_000 if question == "many" else 1)]

    async def started(name):
        agent = Agent(nodes, name)
        server = stack.enter_context(contextlib.closing(Peers(agent.cluster, agent, answer)))
        with pytest.raises(OSError, match=f"lacks the annotation {SERVER}"):
            await server.expect("absent")
        return server

    with contextlib.ExitStack() as stack:
        yield started


async def asked(client, question="port"):
    async with client.connected("source") as ask:
        return await ask(question)


async def test_the_expected_node_gets_answers_and_another_gets_none(start):
    source, target, other = await start("source"), await start("target"), await start("other")
    await source.expect("target")
    async with target.connected("source") as ask:
        assert await ask("first") == ["target", "first"]
        assert len(await ask("many")) == 20_001
    with pytest.raises(OSError):
        await asked(other)
    with pytest.raises(OSError, match="closed the connection"):
        await asked(target, "forbidden")


async def test_a_trusted_node_cannot_ask_in_the_name_of_another(start):
    source, _, other = await start("source"), await start("target"), await start("other")
    await source.expect("target")
    await source.expect("other")
    other._cluster.node_name = "target"
    other._publish = lambda: asyncio.sleep(0)
    with pytest.raises(OSError, match="closed the connection"):
        await asked(other)


async def test_a_restarted_target_is_accepted_and_its_former_certificate_is_not(start):
    source, former = await start("source"), await start("target")
    await source.expect("target")
    assert await asked(former) == ["target", "port"]
    restarted = await start("target")
    await source.expect("target")
    assert await asked(restarted) == ["target", "port"]
    with pytest.raises(OSError, match="closed the connection"):
        await asked(former)


async def test_a_client_without_a_certificate_gets_nothing_for_a_node_that_is_not_expected(start, nodes):
    await start("source")
    server = json.loads(nodes["source"][SERVER])
    context = ssl.create_default_context(cadata=server["certificate"])
    context.check_hostname = False
    context.verify_flags = ssl.VERIFY_DEFAULT
    reader, writer = await asyncio.open_connection(server["address"], server["port"], ssl=context)
    writer.write(b"target port\n")
    (reply,) = await asyncio.gather(reader.readline(), return_exceptions=True)
    writer.close()
    assert reply == b"" or isinstance(reply, OSError)


async def test_a_server_without_the_published_certificate_is_not_asked(start, nodes):
    source, target, _ = await start("source"), await start("target"), await start("other")
    await source.expect("target")
    certificate = json.loads(nodes["other"][SERVER])["certificate"]
    nodes["source"][SERVER] = json.dumps(json.loads(nodes["source"][SERVER]) | {"certificate": certificate})
    with pytest.raises(ssl.SSLCertVerificationError):
        await asked(target)


async def test_it_listens_only_on_its_present_join_address_and_until_it_is_closed(start, nodes):
    async def is_listening(server):
        try:
            _, writer = await asyncio.open_connection(server["address"], server["port"])
        except ConnectionRefusedError:
            return False
        writer.close()
        return True

    source, _ = await start("source"), await start("target")
    first = json.loads(nodes["source"][SERVER])
    await source.expect("target")
    assert source._reporter.writes == 1
    assert not await is_listening(first | {"address": "127.0.0.2"})
    source._reporter.annotate({JOIN_ADDRESS: "127.0.0.2"})
    await source.expect("target")
    second = json.loads(nodes["source"][SERVER])
    assert (await is_listening(first), await is_listening(second)) == (False, True)
    source.close()
    assert not await is_listening(second)
    await source.expect("target")
    assert await is_listening(json.loads(nodes["source"][SERVER]))
    source._reporter.annotate({JOIN_ADDRESS: ""})
    with pytest.raises(OSError, match="no address in the join subnet"):
        await source.expect("target")


async def test_another_node_is_read_at_most_once_a_second(start, nodes, monkeypatch):
    source, _ = await start("source"), await start("target")
    now = 1000
    monkeypatch.setattr(peers, "time", SimpleNamespace(monotonic=lambda: now))
    monkeypatch.setattr(peers, "_CACHE_SECONDS", 1)
    await source.expect("target")
    del nodes["target"]
    now += 0.5
    await source.expect("target")
    now += 1
    with pytest.raises(OSError, match="lacks the annotation"):
        await source.expect("target")


async def test_a_clock_that_differs_from_the_peers_does_not_matter(start, monkeypatch, tmp_path):
    """Each certificate expires when it is made."""
    make = peers.make_self_signed

    def out_of_date(names, **options):
        certificate, key = make(names, **options)
        command = ["openssl", "x509", "-in", "/dev/stdin", "-days", "0", "-signkey", str(file)]
        file.write_bytes(key)
        return subprocess.check_output(command, input=certificate), key

    file = tmp_path / "key"
    monkeypatch.setattr(peers, "make_self_signed", out_of_date)
    source, target = await start("source"), await start("target")
    await source.expect("target")
    assert await asked(target) == ["target", "port"]
