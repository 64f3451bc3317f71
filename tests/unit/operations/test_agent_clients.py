"""The three clients with which commands ask an agent, against each failure of a server with TLS and without."""

from __future__ import annotations

import json
from types import SimpleNamespace
from urllib.parse import urlsplit

import aiohttp
import msgspec
import pytest
from aiohttp import web

from ovnbridge.model.flows.wire import Answer, Request
from ovnbridge.operations.checks import observers
from ovnbridge.operations.flows.agents import Agent, Agents, NoAnswer
from ovnbridge.operations.plans.node import ask_agent
from ovnbridge.operations.sources.files import InputError
from tests.support import tls

ANSWER = Answer(
    run="a", serial=0, changes=0, records=[], holders=[], since=1.0, lost=0, omitted=0, overwritten=0, gaps=[]
)


@pytest.fixture(params=[False, True], ids=["http", "https"])
async def agent(request):
    """An agent that is alive, and answers everything else with `status` and `body`."""

    async def handle(request):
        if request.path == "/livez":
            return web.Response(text="ok")
        return web.Response(status=agent.status, body=agent.body)

    async with tls.server(handle, tls.key_pair("agent") if request.param else None) as url:
        agent = SimpleNamespace(port=urlsplit(url).port, status=200, body=b"")
        yield agent


async def test_plan_takes_only_status_200_for_an_agents_rows(agent):
    agent.body = b"text"
    assert await ask_agent(agent.port, "POST", "/rows") == "text"
    for agent.status in (403, 404, 500):
        with pytest.raises(InputError, match="text"):
            await ask_agent(agent.port, "POST", "/rows")


@pytest.mark.parametrize(
    ("status", "body", "is_known"),
    [(200, b"[]", True), (200, b"<html>", False), (403, b"[]", False), (404, b"[]", False), (500, b"[]", False)],
)
async def test_doctor_does_not_take_a_failure_for_the_absence_of_problems(agent, status, body, is_known):
    agent.status = status
    agent.body = body
    async with aiohttp.ClientSession() as session:
        asked = await observers.ask(session, observers.Observer("agent", "n1", f"127.0.0.1:{agent.port}"))
    assert (not asked.unknown and not asked.refused) == is_known


async def test_flows_reports_each_failure_of_an_agent_and_reads_it_again_afterwards(agent):
    async def issue_token(*_, **__):
        return json.dumps({"status": {"token": "t"}})

    good = msgspec.json.encode(ANSWER)
    agents = Agents(SimpleNamespace(request=issue_token), "ovn", direct=True)
    node = Agent("n1", "127.0.0.1", agent.port)
    for agent.status, agent.body, state in (
        (401, good, "forbidden"),
        (403, good, "forbidden"),
        (500, good, "unreachable"),
        (200, b"<html>", "unreachable"),
    ):
        with pytest.raises(NoAnswer) as raised:
            await agents.ask(node, Request())
        assert raised.value.state == state
        agent.status = 200
        agent.body = good
        assert await agents.ask(node, Request()) == ANSWER
    await agents.close()
