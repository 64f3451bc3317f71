"""The certificates of the OVN databases: made by the controller, and renewed while everything runs.

The Secret `kube-ovn-tls` has Kube-OVN's keys: `cacert`, `cert`, `key`. Whoever speaks with the databases mounts it. The
authority's own key is in another Secret, `ovnbridge-ovn-ca`, that only the controller reads. A renewed certificate is
signed by the same authority: it does not matter that mounted Secrets change at different times on different machines.

Whoever has a certificate of this authority may write everything. Nodes have others, of an authority of their own
(`pki/signer.py`), whose certificate is under the key `nodes`: `ovnbridge ovn relay` lets them in.

The controller itself cannot mount what does not exist yet: it writes the files where its database clients read them.
The databases' pods start without the Secret and wait for it: a kubelet that cannot mount one tries ever more seldom.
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

_LEAVES: Final = "kube-ovn-tls"
_NODES_AUTHORITY: Final = "ovnbridge-node-ca"
_NODES: Final = "nodes"
_MADE: Final = "ovnbridge.io/made"
_VERSION: Final = "ovnbridge.io/certificate"
_READERS: Final = "app in (ovn-central,ovn-ic-controller)"
_NODE_DAYS: Final = "365"
_LOOK_SECONDS: Final = 60.0


class Secrets:
    """Those of the controller's namespace that it makes itself."""

    def __init__(self, connection: Connection, namespace: str) -> None:
        self._connection = connection
        self._namespace = namespace

    async def authority(self, name: str) -> dict[str, bytes]:
        """`cacert` and `cakey` of an authority, made when there is none. Raises ApiError, CertificateError."""
        found = await self.get(name)
        if found is None:
            found = await self.put(name, await asyncio.to_thread(make_authority, name), None)
        return {name: base64.b64decode(value) for name, value in found["data"].items()}

    async def get(self, name: str) -> dict[str, Any] | None:
        """A Secret, if there is one. Raises ApiError."""
        try:
            return await self._connection.get(SECRET, self._namespace, name)
        except ApiError as error:
            if error.status == 404:
                return None
            raise

    async def put(
        self, name: str, content: dict[str, bytes], old: dict[str, Any] | None, made: str = ""
    ) -> dict[str, Any]:
        """Store a Secret; when another controller was faster, its content counts."""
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
    """Keeps both Secrets and this process's files; does nothing unless ENABLE_SSL is set."""

    def __init__(self, connection: Connection, namespace: str, files: TlsFiles) -> None:
        self._connection = connection
        self._namespace = namespace
        self._secrets = Secrets(connection, namespace)
        self._files = {"cacert": files.ca_certificate, "cert": files.certificate, "key": files.private_key}
        interval = duration(os.environ.get("KUBE_OVN_TLS_ROTATION_INTERVAL", "") or "8760h")
        self._life = timedelta(seconds=interval) if interval > 0 else timedelta.max

    async def keep(self) -> None:
        """Renew in time, and follow what another controller has renewed, until cancelled."""
        while enabled():
            await asyncio.sleep(_LOOK_SECONDS)
            try:
                await self.ensure()
            except (ApiError, CertificateError) as error:
                log.warning("database certificates not checked or renewed", error=error)

    async def ensure(self) -> None:
        """Make what is missing or old; write the files. Raises ApiError, CertificateError."""
        if not enabled():
            return
        found = await self._secrets.get(_LEAVES)
        if found is None or _age(found) > self._life:
            found = await self._renew(found)
        else:
            content = {name: base64.b64decode(value) for name, value in found["data"].items()}
            nodes = (await self.nodes_authority())["cacert"]
            if content.get(_NODES) != nodes:  # Kube-OVN's Secret has none; the authority's own one may have been lost
                found = await self._secrets.put(_LEAVES, {**content, _NODES: nodes}, found, made=_made(found))
                await self._hand_out(found)
        data = {name: base64.b64decode(found["data"][name]) for name in self._files}
        await asyncio.to_thread(self._write, data)

    async def nodes_authority(self) -> dict[str, bytes]:
        """`cacert` and `cakey` of who signs nodes' certificates. Raises ApiError, CertificateError."""
        return await self._secrets.authority(_NODES_AUTHORITY)

    async def issue(self, request: bytes, _seconds: int) -> bytes:
        """A node's certificate for a year, and that of the databases' authority. Raises ApiError, CertificateError."""
        certificate = await asyncio.to_thread(sign, await self.nodes_authority(), request, _NODE_DAYS)
        return certificate + Path(self._files["cacert"]).read_bytes()

    async def _renew(self, old: dict[str, Any] | None) -> dict[str, Any]:
        leaves = await asyncio.to_thread(make_certificate, await self._secrets.authority(DATABASE_CA))
        leaves[_NODES] = (await self.nodes_authority())["cacert"]
        log.info("database certificate made", renewed=old is not None)
        found = await self._secrets.put(_LEAVES, leaves, old)
        await self._hand_out(found)
        return found

    async def _hand_out(self, secret: dict[str, Any]) -> None:
        """Change the pods that mount the Secret: kubelets then look at it at once, and else after a minute or more."""
        change = {"metadata": {"annotations": {_VERSION: secret["metadata"]["resourceVersion"]}}}
        try:
            for pod in (await self._connection.list(POD, self._namespace, params={"labelSelector": _READERS}))["items"]:
                await self._connection.patch(POD, self._namespace, pod["metadata"]["name"], change)
        except ApiError as error:
            log.warning("database certificate postponed", error=error)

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
