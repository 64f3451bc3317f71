"""Asks the controller for the names of records. Any of its replicas can answer."""

from __future__ import annotations

import random
import time
from collections.abc import Sequence
from typing import Any, Final

import aiohttp
import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.tokens import LIFETIME, request_token
from ovnbridge.model.address import host_port
from ovnbridge.model.flows.naming import ACCOUNT, AUDIENCE, PATH, Names, Question, Request
from ovnbridge.model.resource import POD
from ovnbridge.observe.log import logger

log = logger(__name__)

_SECONDS: Final = 3.0
_RETRY_SECONDS: Final = 5.0


class _NoNames(Exception):
    """The controller gave no names."""


class ControllerClient:
    """`url` is the controller's address, or "" to find its pods in `namespace`. End it with `close`."""

    def __init__(self, connection: Connection, namespace: str, url: str) -> None:
        self._connection, self._namespace, self._given_url = connection, namespace, url.rstrip("/")
        self._session = aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=_SECONDS))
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
            self._failing, self._retry_at, self._renew_at = True, time.monotonic() + _RETRY_SECONDS, 0.0
            return None
        self._failing = False
        return answers

    async def _ask_any(self, questions: Sequence[Question]) -> list[Names]:
        if time.monotonic() >= self._renew_at:
            self._token = await request_token(self._connection, self._namespace, ACCOUNT, AUDIENCE, _SECONDS)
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
