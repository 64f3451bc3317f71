"""Keeps the templates of the records that a node has seen recently, and gets the names for new ones."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any, Final, TypeAlias

import aiohttp
import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.tokens import LIFETIME, request_token
from ovnbridge.model.address import host_port
from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.model.flows.naming import ACCOUNT, AUDIENCE, MAX_QUESTIONS, PATH, Names, Question, Request, pod_endpoint
from ovnbridge.model.flows.sampling import direction_of
from ovnbridge.model.flows.wire import Holder, Record
from ovnbridge.model.resource import POD
from ovnbridge.node.flows.export.templates import Format, Key, Template, key_of, template_of
from ovnbridge.node.flows.holders import Holders
from ovnbridge.observe.log import logger

Ask: TypeAlias = Callable[[Sequence[Question]], Awaitable[list[Names] | None]]
NAMES_SECONDS: Final = 60.0
"""How long names are used before the controller is asked again."""
MAX_KEYS: Final = 5000
MAX_REQUESTS: Final = 10
"""The requests to the controller in one round. A flood from many addresses must not load it, or delay the export."""
_UNNAMED: Final = "Only this node's pod is named, because the controller gave no names."
_LATE_SECONDS: Final = 30.0
"""A record can come this long after its pod has gone."""
log = logger(__name__)

_REQUEST_SECONDS: Final = 3.0
_RETRY_SECONDS: Final = 5.0


class Namer:
    """Provides the templates of each format. `vpc_of` returns the VPC of a subnet."""

    def __init__(
        self, node: str, holders: Holders, formats: Iterable[Format], ask: Ask, vpc_of: Callable[[str], str]
    ) -> None:
        self.unnamed = 0
        """The records that lack the controller's names."""
        self._node = node
        self._holders = holders
        self._ask = ask
        self._vpc_of = vpc_of
        self._templates: dict[Format, dict[Key, Template]] = {form: {} for form in formats}
        self._names: dict[Key, Names] = {}
        self._expired: dict[Key, Names] = {}
        """The names of the last period. They are used while the controller does not answer."""
        self._expires = 0.0
        self._local: dict[tuple[str, str], Holder] = {}
        """This node's pods, by subnet and address."""
        self._changes = 0
        self._requests_left = MAX_REQUESTS

    def start_round(self) -> None:
        """Allow `MAX_REQUESTS` again."""
        self._requests_left = MAX_REQUESTS

    async def templates(self, records: Sequence[Record]) -> dict[Format, list[Template]]:
        """Return each record's template, for each format."""
        self._expire()
        self._follow_pods()
        keys = list(map(key_of, records))
        try:
            return self._cached(keys)
        except KeyError:
            pass
        unknown = {key: record for key, record in zip(keys, records) if key not in self._names}
        unnamed = await self._learn(unknown)
        self.unnamed += sum(key in unnamed for key in keys)
        templates = self._cached(keys)
        self._forget(unnamed)
        return templates

    def _cached(self, keys: Sequence[Key]) -> dict[Format, list[Template]]:
        return {form: list(map(known.__getitem__, keys)) for form, known in self._templates.items()}

    def _expire(self) -> None:
        if time.monotonic() >= self._expires or len(self._names) > MAX_KEYS:
            self._expires = time.monotonic() + NAMES_SECONDS
            self._expired = dict(self._names)
            self._forget(self._expired)

    def _follow_pods(self) -> None:
        """Forget the names of addresses whose pod on this node has changed."""
        if self._changes == self._holders.changes:
            return
        changed = {address for holder in self._holders.after(self._changes) for address in holder.addresses}
        self._changes = self._holders.changes
        recent = self._holders.since(time.time() - _LATE_SECONDS)
        self._local = {(holder.subnet, address): holder for holder in recent for address in holder.addresses}
        self._forget([key for key in self._names if not changed.isdisjoint(key)])
        self._expired = {key: names for key, names in self._expired.items() if changed.isdisjoint(key)}

    def _forget(self, keys: Iterable[Key]) -> None:
        for key in keys:
            del self._names[key]
            for known in self._templates.values():
                del known[key]

    async def _learn(self, examples: Mapping[Key, Record]) -> set[Key]:
        """Make the templates of new keys, from one record of each. Return the keys that the controller did not name."""
        unnamed = set()
        entries = list(examples.items())
        for start in range(0, len(entries), MAX_QUESTIONS):
            part = entries[start : start + MAX_QUESTIONS]
            questions = [self._question(record) for _, record in part]
            self._requests_left -= 1
            answers = await self._ask(questions) if self._requests_left >= 0 else None
            if answers is None:
                unnamed |= {key for key, _ in part if key not in self._expired}
                answers = [self._expired.get(key) or self._own_names(asked) for (key, _), asked in zip(part, questions)]
            for (key, record), names in zip(part, answers, strict=True):
                self._names[key] = names
                for form, known in self._templates.items():
                    known[key] = template_of(form, record, names, self._node)
            await asyncio.sleep(0)
        return unnamed

    def _question(self, record: Record) -> Question:
        own_address = record.destination if direction_of(record.rule) == "ingress" else record.source
        local = self._local.get((record.subnet, own_address))
        return Question(record.time, record.subnet, record.rule, record.source, record.destination, local)

    def _own_names(self, question: Question) -> Names:
        def end(address: str) -> Endpoint:
            holder = self._local.get((question.subnet, address))
            return pod_endpoint(holder, address) if holder is not None else Endpoint(address=address)

        source = end(question.source)
        destination = end(question.destination)
        return Names(vpc=self._vpc_of(question.subnet), source=source, destination=destination, explanation=_UNNAMED)


class _NoNames(Exception):
    """The controller gave no names."""


class ControllerClient:
    """Asks any replica of the controller for names. End it with `close`.

    `url` is the controller's address, or "" to find its pods in `namespace`.
    """

    def __init__(self, connection: Connection, namespace: str, url: str) -> None:
        self._connection = connection
        self._namespace = namespace
        self._given_url = url.rstrip("/")
        self._session = aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=_REQUEST_SECONDS))
        self._urls: list[str] = []
        self._token = ""
        self._renew_at = self._retry_at = 0.0
        self._failing = False

    async def close(self) -> None:
        """Close the connections to the controller."""
        await self._session.close()

    async def names(self, questions: Sequence[Question]) -> list[Names] | None:
        """Return the names for each question, or None if no replica answers. It then asks none for some seconds."""
        if time.monotonic() < self._retry_at:
            return None
        try:
            answers = await self._ask_any(questions)
        except (ApiError, _NoNames) as error:
            if not self._failing:
                log.warning("exported flows lack policies and other nodes' pods", reason=str(error))
            self._failing = True
            self._retry_at = time.monotonic() + _RETRY_SECONDS
            self._renew_at = 0.0
            return None
        self._failing = False
        return answers

    async def _ask_any(self, questions: Sequence[Question]) -> list[Names]:
        if time.monotonic() >= self._renew_at:
            self._token = await request_token(self._connection, self._namespace, ACCOUNT, AUDIENCE, _REQUEST_SECONDS)
            self._renew_at = time.monotonic() + LIFETIME / 2
        self._urls = self._urls or await self._find_replicas()
        body = msgspec.json.encode(Request(self._token, list(questions)))
        reason = f"namespace {self._namespace} has no running pod of kube-ovn-controller"
        while self._urls:
            try:
                return await self._ask(self._urls[-1], body, len(questions))
            except (aiohttp.ClientError, TimeoutError, msgspec.DecodeError, _NoNames) as error:
                reason = f"{self._urls.pop()}: {str(error) or 'timed out'}"
        raise _NoNames(reason)

    async def _ask(self, url: str, body: bytes, count: int) -> list[Names]:
        # The controller's certificate is self-signed, and cannot be verified.
        async with self._session.post(f"{url}/{PATH}", data=body, ssl=False, allow_redirects=False) as reply:
            content = await reply.read()
        if reply.status != 200:
            raise _NoNames(f"status {reply.status}: {content[:200].decode(errors='replace')}")
        answers = msgspec.json.decode(content, type=list[Names])
        if len(answers) != count:
            raise _NoNames(f"{len(answers)} answers to {count} questions")
        return answers

    async def _find_replicas(self) -> list[str]:
        """Return the replicas in a random order, which spreads the nodes over them. Raises ApiError."""
        if self._given_url:
            return [self._given_url]
        selection = {"labelSelector": "app=kube-ovn-controller", "resourceVersion": "0"}
        pods = (await self._connection.list(POD, self._namespace, params=selection))["items"]
        urls = list(filter(None, map(_url_of, pods)))
        random.shuffle(urls)
        return urls


def _url_of(pod: dict[str, Any]) -> str | None:
    """Return the address that a pod's readiness probe uses, or None."""
    address = pod.get("status", {}).get("podIP")
    probe = pod["spec"]["containers"][0].get("readinessProbe", {}).get("httpGet")
    if not address or not probe:
        return None
    return f"{probe.get('scheme', 'HTTP').lower()}://{host_port(address, probe['port'])}"
