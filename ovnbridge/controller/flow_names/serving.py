"""Answers the agents that export flow records. They watch neither policies nor the pods of other nodes."""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from ovnbridge.compile.policies.deciders import acls_numbered
from ovnbridge.controller.flow_names.decisions import Decisions
from ovnbridge.controller.flow_names.directory import INDEXES, Directory
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.kube.connection import Connection
from ovnbridge.kube.guard import Guard
from ovnbridge.model.flows.naming import AUDIENCE, PATH, RESOURCE, Names, Question, Request, pod_endpoint
from ovnbridge.model.flows.sampling import direction_of, is_rule_number
from ovnbridge.observe.http import HealthServer

_SLICE: Final = 20


def serve_names(health: HealthServer, world: World, engine: Engine, connection: Connection, default_vpc: str) -> None:
    """Serve `POST /flow-names`. Call it when the engine has compiled all objects. Every replica can answer."""
    guard = Guard(connection, audience=AUDIENCE, resource=RESOURCE)
    health.query(PATH, NameServer(world, engine, default_vpc, guard).answer)


class NameServer:
    """Names records with the controller's World and desired rows."""

    def __init__(self, world: World, engine: Engine, default_vpc: str, guard: Guard) -> None:
        self._world, self._engine, self._default_vpc, self._guard = world, engine, default_vpc, guard

    async def answer(self, body: bytes) -> tuple[int, bytes]:
        """Return the HTTP status and the body of the reply."""
        try:
            request = msgspec.json.decode(body, type=Request)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            return _error(400, f"invalid request: {error}")
        status = await self._guard(f"Bearer {request.token}", f"/{PATH}", "get")
        if status != 200:
            return _error(status, "the token is not verified, or its account may not get flownames.ovnbridge.io")
        if not all(is_rule_number(question.rule) for question in request.questions):
            return _error(400, "invalid request: a rule number has no verdict")
        self._world.add_indexes(INDEXES)  # only now, so that a cluster without an export does not pay for them
        directory, decisions = Directory(self._world, self._default_vpc), Decisions(self._world, self._engine)
        names = []
        for count, question in enumerate(request.questions, 1):
            names.append(self._names(question, directory, decisions))
            if not count % _SLICE:
                await asyncio.sleep(0)
        return 200, msgspec.json.encode(names)

    def _names(self, question: Question, directory: Directory, decisions: Decisions) -> Names:
        source, destination = (
            pod_endpoint(question.local, address)
            if question.local is not None and address in question.local.addresses
            else directory.endpoint(address, 0, question.subnet, question.time)
            for address in (question.source, question.destination)
        )
        end = destination if direction_of(question.rule) == "ingress" else source
        acls = list(acls_numbered(self._engine.desired, question.rule))
        policies, explanation = decisions.explain(question.rule, acls, end, question.time)
        return Names(
            vpc=directory.vpc(question.subnet),
            source=source,
            destination=destination,
            frontends=directory.frontends_of(destination),
            policies=policies,
            explanation=explanation,
        )


def _error(status: int, message: str) -> tuple[int, bytes]:
    return status, msgspec.json.encode({"message": message})
