"""Manages this node's IPsec key and certificate, and the CAs that it trusts.

A certificate is requested if there is none, after half of its validity, and when the CA changes. A CA change drops no
connection: a node trusts both CAs for some minutes before it switches, so all other nodes trust the new CA by then. The
files are in the directories that `swanctl` reads.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable
from hashlib import sha256
from pathlib import Path
from typing import Final

from ovnbridge.kube import blocking
from ovnbridge.pki import openssl
from ovnbridge.pki.requests import IPSEC_CA, Signer
from ovnbridge.programs import ToolError

SIGNER: Final = "kubeovn.io/signer"
AUTHORITY: Final = IPSEC_CA
KEYS: Final = Path("/etc/ovs_ipsec_keys")
"""The default directory, a host path that is shared with strongSwan's pod."""
CERTIFICATE: Final = "tunnels.pem"
"""The file name of the certificate and of its key."""
_PROPAGATION_SECONDS: Final = 300.0
"""The time after which every node is assumed to trust a new CA. Each node polls once a minute."""


class TunnelKeys:
    """The key files of one node. No method waits for the signer; callers retry."""

    def __init__(
        self, directory: Path, node: str, seconds: int, now: Callable[[], float] = time.time, issuer: str = ""
    ) -> None:
        """`seconds` is the validity to request. `issuer` is cert-manager's ClusterIssuer, if one signs."""
        self._certificate = directory / "x509" / CERTIFICATE
        self._key = directory / "private" / CERTIFICATE
        self._ca_directory = directory / "x509ca"
        self._signer = Signer(SIGNER, f"ovn-ipsec-{node}-", "ipsec tunnel", seconds=seconds, issuer=issuer)
        self._first_signs = not issuer
        """Whether the first trusted CA is the one that signs. An administrator's bundle has no order."""
        self._now = now

    def look(self, chassis: str) -> str:
        """Ensure that the node has a trusted certificate. Return why a due renewal failed, or "".

        Raises ToolError while there is no valid certificate.
        """
        try:
            trusted = self._trust()
        except ToolError as error:
            if self._issuer(chassis, self._ca_directory.glob("*")) is None:
                raise
            return str(error)
        issuer = self._issuer(chassis, trusted)
        if issuer is not None and not self._outdated(issuer, trusted[0]):
            return ""
        openssl.have_key(self._key)
        try:
            _write(self._certificate, self._signer.certificate(chassis, self._key))
        except ToolError as error:
            if issuer is None:
                raise
            return str(error)
        if self._issuer(chassis, self._trust()) is None:
            raise ToolError(f"the certificate of chassis {chassis} is signed by a CA that the nodes do not trust")
        return ""

    def forget(self) -> bool:
        """Remove all files, and return whether any existed."""
        files = [self._key, self._certificate, *self._ca_directory.glob("*")]
        existing = [file for file in files if file.exists()]
        for file in existing:
            file.unlink()
        return bool(existing)

    def _trust(self) -> list[Path]:
        """Write the trusted CAs to files and return their paths, the current CA first. Raises ToolError."""
        namespace = os.environ.get("POD_NAMESPACE", "kube-system")
        config_map = blocking.request(f"/api/v1/namespaces/{namespace}/configmaps/{AUTHORITY}?resourceVersion=0")
        trusted = []
        for text in openssl.each(config_map["data"]["cacert"]):
            file = self._ca_directory / f"{sha256(text.encode()).hexdigest()[:16]}.pem"
            if not file.exists():
                _write(file, text)
            trusted.append(file)
        if not trusted:
            raise ToolError(f"ConfigMap {AUTHORITY} contains no CA certificate")
        for file in set(self._ca_directory.glob("*")).difference(trusted):
            file.unlink()
        return trusted

    def _issuer(self, chassis: str, trusted: Iterable[Path]) -> Path | None:
        """Return the trusted CA that signed the certificate, or None if it is missing or not valid for this chassis."""
        if not openssl.is_issued_to(self._certificate, chassis):
            return None
        return next((ca for ca in trusted if openssl.is_signed_by(self._certificate, ca)), None)

    def _outdated(self, issuer: Path, present: Path) -> bool:
        """Return whether the certificate is due for renewal."""
        if self._first_signs and issuer != present and self._now() - present.stat().st_mtime > _PROPAGATION_SECONDS:
            return True
        begin, end = openssl.validity(self._certificate)
        return self._now() > (begin + end) / 2


def _write(file: Path, text: str) -> None:
    """Write a file atomically. The temporary file is in the parent directory, because `swanctl` loads every file."""
    file.parent.mkdir(parents=True, exist_ok=True)
    new = file.parent.with_name(f".{file.name}")
    new.write_text(text)
    new.replace(file)
