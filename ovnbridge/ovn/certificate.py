"""Obtains and renews this node's client certificate for the southbound database.

`controller.py` calls this before ovn-controller starts and while it runs. With this certificate, OVN's RBAC allows
writes only for the node's own chassis.
"""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Iterable
from typing import Final

from ovnbridge.ovn.tools import log_line
from ovnbridge.pki import openssl, tls
from ovnbridge.pki.requests import Signer

SIGNER: Final = "ovnbridge.io/ovn-node"
_RENEW_SECONDS: Final = 120 * 86400
"""The remaining validity at which a certificate is renewed: a third of its lifetime."""
_AGAIN_SECONDS: Final = 60.0
_CHECK_SECONDS: Final = 3600.0
"""The period in which an unchanged certificate is checked once. Each check starts openssl twice."""


class NodeCertificate:
    """Manages the node's `key`, `cert` and `cacert` files. No method waits for the signer; callers retry."""

    def __init__(self, chassis: str) -> None:
        self._chassis = chassis
        self._directory = tls.directory()
        self._signer = Signer(SIGNER, "ovn-node-", "digital signature", "client auth")
        self._discarded = -_AGAIN_SECONDS
        self._checked: tuple[int, float] | None = None
        """The file's modification time, and the period in which it was found valid."""

    def have(self) -> None:
        """Ensure that a valid certificate exists. Raises ToolError until it does."""
        if not self._valid(0):
            self.renew()

    def renew(self) -> None:
        """Renew the certificate if it is due. Raises ToolError until the new one is signed."""
        file = self._directory / "cert"
        state = (file.stat().st_mtime_ns, time.time() // _CHECK_SECONDS) if file.exists() else None
        if state is not None and state == self._checked:
            return
        if self._valid(_RENEW_SECONDS):
            self._checked = state
            return
        key = self._directory / "key"
        openssl.have_key(key)
        self._write(self._signer.certificate(self._chassis, key))

    def check(self, remotes: Iterable[tuple[str, int]]) -> None:
        """Discard the certificate if a TLS handshake with a database fails, so that a new one is requested.

        Call this while the node is disconnected. It recovers from a CA that was replaced by a reinstallation or a lost
        Secret.
        """
        if time.monotonic() - self._discarded < _AGAIN_SECONDS or not self._valid(0):
            return
        for remote in remotes:
            if reason := self._handshake_error(remote):
                log_line(f"TLS handshake with {remote[0]} failed ({reason}); requesting a new certificate")
                (self._directory / "cert").unlink()
                self._discarded = time.monotonic()
                return

    def _handshake_error(self, remote: tuple[str, int]) -> str | None:
        """Return the TLS error of a connection to `remote`, or None if it succeeds or the server is unreachable."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        try:
            context.load_verify_locations(self._directory / "cacert")
            context.load_cert_chain(self._directory / "cert", self._directory / "key")
            with socket.create_connection(remote, 2) as plain, context.wrap_socket(plain) as stream:
                stream.recv(1)  # a server rejects a client only after the handshake
        except ssl.SSLError as error:
            return error.reason or str(error)
        except OSError:
            pass
        return None

    def _valid(self, seconds: int) -> bool:
        file = self._directory / "cert"
        return openssl.is_issued_to(file, self._chassis) and openssl.outlasts(file, seconds)

    def _write(self, chain: str) -> None:
        """Write a signed chain: the node's certificate first, then the CA bundle that verifies the databases."""
        certificate, *authorities = openssl.each(chain)
        for name, content in (("cacert", "".join(authorities)), ("cert", certificate)):
            new = self._directory / f".{name}"
            new.write_text(content)
            new.replace(self._directory / name)
        # ovn-controller reloads a certificate only if its key file has also changed.
        (self._directory / "key").touch()
