"""Asks for certificates by CertificateSigningRequests; ovnbridge's controller answers (`pki/signer.py`).

Keys never leave the node. They stay the same when a certificate is renewed: whoever uses the two files reads them at
different moments.
"""

from __future__ import annotations

import base64
import time
from pathlib import Path
from typing import Any, Final

from ovnbridge.kube.blocking import NotFound, call
from ovnbridge.pki.openssl import each as each
from ovnbridge.pki.openssl import have_key as have_key
from ovnbridge.pki.openssl import make_request
from ovnbridge.programs import ToolError

_REQUESTS: Final = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
_REFUSED_SECONDS: Final = 60.0
IPSEC_CA: Final = "ovn-ipsec-ca"
"""The name of the Secret with the IPsec CA, and of the ConfigMap with the trust bundle."""


class Signer:
    """One who signs for the chassis of this node. Nothing here waits: each call goes one step further."""

    def __init__(self, name: str, requests: str, *usages: str, seconds: int = 0) -> None:
        """`requests`: how their names begin; `seconds`: how long certificates are to be valid, 0: the signer says."""
        self._spec: dict[str, Any] = {"signerName": name, "usages": list(usages)}
        if seconds:
            self._spec["expirationSeconds"] = seconds
        self._requests = requests
        self._asked = ""
        """Name of the request that is to be answered."""
        self._refused = (0.0, "")
        """When the last one was refused, and why."""

    def certificate(self, chassis: str, key: Path) -> str:
        """What was signed, PEM. Raises ToolError as long as nothing is."""
        since, reason = self._refused
        if not self._asked:
            if reason and time.monotonic() - since < _REFUSED_SECONDS:
                raise ToolError(f"no certificate for chassis {chassis}: {reason}")
            self._asked = self._ask(chassis, key)
        answer = self._answer()
        self._asked = ""
        return answer

    def _ask(self, chassis: str, key: Path) -> str:
        """Post a request; returns its name."""
        request = make_request(key, chassis)
        spec = {**self._spec, "request": base64.b64encode(request.encode()).decode()}
        head = {"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest"}
        made = call(_REQUESTS, {**head, "metadata": {"generateName": self._requests}, "spec": spec})
        return str(made["metadata"]["name"])

    def _answer(self) -> str:
        name = self._asked
        try:
            status: dict[str, Any] = call(f"{_REQUESTS}/{name}").get("status") or {}
        except NotFound:  # nobody has answered for a day
            self._asked = ""
            raise
        for condition in status.get("conditions") or ():
            if condition["type"] in ("Denied", "Failed"):
                self._asked, self._refused = "", (time.monotonic(), condition.get("message") or condition["type"])
                raise ToolError(f"request {name} was refused: {self._refused[1]}")
        if not status.get("certificate"):
            raise ToolError(f"request {name} is not signed yet: ovnbridge's leading controller does it")
        return base64.b64decode(status["certificate"]).decode()
