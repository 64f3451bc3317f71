"""Requests a node's certificates with CertificateSigningRequests, which the controller signs (`pki/signer.py`).

Private keys never leave the node. A renewal keeps the key, because programs read the key and the certificate at
different moments.
"""

from __future__ import annotations

import base64
import time
from pathlib import Path
from typing import Any, Final

from ovnbridge.former import former_names
from ovnbridge.kube import blocking
from ovnbridge.pki.openssl import make_request
from ovnbridge.programs import ToolError

_REQUESTS: Final = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
_DENIED_SECONDS: Final = 60.0
IPSEC_CA: Final = "ovn-ipsec-ca"
"""The name of the Secret with the IPsec CA, and of the ConfigMap with the trust bundle."""
ISSUER_NOTE: Final = "ovnbridge.io/cluster-issuer"
"""Annotation of a request: the ClusterIssuer of cert-manager that the node expects to sign."""


class Signer:
    """The client of one signer. It never waits for the signature; callers retry."""

    def __init__(self, name: str, requests: str, *usages: str, seconds: int = 0, issuer: str = "") -> None:
        """`requests` is the name prefix of the requests. `seconds` is the validity, or 0 for the signer's default."""
        self._metadata = {"generateName": requests, **({"annotations": {ISSUER_NOTE: issuer}} if issuer else {})}
        self._spec: dict[str, Any] = {"signerName": name, "usages": list(usages)}
        if seconds:
            self._spec["expirationSeconds"] = seconds
        self._pending = ""
        """The name of the pending request."""
        self._denied = (0.0, "")
        """The time and the reason of the last denial."""

    def certificate(self, chassis: str, key: Path) -> str:
        """Return the signed certificate chain as PEM. Raises ToolError while the request is pending or denied."""
        since, reason = self._denied
        if not self._pending:
            if reason and time.monotonic() - since < _DENIED_SECONDS:
                raise ToolError(f"no certificate for chassis {chassis}: {reason}")
            self._pending = self._submit(chassis, key)
        answer = self._read_certificate()
        self._pending = ""
        return answer

    def _submit(self, chassis: str, key: Path) -> str:
        """Create a request and return its name."""
        request = make_request(key, chassis)
        spec = {**self._spec, "request": base64.b64encode(request.encode()).decode()}
        head = {"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest"}
        made = blocking.request(_REQUESTS, {**head, "metadata": self._metadata, "spec": spec})
        return str(made["metadata"]["name"])

    def _read_certificate(self) -> str:
        name = self._pending
        try:
            status: dict[str, Any] = blocking.request(f"{_REQUESTS}/{name}").get("status") or {}
        except blocking.NotFound:  # Kubernetes deletes a request that is pending for a day
            self._pending = ""
            raise
        for condition in status.get("conditions") or ():
            if condition["type"] in ("Denied", "Failed"):
                self._pending = ""
                self._denied = (time.monotonic(), condition.get("message") or condition["type"])
                raise ToolError(f"request {name} was denied: {self._denied[1]}")
        if not status.get("certificate"):
            raise ToolError(f"request {name} is not signed yet: waiting for ovnbridge's leading controller")
        return base64.b64decode(status["certificate"]).decode()


former_names(__name__, each="ovnbridge.pki.openssl:each", have_key="ovnbridge.pki.openssl:have_key")
