"""This node's IPsec key and certificate, and the CAs that it trusts.

The certificate is asked for when there is none, after half of its life, and when the authority has changed. A change
costs no connection: a node trusts both authorities for some minutes before it asks the new one for a certificate, so
that all others do too. The files lie where strongSwan's `swanctl` looks for them.
"""

from __future__ import annotations

import os
import ssl
import time
from collections.abc import Callable, Iterable
from hashlib import sha256
from pathlib import Path
from typing import Final

from ovnbridge.ovn.members import get
from ovnbridge.ovn.signing import Signer, each, have_key
from ovnbridge.ovn.tools import ToolError, run

SIGNER: Final = "kubeovn.io/signer"
AUTHORITY: Final = "ovn-ipsec-ca"
"""Name of the Secret with the authority, and of the ConfigMap that says whom to trust."""
KEYS: Final = Path("/etc/ovs_ipsec_keys")
"""The usual directory: the host's, shared with strongSwan's pod."""
CERTIFICATE: Final = "tunnels.pem"
"""Name of the certificate's file."""
_ALL_KNOW_SECONDS: Final = 300.0
"""After which every node has heard of a new authority; each asks for news every minute."""


class TunnelKeys:
    """The files of one node. Nothing here waits: each call goes one step further."""

    def __init__(self, directory: Path, node: str, seconds: int, now: Callable[[], float] = time.time) -> None:
        """`seconds`: how long certificates are to be valid."""
        self._certificate = directory / "x509" / CERTIFICATE
        self._key = directory / "private" / CERTIFICATE
        self._authorities = directory / "x509ca"
        self._signer = Signer(SIGNER, f"ovn-ipsec-{node}-", "ipsec tunnel", seconds=seconds)
        self._now = now

    def look(self, chassis: str) -> str:
        """Have a certificate that others believe; returns why it is not renewed, when it should be.

        Raises ToolError as long as there is none.
        """
        try:
            trusted = self._trust()
        except ToolError as error:
            if self._issuer(chassis, self._authorities.glob("*")) is None:
                raise
            return str(error)
        issuer = self._issuer(chassis, trusted)
        if issuer is not None and not self._outdated(issuer, trusted[0]):
            return ""
        have_key(self._key)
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
        """Remove everything; whether there was anything."""
        files = [self._key, self._certificate, *self._authorities.glob("*")]
        there = [file for file in files if file.exists()]
        for file in there:
            file.unlink()
        return bool(there)

    def _trust(self) -> list[Path]:
        """The files of the authorities that nodes trust, the present one first. Raises ToolError."""
        namespace = os.environ.get("POD_NAMESPACE", "kube-system")
        told = get(f"/api/v1/namespaces/{namespace}/configmaps/{AUTHORITY}?resourceVersion=0")
        trusted = []
        for text in each(told["data"]["cacert"]):
            file = self._authorities / f"{sha256(text.encode()).hexdigest()[:16]}.pem"
            if not file.exists():
                _write(file, text)
            trusted.append(file)
        if not trusted:
            raise ToolError(f"ConfigMap {AUTHORITY} names no authority")
        for file in set(self._authorities.glob("*")).difference(trusted):
            file.unlink()
        return trusted

    def _issuer(self, chassis: str, trusted: Iterable[Path]) -> Path | None:
        """Who has signed the present certificate; None when there is none that others believe."""
        try:
            if run("openssl", "x509", "-in", self._certificate, "-noout", "-subject", "-nameopt", "RFC2253") != (
                f"subject=CN={chassis}"
            ):
                return None
        except ToolError:
            return None
        for authority in trusted:
            try:
                run("openssl", "verify", "-CAfile", authority, self._certificate)
            except ToolError:  # somebody else's, or no longer valid
                continue
            return authority
        return None

    def _outdated(self, issuer: Path, present: Path) -> bool:
        """Whether it is time for another one."""
        if issuer != present and self._now() - present.stat().st_mtime > _ALL_KNOW_SECONDS:
            return True
        said = run("openssl", "x509", "-in", self._certificate, "-noout", "-dates")
        begin, end = (ssl.cert_time_to_seconds(line.partition("=")[2]) for line in said.splitlines())
        return self._now() > (begin + end) / 2


def _write(file: Path, text: str) -> None:
    """`swanctl` takes every file of these directories, so what is not complete must be elsewhere."""
    file.parent.mkdir(parents=True, exist_ok=True)
    new = file.parent.with_name(f".{file.name}")
    new.write_text(text)
    new.replace(file)
