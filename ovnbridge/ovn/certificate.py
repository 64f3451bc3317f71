"""This node's certificate for the southbound database: asked for when there is none, and renewed in time.

`node.OvnController` calls this before ovn-controller starts and while it runs. OVN lets the certificate's owner write
its own chassis only.
"""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Iterable
from typing import Final

from ovnbridge.ovn.tools import say
from ovnbridge.pki import openssl, tls
from ovnbridge.pki.requests import Signer

SIGNER: Final = "ovnbridge.io/ovn-node"
_RENEW_SECONDS: Final = 120 * 86400
"""A certificate is renewed when it has less than this left, a third of its life."""
_AGAIN_SECONDS: Final = 60.0


class NodeCertificate:
    """The files `key`, `cert` and `cacert` of this node. Nothing here waits: each call goes one step further."""

    def __init__(self, chassis: str) -> None:
        self._chassis = chassis
        self._directory = tls.directory()
        self._signer = Signer(SIGNER, "ovn-node-", "digital signature", "client auth")
        self._given_up = -_AGAIN_SECONDS

    def have(self) -> None:
        """Raises ToolError as long as there is none that is valid now."""
        if not self._valid(0):
            self.renew()

    def renew(self) -> None:
        """Raises ToolError as long as there is none that is valid for long."""
        if self._valid(_RENEW_SECONDS):
            return
        key = self._directory / "key"
        openssl.have_key(key)
        self._write(self._signer.certificate(self._chassis, key))

    def check(self, remotes: Iterable[tuple[str, int]]) -> None:
        """Ask for another one when a database and this node do not trust each other: whoever signed this one is gone,
        with an earlier installation or a lost Secret. For a node that is not connected."""
        if time.monotonic() - self._given_up < _AGAIN_SECONDS or not self._valid(0):
            return
        for remote in remotes:
            if reason := self._distrust(remote):
                say(f"{remote[0]} and this node do not trust each other ({reason}); asking for another certificate")
                (self._directory / "cert").unlink()
                self._given_up = time.monotonic()
                return

    def _distrust(self, remote: tuple[str, int]) -> str:
        """Why not; empty when they do, and when nobody answers."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        try:
            context.load_verify_locations(self._directory / "cacert")
            context.load_cert_chain(self._directory / "cert", self._directory / "key")
            with socket.create_connection(remote, 2) as plain, context.wrap_socket(plain) as stream:
                stream.recv(1)  # only after the handshake a server refuses a client; it says nothing to a good one
        except ssl.SSLError as error:
            return error.reason or str(error)
        except OSError:
            pass
        return ""

    def _valid(self, seconds: int) -> bool:
        file = self._directory / "cert"
        return openssl.is_issued_to(file, self._chassis) and openssl.outlasts(file, seconds)

    def _write(self, chain: str) -> None:
        """The first certificate is ours; the others are by whom we know the databases (so defines it this signer)."""
        own, *authorities = openssl.each(chain)
        for name, content in (("cacert", "".join(authorities)), ("cert", own)):
            new = self._directory / f".{name}"
            new.write_text(content)
            new.replace(self._directory / name)
        # ovn-controller reads a certificate again only when its key's file has changed too.
        (self._directory / "key").touch()
