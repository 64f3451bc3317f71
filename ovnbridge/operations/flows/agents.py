"""Sends requests for flow records to the node agents.

A reader in a pod connects to the agents. Any other reader goes through the API server's proxy, because it may have no
route to the nodes. The agents get a short-lived token that only they accept, and never the reader's own credentials.
"""

from __future__ import annotations

import asyncio
import time
from typing import Final, NamedTuple

import aiohttp
import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.tokens import LIFETIME, request_token
from ovnbridge.model.address import host_port
from ovnbridge.model.flows.wire import ACCOUNT, AUDIENCE, PATH, Answer, Request
from ovnbridge.operations.flows.flow import NodeState

AGENT_PORT: Final = 10665
SECONDS: Final = 8.0
"""The timeout of one request."""
_CONNECT_SECONDS: Final = 2.0
_RETRY_SECONDS: Final = 5.0
_MAX_ANSWER_BYTES: Final = 64 << 20
_AT_ONCE: Final = 48
_NO_API_SERVER: Final = "The Kubernetes API server does not answer, and the agents cannot be read without it."


class Agent(NamedTuple):
    """Where a node's agent listens. `pod` is "" if the agent runs outside Kubernetes, as in the lab."""

    node: str
    address: str
    port: int
    pod: str = ""


class NoAnswer(Exception):
    """An agent's records cannot be read. The message is a sentence for `NodeRecords.reason`."""

    def __init__(self, state: NodeState, reason: str) -> None:
        super().__init__(reason)
        self.state: NodeState = state


class Agents:
    """A client of all agents. `namespace` is where ovnbridge is installed. End it with `close`."""

    def __init__(self, connection: Connection, namespace: str, *, direct: bool) -> None:
        self._connection = connection
        self._namespace = namespace
        self._direct = direct
        timeout = aiohttp.ClientTimeout(total=SECONDS, sock_connect=_CONNECT_SECONDS)
        connector = aiohttp.TCPConnector(limit=0)
        self._session = aiohttp.ClientSession(timeout=timeout, connector=connector)
        self._room = asyncio.Semaphore(_AT_ONCE)
        self._schemes: dict[str, str] = {}
        self._token: str | NoAnswer = ""
        self._renew_at = 0.0
        self._renewing = asyncio.Lock()

    async def close(self) -> None:
        """Close the connections to the agents."""
        await self._session.close()

    async def ask(self, agent: Agent, request: Request) -> Answer:
        """Return an agent's answer. Raises NoAnswer."""
        body = msgspec.json.encode(msgspec.structs.replace(request, token=await self._current_token()))
        try:
            async with self._room:
                scheme = self._schemes.get(agent.node) or await self._detect_scheme(agent)
                answer = msgspec.json.decode(await self._send(agent, scheme, PATH, body), type=Answer)
        except msgspec.DecodeError as error:
            raise NoAnswer("unreachable", f"The agent's answer is invalid: {error}.") from error
        except ApiError as error:
            self._schemes.pop(agent.node, None)
            if error.unreachable and not self._direct:  # the proxy reports an absent agent with a status
                raise NoAnswer("unreachable", await self._why_no_reply()) from error
            if error.status in (401, 403):
                self._renew_at = min(self._renew_at, time.monotonic() + _RETRY_SECONDS)
                raise NoAnswer("forbidden", f"Access is denied: {error.message}.") from error
            if error.status == 404 and error.message.startswith("no such action"):
                raise NoAnswer("unreachable", "The agent runs an earlier release: upgrade it.") from error
            raise NoAnswer("unreachable", f"The agent does not answer: {error.message.strip()}.") from error
        self._schemes[agent.node] = scheme
        return answer

    async def _why_no_reply(self) -> str:
        """Return whether the API server or the agent behind its proxy is silent."""
        try:
            await self._connection.request("GET", "/version", timeout=_CONNECT_SECONDS)
        except ApiError as error:
            if error.unreachable:
                return _NO_API_SERVER
        return "The agent does not answer through the API server's proxy."

    async def _detect_scheme(self, agent: Agent) -> str:
        """Find out whether an agent serves TLS, with a request that has no token. Raises ApiError."""
        try:
            await self._send(agent, "http", "livez", None)
        except ApiError as plain:
            try:
                await self._send(agent, "https", "livez", None)
            except ApiError:
                raise plain from None
            return "https"
        return "http"

    async def _send(self, agent: Agent, scheme: str, path: str, body: bytes | None) -> bytes:
        """Return the body of a successful reply. Raises ApiError."""
        method = "GET" if body is None else "POST"
        if not self._direct:
            place = f"namespaces/{self._namespace}/pods" if agent.pod else "nodes"
            proxy = f"/api/v1/{place}/{scheme}:{agent.pod or agent.node}:{agent.port}/proxy/{path}"
            return await self._connection.request(method, proxy, body=body, timeout=SECONDS)
        url = f"{scheme}://{host_port(agent.address, agent.port)}/{path}"
        try:
            # An agent's certificate is self-signed, and cannot be verified.
            async with self._session.request(method, url, data=body, ssl=False, allow_redirects=False) as reply:
                if (reply.content_length or 0) > _MAX_ANSWER_BYTES or reply.content_length is None:
                    raise ApiError(0, "TooLong", f"{url}: the reply has no length, or is too long")
                content = await reply.read()
        except (aiohttp.ClientError, TimeoutError) as error:
            raise ApiError(0, "Unreachable", f"{url}: {str(error) or 'timed out'}") from error
        if reply.status != 200:
            raise ApiError(reply.status, reply.reason or "", _error_message(content))
        return content

    async def _current_token(self) -> str:
        """Return a token for the agents. Raises NoAnswer."""
        async with self._renewing:
            if time.monotonic() >= self._renew_at:
                self._token = await self._new_token()
                lasts = LIFETIME / 2 if isinstance(self._token, str) else _RETRY_SECONDS
                self._renew_at = time.monotonic() + lasts
        if isinstance(self._token, NoAnswer):
            raise NoAnswer(self._token.state, str(self._token))
        return self._token

    async def _new_token(self) -> str | NoAnswer:
        try:
            return await request_token(self._connection, self._namespace, ACCOUNT, AUDIENCE, SECONDS)
        except ApiError as error:
            if error.status in (401, 403):
                advice = f"Bind the Role {ACCOUNT} of namespace {self._namespace} to your account"
                return NoAnswer("forbidden", f"You may not read flow records: {error.message}. {advice}.")
            if error.status == 404:
                advice = "Set the chart value ovnbridge.flowRecords, or name ovnbridge's namespace with --pod-namespace"
                return NoAnswer("forbidden", f"There is no service account {self._namespace}/{ACCOUNT}. {advice}.")
            if error.unreachable:
                return NoAnswer("unreachable", _NO_API_SERVER)
            return NoAnswer("unreachable", f"The API server gives no token for the agents: {error.message}.")


def _error_message(content: bytes) -> str:
    try:
        return str(msgspec.json.decode(content)["message"])
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError, KeyError, TypeError):
        return content[:200].decode(errors="replace")
