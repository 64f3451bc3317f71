"""Signs the CertificateSigningRequests of nodes, each only for the node's own chassis.

There are two kinds of certificates (`Issuer`). One authenticates a node to OVN SB, whose RBAC compares the common name
with a row's chassis (`ovnbridge ovn relay`). The other authenticates IPsec peers (`pki/ipsec.py`).

A node submits its request with `pki/requests.py`. The API server adds the service account and the pod that the token is
bound to. The leading controller verifies these and signs.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
from collections.abc import Awaitable, Callable, Iterable
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.former import former_length, former_names
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.reflector import Reflector
from ovnbridge.kube.tokens import Unbound, node_of_token
from ovnbridge.model.kube import Node
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import Resource
from ovnbridge.observe.log import logger
from ovnbridge.pki.openssl import CertificateError, requested_name
from ovnbridge.pki.requests import ISSUER_NOTE

log = logger(__name__)

REQUEST: Final = Resource("certificates.k8s.io", "v1", "certificatesigningrequests", "CertificateSigningRequest", False)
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
        """Whether the request is pending. One that is approved but not signed counts as pending."""
        condition_types = {condition.type for condition in self.status.conditions}
        return not self.status.certificate and not {"Denied", "Failed"} & condition_types


class Denied(Exception):
    """A request is denied. The message appears in the node's log."""


class Pending(Exception):
    """Another program has not signed a request yet."""


@former_length(3)
class Issuer(NamedTuple):
    """One kind of node certificate."""

    signer: str
    account: str
    """The service account whose requests are accepted."""
    issue: Callable[[bytes, int], Awaitable[bytes]]
    """Signs a request for some seconds (0 for the default). Raises ApiError, CertificateError, Pending, Denied."""
    delegate: str = ""
    """The ClusterIssuer of cert-manager that `issue` asks. A request must expect the same one."""


class NodeCertificates:
    """Approves and signs, or denies, the requests for one issuer. `nodes` returns all Nodes."""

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
        """Replace all requests after a list."""
        self._waiting.clear()
        for key, request in (objects or {}).items():
            self.apply(REQUEST, key, request)

    def apply(self, _: Resource, key: str, request: SigningRequest | None) -> None:
        """Track one changed request."""
        if request is not None and request.waits:
            self._waiting[key] = request
            self._changed.set()
        else:
            self._waiting.pop(key, None)

    async def run(self, watched: Connection) -> None:
        """Process requests until cancelled. `watched` is the connection for the watch."""
        selector = f"spec.signerName={self._issuer.signer}"
        reflector = Reflector(
            connection=watched, resource=REQUEST, decoder=SigningRequest, sink=self, field_selector=selector
        )
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(reflector.run(), name="reflector of certificate requests")
            while True:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_RETRY_SECONDS if self._waiting else None):
                        await self._changed.wait()
                self._changed.clear()
                for name, request in list(self._waiting.items()):
                    try:
                        await self.answer(request)
                        self._waiting.pop(name, None)
                    except Pending as reason:
                        log.info("node certificate pending", request=name, reason=reason)
                    except (ApiError, CertificateError) as error:
                        log.warning("cannot sign a node certificate", request=name, error=error)

    async def answer(self, request: SigningRequest) -> None:
        """Sign or deny one request. Raises ApiError, CertificateError, Pending."""
        name = request.metadata.name
        pem = base64.b64decode(request.spec.request)
        try:
            node = await self._node(request)
            chassis = await self._chassis(node, pem)
            self._check_delegate(request)
            chain = await self._issuer.issue(pem, request.spec.expiration_seconds)
        except Denied as reason:
            log.warning("node certificate denied", request=name, reason=reason)
            await self._conclude(name, "Denied", str(reason))
            return
        await self._conclude(name, "Approved", f"node {node} has this chassis")
        status = {"status": {"certificate": base64.b64encode(chain).decode()}}
        await self._connection.patch(REQUEST, "", name, status, subresource="status")
        log.info("node certificate signed", node=node, chassis=chassis, signer=self._issuer.signer)

    def _check_delegate(self, request: SigningRequest) -> None:
        """Raise Denied if the node expects another CA than the controller uses."""
        requested = request.metadata.annotation(ISSUER_NOTE)
        if requested != self._issuer.delegate:
            expected = _issuer_text(requested)
            used = _issuer_text(self._issuer.delegate)
            advice = "give both the same --cert-manager-ipsec-cert and --cert-manager-issuer-name"
            raise Denied(f"the agent expects {expected}, and the controller uses {used}: {advice}")

    async def _node(self, request: SigningRequest) -> str:
        """Return the node of the pod that the requester's token is bound to. Raises Denied."""
        spec = request.spec
        if spec.username != f"system:serviceaccount:{self._namespace}:{self._issuer.account}":
            raise Denied(f"{spec.username} is not the service account of the node daemons")
        try:
            return await node_of_token(self._connection, self._namespace, spec.extra)
        except Unbound as reason:
            raise Denied(str(reason)) from None

    async def _chassis(self, node: str, pem: bytes) -> str:
        """Return the requested chassis name. Raises Denied if it is invalid or belongs to another node."""
        try:
            chassis = await asyncio.to_thread(requested_name, pem)
        except CertificateError as error:
            raise Denied(str(error)) from None
        for other in self._nodes():
            if other.metadata.annotation(annotation("chassis")) == chassis and other.metadata.name != node:
                raise Denied(f"chassis {chassis} belongs to node {other.metadata.name}, not to {node}")
        return chassis

    async def _conclude(self, name: str, kind: str, message: str) -> None:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        condition = {"type": kind, "status": "True", "reason": "ovnbridge", "message": message, "lastUpdateTime": now}
        change = {"status": {"conditions": [condition]}}
        await self._connection.patch(REQUEST, "", name, change, subresource="approval")


def _issuer_text(cluster_issuer: str) -> str:
    return f"ClusterIssuer {cluster_issuer}" if cluster_issuer else "the built-in CA"


former_names(__name__, Refused="Denied")
