"""Decides who may use the console: the holder of a random token, or a Kubernetes user with the RBAC permission."""

from __future__ import annotations

import asyncio
import hashlib
import secrets
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, Protocol, TypeVar

import msgspec

from ovnbridge.console.viewer import Viewer
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.guard import allowed, authenticated
from ovnbridge.model.resource import NAMESPACE

K = TypeVar("K")
V = TypeVar("V")
PERMISSION: Final = {"group": "ovnbridge.io", "resource": "flows", "verb": "get"}
"""The RBAC permission that opens the console, in a namespace or in the whole cluster. It needs no CRD."""
REVIEW_SECONDS: Final = 30.0
"""The longest time for which a revoked token or permission still works."""
_SEARCH_SECONDS: Final = 300.0
"""A search for a user's namespaces costs one review for each namespace of the cluster, so it is repeated rarely."""
_SESSION_SECONDS: Final = 12 * 3600.0
_REMEMBERED: Final = 1024
_REVIEWS_AT_ONCE: Final = 8


class Rejected(Exception):
    """A request is not authorized. `status` is the HTTP status, and the message says what to do."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class Access(Protocol):
    """A way to turn a token into a viewer."""

    hint: str
    """Tells a user where to get a token."""

    async def viewer(self, token: str) -> Viewer:
        """Return the holder of a token. Raises Rejected."""


class LocalAccess:
    """Gives everything to the holder of one random token, who is the user that started the process."""

    hint = "Open the address that `ovnbridge console` printed, or paste the token from it."

    def __init__(self) -> None:
        self.token = secrets.token_urlsafe(24)

    async def viewer(self, token: str) -> Viewer:
        """Return the operator. Raises Rejected."""
        if not secrets.compare_digest(_digest(token), _digest(self.token)):
            raise Rejected(401, "The token is not the one that this console printed.")
        return Viewer("")


class KubernetesAccess:
    """Authenticates with a TokenReview, and authorizes with SubjectAccessReviews."""

    hint = "Paste a Kubernetes token, such as the output of `kubectl create token ACCOUNT`."

    def __init__(self, connection: Connection, *, clock: Callable[[], float] = time.monotonic) -> None:
        self._connection = connection
        self._clock = clock
        self._viewers: dict[bytes, tuple[float, Viewer]] = {}
        self._searches: dict[bytes, tuple[float, frozenset[str]]] = {}
        self._searching = asyncio.Lock()
        self._room = asyncio.Semaphore(_REVIEWS_AT_ONCE)

    async def viewer(self, token: str) -> Viewer:
        """Return the user of a token, with their namespaces. Raises Rejected."""
        until, viewer = self._viewers.get(_digest(token), (0.0, None))
        if viewer is None or self._clock() >= until:
            began = self._clock()
            try:
                viewer = await self._review(token)
            except ApiError as error:
                raise Rejected(503, f"The API server cannot review the token: {error.message}") from error
            _remember(self._viewers, _digest(token), (began + REVIEW_SECONDS, viewer))
        if viewer.namespaces is not None and not viewer.namespaces:
            needed = f"{PERMISSION['verb']} {PERMISSION['resource']}.{PERMISSION['group']}"
            advice = "Ask for a RoleBinding to the ClusterRole ovnbridge-console; it takes effect within five minutes."
            raise Rejected(403, f"{viewer.name} may not {needed} in any namespace. {advice}")
        return viewer

    async def _review(self, token: str) -> Viewer:
        async with self._room:
            user = await authenticated(self._connection, token)
        if user is None:
            raise Rejected(401, "The API server does not accept the token. It may have expired.")
        if await self._is_allowed(user, ""):
            return Viewer(user["user"])
        return Viewer(user["user"], await self._namespaces(user))

    async def _namespaces(self, user: Mapping[str, Any]) -> frozenset[str]:
        # Each token of a service account has other `extra` values, and must not cause a search of its own.
        identity = _digest(repr((user["user"], sorted(user["groups"]))))
        until, namespaces = self._searches.get(identity, (0.0, frozenset[str]()))
        if self._clock() >= until:
            async with self._searching:
                until, namespaces = self._searches.get(identity, (0.0, frozenset[str]()))
                if self._clock() >= until:
                    body = await self._connection.request("GET", NAMESPACE.path(""))
                    names = (namespace["metadata"]["name"] for namespace in msgspec.json.decode(body)["items"])
                    namespaces = await self._permitted_namespaces(user, names)
                    _remember(self._searches, identity, (self._clock() + _SEARCH_SECONDS, namespaces))
                    return namespaces
        return await self._permitted_namespaces(user, namespaces)

    async def _permitted_namespaces(self, user: Mapping[str, Any], namespaces: Iterable[str]) -> frozenset[str]:
        names = list(namespaces)
        answers = await asyncio.gather(*(self._is_allowed(user, name) for name in names))
        return frozenset(name for name, answer in zip(names, answers) if answer)

    async def _is_allowed(self, user: Mapping[str, Any], namespace: str) -> bool:
        async with self._room:
            attributes = {"resourceAttributes": {**PERMISSION, "namespace": namespace}}
            return await allowed(self._connection, user, attributes)


class _Session(msgspec.Struct, frozen=True):
    token: str
    until: float


class Sessions:
    """Keeps the tokens of signed-in browsers in memory, so that a browser stores only a random cookie."""

    def __init__(self, *, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._sessions: dict[bytes, _Session] = {}

    def open(self, token: str) -> str:
        """Return a new cookie for a token."""
        cookie = secrets.token_urlsafe(32)
        _remember(self._sessions, _digest(cookie), _Session(token, self._clock() + _SESSION_SECONDS))
        return cookie

    def token(self, cookie: str) -> str:
        """Return the token of a cookie, or "" if it is unknown or has expired."""
        session = self._sessions.get(_digest(cookie))
        return session.token if session is not None and self._clock() < session.until else ""

    def close(self, cookie: str) -> None:
        """Forget a cookie."""
        self._sessions.pop(_digest(cookie), None)


def _digest(text: str) -> bytes:
    return hashlib.sha256(text.encode(errors="replace")).digest()


def _remember(table: dict[K, V], key: K, value: V) -> None:
    """Store an entry, and remove the oldest ones of a full table."""
    table.pop(key, None)
    while len(table) >= _REMEMBERED:
        del table[next(iter(table))]
    table[key] = value
