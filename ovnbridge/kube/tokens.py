"""Tokens of service accounts: requests one for a single server of ovnbridge, and finds the node of a pod's."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import POD

LIFETIME: Final = 600
"""The shortest lifetime that the API server grants, in seconds."""
_POD: Final = "authentication.kubernetes.io/pod-"


class Unbound(Exception):
    """A token belongs to no pod on a node."""


async def request_token(connection: Connection, namespace: str, account: str, audience: str, timeout: float) -> str:
    """Return a token of a service account for one audience. Raises ApiError."""
    spec = {"audiences": [audience], "expirationSeconds": LIFETIME}
    token_request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}
    body = msgspec.json.encode(token_request)
    path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token"
    reply = await connection.request("POST", path, body=body, timeout=timeout)
    return str(msgspec.json.decode(reply)["status"]["token"])


async def node_of_token(connection: Connection, namespace: str, extra: Mapping[str, Sequence[str]]) -> str:
    """Return the node of the pod that the `extra` fields of an authenticated user name. Raises Unbound and ApiError."""
    name, uid = (next(iter(extra.get(f"{_POD}{part}", ())), "") for part in ("name", "uid"))
    if not name:
        raise Unbound("the token is not bound to a pod")
    try:
        pod = await connection.get(POD, namespace, name)
    except ApiError as error:
        if error.status != 404:
            raise
        raise Unbound(f"pod {name} does not exist any more") from None
    if pod["metadata"]["uid"] != uid or not pod["spec"].get("nodeName"):
        raise Unbound(f"pod {name} was replaced or has no node")
    return str(pod["spec"]["nodeName"])
