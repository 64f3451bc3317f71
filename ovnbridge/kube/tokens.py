"""Requests short-lived tokens that only one of ovnbridge's servers accepts."""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.kube.connection import Connection

LIFETIME: Final = 600
"""The shortest lifetime that the API server grants, in seconds."""


async def request_token(connection: Connection, namespace: str, account: str, audience: str, timeout: float) -> str:
    """Return a token of a service account for one audience. Raises ApiError."""
    spec = {"audiences": [audience], "expirationSeconds": LIFETIME}
    token_request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}
    body = msgspec.json.encode(token_request)
    path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token"
    reply = await connection.request("POST", path, body=body, timeout=timeout)
    return str(msgspec.json.decode(reply)["status"]["token"])
