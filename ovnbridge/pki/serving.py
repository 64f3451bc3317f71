"""Provides the certificates of HTTPS servers: from a directory, or self-signed and shared through a Secret."""

from __future__ import annotations

import asyncio
import base64
import shutil
import ssl
import tempfile
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import Resource
from ovnbridge.pki.openssl import CertificateError, make_self_signed

SECRET: Final = Resource("", "v1", "secrets", "Secret", True)


class KeyPair(msgspec.Struct, frozen=True):
    """A server certificate with its chain, and its key, in PEM format."""

    certificate: bytes
    key: bytes


async def make_key_pair(names: tuple[str, ...]) -> KeyPair:
    """Create a self-signed certificate for these DNS names, valid for ten years. Raises CertificateError."""
    if shutil.which("openssl") is None:
        raise CertificateError("the openssl command is not installed; give --cert-dir")
    return KeyPair(*await asyncio.to_thread(make_self_signed, names))


async def shared_key_pair(connection: Connection, namespace: str, secret: str, names: tuple[str, ...]) -> KeyPair:
    """Return the key pair in the Secret, creating it if necessary. Raises ApiError, CertificateError."""
    try:
        return _key_pair_of(await connection.get(SECRET, namespace, secret))
    except ApiError as error:
        if error.status != 404:
            raise
    made = await make_key_pair(names)
    body = {
        "apiVersion": "v1",
        "kind": "Secret",
        "type": "kubernetes.io/tls",
        "metadata": {"name": secret, "namespace": namespace},
        "data": {
            "tls.crt": base64.b64encode(made.certificate).decode(),
            "tls.key": base64.b64encode(made.key).decode(),
        },
    }
    try:
        await connection.create(SECRET, namespace, body)
    except ApiError as error:
        if error.status != 409:
            raise
        return _key_pair_of(await connection.get(SECRET, namespace, secret))  # another replica was faster
    return made


def _key_pair_of(secret: dict[str, Any]) -> KeyPair:
    data = secret.get("data") or {}
    try:
        return KeyPair(base64.b64decode(data["tls.crt"]), base64.b64decode(data["tls.key"]))
    except (KeyError, ValueError) as error:
        raise CertificateError(f"secret {secret['metadata']['name']}: no usable {error}") from None


def read_key_pair(directory: Path) -> KeyPair:
    """Read `tls.crt` and `tls.key` from a directory, such as a mounted TLS Secret. Raises CertificateError."""
    try:
        return KeyPair((directory / "tls.crt").read_bytes(), (directory / "tls.key").read_bytes())
    except OSError as error:
        raise CertificateError(str(error)) from None


def load_key_pair(context: ssl.SSLContext, pair: KeyPair) -> None:
    """Make a context use a certificate for new connections. Raises CertificateError, and then changes nothing."""
    with tempfile.TemporaryDirectory(prefix="ovnbridge-tls-") as directory:
        path = Path(directory, "pair.pem")
        path.touch(mode=0o600)
        path.write_bytes(pair.certificate + b"\n" + pair.key)
        try:
            # OpenSSL replaces the certificate before it finds that the key does not match.
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(path)
            context.load_cert_chain(path)
        except OSError as error:
            raise CertificateError(f"certificate and key cannot be used: {error}") from None
