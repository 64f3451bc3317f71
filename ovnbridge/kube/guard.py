"""Authorizes requests for /metrics with a TokenReview and a SubjectAccessReview.

`observe/http.py` calls this when `--secure-serving` is set. Results are cached briefly, because scrapes are frequent.
"""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable, Mapping
from typing import Any, Final

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import Resource

TOKEN_REVIEW: Final = Resource("authentication.k8s.io", "v1", "tokenreviews", "TokenReview", False)
ACCESS_REVIEW: Final = Resource("authorization.k8s.io", "v1", "subjectaccessreviews", "SubjectAccessReview", False)
_SECONDS: Final = 30.0
_REMEMBERED: Final = 256
UNKNOWN, FORBIDDEN, ALLOWED, UNSURE = 401, 403, 200, 503


class Guard:
    """Checks bearer tokens against the API server and caches the results."""

    def __init__(
        self,
        connection: Connection,
        *,
        clock: Callable[[], float] = time.monotonic,
        audience: str = "",
        resource: Mapping[str, str] | None = None,
    ) -> None:
        """With `audience`, tokens must have it. With `resource`, that is authorized in place of a request's path."""
        self._connection = connection
        self._audience = audience
        self._resource = resource
        self._clock = clock
        self._known: dict[tuple[bytes, str, str], tuple[float, int]] = {}

    async def __call__(self, authorization: str, path: str, verb: str) -> int:
        """Return the HTTP status for a request with this `Authorization` header, or 503 if the review fails."""
        scheme, _, token = authorization.partition(" ")
        if scheme.lower() != "bearer" or not token.strip():
            return UNKNOWN
        key = (hashlib.sha256(token.encode(errors="surrogateescape")).digest(), path, verb)
        until, status = self._known.get(key, (0.0, 0))
        if self._clock() < until:
            return status
        try:
            status = await self._review(token.strip(), path, verb)
        except ApiError:
            return UNSURE
        while len(self._known) >= _REMEMBERED:
            del self._known[next(iter(self._known))]
        self._known[key] = (self._clock() + _SECONDS, status)
        return status

    async def _review(self, token: str, path: str, verb: str) -> int:
        """Authenticate a token, then authorize its user. Return UNKNOWN, FORBIDDEN or ALLOWED."""
        user = await authenticated(self._connection, token, self._audience)
        if user is None:
            return UNKNOWN
        if self._resource is None:
            attributes = {"nonResourceAttributes": {"path": path, "verb": verb}}
        else:
            attributes = {"resourceAttributes": {**self._resource, "verb": verb}}
        return ALLOWED if await allowed(self._connection, user, attributes) else FORBIDDEN


async def authenticated(connection: Connection, token: str, audience: str = "") -> dict[str, Any] | None:
    """Return the user of a token, as the fields of a SubjectAccessReview, or None. Raises ApiError."""
    spec = {"token": token, "audiences": [audience]} if audience else {"token": token}
    body = {"apiVersion": TOKEN_REVIEW.api_version, "kind": TOKEN_REVIEW.kind, "spec": spec}
    found = (await connection.create(TOKEN_REVIEW, "", body)).get("status") or {}
    # An authenticator that ignores audiences does not confirm any.
    if not found.get("authenticated") or (audience and found.get("audiences") != [audience]):
        return None
    user = found.get("user") or {}
    return {
        "user": user.get("username", ""),
        "uid": user.get("uid", ""),
        "groups": user.get("groups") or [],
        "extra": user.get("extra") or {},
    }


async def allowed(connection: Connection, user: Mapping[str, Any], attributes: Mapping[str, Any]) -> bool:
    """Return whether a user may do what the `attributes` of a SubjectAccessReview describe. Raises ApiError."""
    body = {"apiVersion": ACCESS_REVIEW.api_version, "kind": ACCESS_REVIEW.kind, "spec": {**user, **attributes}}
    answer = (await connection.create(ACCESS_REVIEW, "", body)).get("status") or {}
    return bool(answer.get("allowed")) and not answer.get("denied")
