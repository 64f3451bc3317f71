"""Creates and renews the certificates of the OVN databases, in the controller.

The Secret `kube-ovn-tls` has Kube-OVN's keys `cacert`, `cert` and `key`, and database clients mount it. The CA's key is
in the Secret `ovnbridge-ovn-ca`, which only the controller reads. Renewal keeps the CA, so it does not matter that
mounted Secrets update at different times on different hosts.

A certificate of this CA grants full write access. Nodes get certificates from a separate CA (`pki/signer.py`), which is
stored under the key `nodes` and is trusted by `ovnbridge ovn relay`.

The controller cannot mount a Secret that it has yet to create, so it writes its own copy of the files. The database
pods start without the Secret and wait for it, because the kubelet retries a failed mount with growing delays.
"""

from __future__ import annotations

import asyncio
import base64
import os
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import POD
from ovnbridge.observe.log import logger
from ovnbridge.ovsdb.transport import TlsFiles
from ovnbridge.pki.openssl import DATABASE_CA, CertificateError
from ovnbridge.pki.openssl import make_authority as make_authority
from ovnbridge.pki.openssl import make_certificate as make_certificate
from ovnbridge.pki.openssl import requested_name as requested_name
from ovnbridge.pki.openssl import sign as sign
from ovnbridge.pki.serving import SECRET
from ovnbridge.pki.tls import enabled
from ovnbridge.settings import duration

log = logger(__name__)

_TLS_SECRET: Final = "kube-ovn-tls"
_NODES_CA: Final = "ovnbridge-node-ca"
_NODES: Final = "nodes"
_MADE: Final = "ovnbridge.io/made"
_VERSION: Final = "ovnbridge.io/certificate"
_READERS: Final = "app in (ovn-central,ovn-ic-controller,ovn-ic-server)"
_NODE_DAYS: Final = "365"
_CHECK_SECONDS: Final = 60.0


class Secrets:
    """Reads and writes the Secrets that the controller creates in its namespace."""

    def __init__(self, connection: Connection, namespace: str) -> None:
        self._connection = connection
        self._namespace = namespace

    async def authority(self, name: str) -> dict[str, bytes]:
        """Return a CA's `cacert` and `cakey`, creating the CA if necessary. Raises ApiError, CertificateError."""
        found = await self.get(name)
        if found is None:
            found = await self.put(name, await asyncio.to_thread(make_authority, name), None)
        return {name: base64.b64decode(value) for name, value in found["data"].items()}

    async def get(self, name: str) -> dict[str, Any] | None:
        """Return a Secret, or None if it does not exist. Raises ApiError."""
        try:
            return await self._connection.get(SECRET, self._namespace, name)
        except ApiError as error:
            if error.status == 404:
                return None
            raise

    async def put(
        self, name: str, content: dict[str, bytes], old: dict[str, Any] | None, made: str = ""
    ) -> dict[str, Any]:
        """Store a Secret and return it. After a conflict, return the version that another controller stored."""
        made = made or datetime.now(UTC).isoformat(timespec="seconds")
        body: dict[str, Any] = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": name, "namespace": self._namespace, "annotations": {_MADE: made}},
            "data": {key: base64.b64encode(value).decode() for key, value in content.items()},
        }
        try:
            if old is None:
                return await self._connection.create(SECRET, self._namespace, body)
            body["metadata"]["resourceVersion"] = old["metadata"]["resourceVersion"]
            return await self._connection.replace(SECRET, self._namespace, name, body)
        except ApiError as error:
            if error.status != 409:
                raise
            return await self._connection.get(SECRET, self._namespace, name)


class DatabaseCertificates:
    """Maintains the Secrets and this process's TLS files. Does nothing unless ENABLE_SSL is true."""

    def __init__(self, connection: Connection, namespace: str, files: TlsFiles) -> None:
        self._connection = connection
        self._namespace = namespace
        self._secrets = Secrets(connection, namespace)
        self._files = {"cacert": files.ca_certificate, "cert": files.certificate, "key": files.private_key}
        interval = duration(os.environ.get("KUBE_OVN_TLS_ROTATION_INTERVAL", "") or "8760h")
        self._life = timedelta(seconds=interval) if interval > 0 else timedelta.max

    async def keep(self) -> None:
        """Renew the certificate when it is due, and pick up other controllers' renewals, until cancelled."""
        while enabled():
            await asyncio.sleep(_CHECK_SECONDS)
            try:
                await self.ensure()
            except (ApiError, CertificateError) as error:
                log.warning("database certificates not checked or renewed", error=error)

    async def ensure(self) -> None:
        """Create or renew the certificate if necessary, and write the files. Raises ApiError, CertificateError."""
        if not enabled():
            return
        found = await self._secrets.get(_TLS_SECRET)
        if found is None or _age(found) > self._life:
            found = await self._renew(found)
        else:
            content = {name: base64.b64decode(value) for name, value in found["data"].items()}
            nodes = (await self.nodes_authority())["cacert"]
            if content.get(_NODES) != nodes:  # Kube-OVN's Secret lacks it, or the nodes' CA was recreated
                found = await self._secrets.put(_TLS_SECRET, {**content, _NODES: nodes}, found, made=_made(found))
                await self._refresh_mounts(found)
        data = {name: base64.b64decode(found["data"][name]) for name in self._files}
        await asyncio.to_thread(self._write, data)

    async def nodes_authority(self) -> dict[str, bytes]:
        """Return `cacert` and `cakey` of the nodes' CA. Raises ApiError, CertificateError."""
        return await self._secrets.authority(_NODES_CA)

    async def issue(self, request: bytes, _seconds: int) -> bytes:
        """Return a one-year node certificate, followed by the databases' CA. Raises ApiError, CertificateError."""
        certificate = await asyncio.to_thread(sign, await self.nodes_authority(), request, _NODE_DAYS)
        return certificate + Path(self._files["cacert"]).read_bytes()

    async def _renew(self, old: dict[str, Any] | None) -> dict[str, Any]:
        leaves = await asyncio.to_thread(make_certificate, await self._secrets.authority(DATABASE_CA))
        leaves[_NODES] = (await self.nodes_authority())["cacert"]
        log.info("database certificate issued", renewed=old is not None)
        found = await self._secrets.put(_TLS_SECRET, leaves, old)
        await self._refresh_mounts(found)
        return found

    async def _refresh_mounts(self, secret: dict[str, Any]) -> None:
        """Annotate the pods that mount the Secret, so that the kubelet refreshes it now and not after a minute."""
        change = {"metadata": {"annotations": {_VERSION: secret["metadata"]["resourceVersion"]}}}
        try:
            for pod in (await self._connection.list(POD, self._namespace, params={"labelSelector": _READERS}))["items"]:
                await self._connection.patch(POD, self._namespace, pod["metadata"]["name"], change)
        except ApiError as error:
            log.warning("cannot trigger the refresh of the database certificate in pods", error=error)

    def _write(self, data: dict[str, bytes]) -> None:
        for name, content in data.items():
            path = Path(self._files[name])
            if path.exists() and path.read_bytes() == content:
                continue
            path.parent.mkdir(parents=True, exist_ok=True)
            new = path.with_name(f".{path.name}.new")
            new.write_bytes(content)
            new.chmod(0o600)
            new.replace(path)


def _made(secret: dict[str, Any]) -> str:
    metadata = secret["metadata"]
    return str((metadata.get("annotations") or {}).get(_MADE) or metadata["creationTimestamp"])


def _age(secret: dict[str, Any]) -> timedelta:
    return datetime.now(UTC) - datetime.fromisoformat(_made(secret))
