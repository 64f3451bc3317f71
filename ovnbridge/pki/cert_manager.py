"""Has cert-manager sign the nodes' IPsec certificates (`--cert-manager-ipsec-cert`).

Nodes send the same requests as for the controller's own CA. The controller verifies that a request is for the node's
own chassis (`pki/signer.py`), and forwards it as a CertificateRequest. So no node needs access to cert-manager.
"""

from __future__ import annotations

import base64
from hashlib import sha256
from typing import Any, Final

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import Resource
from ovnbridge.observe.log import logger
from ovnbridge.pki.ipsec import TunnelAuthority
from ovnbridge.pki.openssl import CertificateError, each
from ovnbridge.pki.requests import IPSEC_CA
from ovnbridge.pki.signer import Denied, Pending

log = logger(__name__)

CERTIFICATE_REQUEST: Final = Resource("cert-manager.io", "v1", "certificaterequests", "CertificateRequest", True)


class CertManagerAuthority(TunnelAuthority):
    """Publishes the CAs that an administrator put in the Secret, and obtains certificates from a ClusterIssuer."""

    def __init__(self, connection: Connection, namespace: str, issuer: str) -> None:
        super().__init__(connection, namespace)
        self._issuer = issuer

    async def ensure(self) -> dict[str, bytes]:
        """Copy the Secret's `cacert` to the trust bundle, and return it. Raises ApiError, CertificateError."""
        secret = await self._secrets.get(IPSEC_CA) or {}
        text = base64.b64decode((secret.get("data") or {}).get("cacert", "")).decode(errors="replace")
        trusted = [f"{certificate.rstrip()}\n" for certificate in each(text)]
        if not trusted:
            raise CertificateError(f"put the CA of ClusterIssuer {self._issuer} into key cacert of Secret {IPSEC_CA}")
        bundle = await self._read_bundle()
        if bundle is None or each(bundle["data"]["cacert"]) != trusted:
            log.info("IPsec CAs written", number=len(trusted))
            await self._write_bundle(trusted, bundle)
        return {"cacert": "".join(trusted).encode()}

    async def issue(self, request: bytes, seconds: int) -> bytes:
        """Return the certificate for a node's request. Raises Pending, Denied, ApiError, CertificateError."""
        # The name follows from the request, so that a new leader finds its predecessor's object.
        name = f"ovn-ipsec-{sha256(request).hexdigest()[:20]}"
        try:
            certificate_request = await self._connection.get(CERTIFICATE_REQUEST, self._namespace, name)
        except ApiError as error:
            if error.status != 404:
                raise
            certificate_request = await self._create(name, request, seconds)
        status = certificate_request.get("status") or {}
        failure = _failure(status)
        if not failure and not status.get("certificate"):
            raise Pending(f"ClusterIssuer {self._issuer} has not signed CertificateRequest {name} yet")
        await self._connection.delete(CERTIFICATE_REQUEST, self._namespace, name)
        if failure:
            raise Denied(f"ClusterIssuer {self._issuer}: {failure}")
        return base64.b64decode(status["certificate"])

    async def _create(self, name: str, request: bytes, seconds: int) -> dict[str, Any]:
        spec = {
            "request": base64.b64encode(request).decode(),
            "issuerRef": {"group": CERTIFICATE_REQUEST.group, "kind": "ClusterIssuer", "name": self._issuer},
            "usages": ["digital signature", "ipsec tunnel"],
            **({"duration": f"{seconds}s"} if seconds else {}),
        }
        head = {"apiVersion": CERTIFICATE_REQUEST.api_version, "kind": CERTIFICATE_REQUEST.kind}
        try:
            return await self._connection.create(
                CERTIFICATE_REQUEST, self._namespace, {**head, "metadata": {"name": name}, "spec": spec}
            )
        except ApiError as error:
            if error.status == 404:
                raise CertificateError(
                    "cert-manager is not installed: install it, or remove --cert-manager-ipsec-cert"
                ) from None
            raise


def _failure(status: dict[str, Any]) -> str | None:
    """Return why cert-manager will never sign a CertificateRequest, or None."""
    for condition in status.get("conditions") or ():
        kind = condition.get("type")
        state = condition.get("status")
        reason = condition.get("reason")
        rejected = kind in ("Denied", "InvalidRequest") and state == "True"
        if rejected or (kind == "Ready" and reason in ("Failed", "Denied")):
            return str(condition.get("message") or reason or kind)
    return None
