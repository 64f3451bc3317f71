"""Signs nodes' certificates, each for the node's own chassis only.

There are two kinds (`Issuer`). By one nodes speak with OVN SB: OVN's own access control compares the name in it with
the chassis of a row (`ovnbridge ovn relay`). By the other they know each other where tunnels are encrypted
(`tunnel_authority.py`).

A node asks by a CertificateSigningRequest (`pki/requests.py`); the API server adds who it was: the account, and the pod
whose token it was. The leading controller answers.
"""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Awaitable, Callable, Iterable
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.reflector import Reflector
from ovnbridge.model.kube import Node
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import POD, Resource
from ovnbridge.observe.log import logger
from ovnbridge.pki.openssl import CertificateError, requested_name

log = logger(__name__)

REQUEST: Final = Resource("certificates.k8s.io", "v1", "certificatesigningrequests", "CertificateSigningRequest", False)
_POD: Final = "authentication.kubernetes.io/pod-"
_RETRY_SECONDS: Final = 5.0


class _Condition(msgspec.Struct, frozen=True):
    type: str


class _Status(msgspec.Struct, frozen=True):
    certificate: str = ""
    conditions: tuple[_Condition, ...] = ()


class _Spec(msgspec.Struct, frozen=True):
    request: str
    username: str = ""
    extra: dict[str, tuple[str, ...]] = {}
    expiration_seconds: int = msgspec.field(default=0, name="expirationSeconds")


class SigningRequest(msgspec.Struct, frozen=True):
    """A CertificateSigningRequest."""

    metadata: ObjectMeta
    spec: _Spec
    status: _Status = _Status()

    @property
    def waits(self) -> bool:
        """Whether nobody has answered it; one that was approved and not signed is answered again."""
        return not self.status.certificate and not {"Denied", "Failed"} & {one.type for one in self.status.conditions}


class Refused(Exception):
    """Why a request is denied, in words for the node's log."""


class Issuer(NamedTuple):
    """One kind of certificates."""

    signer: str
    account: str
    """Whose requests are answered: the service account of a node's pods."""
    issue: Callable[[bytes, int], Awaitable[bytes]]
    """Request and wished life in seconds (0 for none) → what the node gets. Raises ApiError, CertificateError."""


class NodeCertificates:
    """Answers requests while leading. `nodes` are those that exist."""

    def __init__(
        self,
        connection: Connection,
        issuer: Issuer,
        namespace: str,
        nodes: Callable[[], Iterable[Node]],
    ) -> None:
        self._connection = connection
        self._issuer = issuer
        self._namespace = namespace
        self._nodes = nodes
        self._waiting: dict[str, SigningRequest] = {}
        self._changed = asyncio.Event()

    def replace(self, _: Resource, objects: dict[str, Any] | None) -> None:
        """All requests."""
        self._waiting.clear()
        for key, request in (objects or {}).items():
            self.apply(REQUEST, key, request)

    def apply(self, _: Resource, key: str, request: SigningRequest | None) -> None:
        """One request."""
        if request is not None and request.waits:
            self._waiting[key] = request
            self._changed.set()
        else:
            self._waiting.pop(key, None)

    async def run(self, watched: Connection) -> None:
        """Answer until cancelled. `watched` tells of requests."""
        selector = f"spec.signerName={self._issuer.signer}"
        reflector = Reflector(
            connection=watched, resource=REQUEST, decoder=SigningRequest, sink=self, field_selector=selector
        )
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(reflector.run(), name="reflector of certificate requests")
            while True:
                await self._changed.wait()
                self._changed.clear()
                for name, request in list(self._waiting.items()):
                    try:
                        await self.answer(request)
                        self._waiting.pop(name, None)
                    except (ApiError, CertificateError) as error:
                        log.warning("certificate of a node not signed", request=name, error=error)
                        asyncio.get_running_loop().call_later(_RETRY_SECONDS, self._changed.set)

    async def answer(self, request: SigningRequest) -> None:
        """Sign or deny one request. Raises ApiError, CertificateError."""
        name, pem = request.metadata.name, base64.b64decode(request.spec.request)
        try:
            node = await self._node(request)
            chassis = await self._chassis(node, pem)
        except Refused as reason:
            log.warning("certificate of a node refused", request=name, reason=reason)
            await self._conclude(name, "Denied", str(reason))
            return
        chain = await self._issuer.issue(pem, request.spec.expiration_seconds)
        await self._conclude(name, "Approved", f"node {node} has this chassis")
        status = {"status": {"certificate": base64.b64encode(chain).decode()}}
        await self._connection.patch(REQUEST, "", name, status, subresource="status")
        log.info("certificate of a node signed", node=node, chassis=chassis, signer=self._issuer.signer)

    async def _node(self, request: SigningRequest) -> str:
        """The node on which the pod runs whose token was shown."""
        spec = request.spec
        if spec.username != f"system:serviceaccount:{self._namespace}:{self._issuer.account}":
            raise Refused(f"{spec.username} is not the account of nodes' daemons")
        name, uid = (next(iter(spec.extra.get(f"{_POD}{part}", ())), "") for part in ("name", "uid"))
        if not name:
            raise Refused("the token is not bound to a pod")
        try:
            pod = await self._connection.get(POD, self._namespace, name)
        except ApiError as error:
            if error.status != 404:
                raise
            raise Refused(f"pod {name} does not exist any more") from None
        if pod["metadata"]["uid"] != uid or not pod["spec"].get("nodeName"):
            raise Refused(f"pod {name} is another one now")
        return str(pod["spec"]["nodeName"])

    async def _chassis(self, node: str, pem: bytes) -> str:
        """The chassis that is asked for, if it is no other node's."""
        try:
            chassis = await asyncio.to_thread(requested_name, pem)
        except CertificateError as error:
            raise Refused(str(error)) from None
        for other in self._nodes():
            if other.metadata.annotation(annotation("chassis")) == chassis and other.metadata.name != node:
                raise Refused(f"chassis {chassis} is that of node {other.metadata.name}, not of {node}")
        return chassis

    async def _conclude(self, name: str, kind: str, message: str) -> None:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        condition = {"type": kind, "status": "True", "reason": "ovnbridge", "message": message, "lastUpdateTime": now}
        change = {"status": {"conditions": [condition]}}
        await self._connection.patch(REQUEST, "", name, change, subresource="approval")
