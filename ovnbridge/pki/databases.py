"""Creates and renews the certificates of the OVN databases, in the controller.

The Secret `kube-ovn-tls` has Kube-OVN's keys `cacert`, `cert` and `key`, and database clients mount it. The CA's key is
in the Secret `ovnbridge-ovn-ca`, which only the controller reads. Mounted Secrets and copies update at different
times, so a renewal never removes a valid CA (`pki/renewal.py`).

A certificate of this CA grants full write access. Nodes get certificates from a separate CA (`pki/signer.py`), which is
stored under the key `nodes` and is trusted by `ovnbridge ovn relay`.

The controller cannot mount a Secret that it has yet to create, so it writes its own copy of the files. The database
pods start without the Secret and wait for it, because the kubelet retries a failed mount with growing delays.

If the databases are in another cluster, `kube-ovn-tls` is a copy of their Secret, and the controller only reads it.
"""

from __future__ import annotations

import asyncio
import base64
import os
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from ovnbridge.former import former_names
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import POD
from ovnbridge.observe.log import logger
from ovnbridge.ovsdb.transport import TlsFiles
from ovnbridge.pki.openssl import DATABASE_CA, CertificateError, make_authority, make_certificate, sign
from ovnbridge.pki.renewal import Step, next_step, trust_bundle
from ovnbridge.pki.serving import SECRET
from ovnbridge.pki.tls import enabled
from ovnbridge.settings import duration

log = logger(__name__)

_TLS_SECRET: Final = "kube-ovn-tls"
_NODES_CA: Final = "ovnbridge-node-ca"
_NODES: Final = "nodes"
_NODES_KEY: Final = "nodes-key"
_MADE: Final = "ovnbridge.io/made"
_TRUSTED_SINCE: Final = "ovnbridge.io/ca-trusted-since"
_VERSION: Final = "ovnbridge.io/certificate"
_READERS: Final = "app in (ovn-central,ovn-ic-controller,ovn-ic-server)"
_NODE_DAYS: Final = "365"
_CHECK_SECONDS: Final = 60.0


class CopyMissing(CertificateError):
    """The administrator has not copied the Secret of the hosted databases yet."""


class Secrets:
    """Reads and writes the Secrets that the controller creates in its namespace."""

    def __init__(self, connection: Connection, namespace: str) -> None:
        self._connection = connection
        self._namespace = namespace

    async def authority(self, name: str) -> dict[str, bytes]:
        """Return a CA's `cacert` and `cakey`, creating the CA if necessary. Raises ApiError, CertificateError."""
        secret = await self.get(name)
        if secret is None:
            secret = await self.put(name, await asyncio.to_thread(make_authority, name), None)
        return _content(secret)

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
        """Store a Secret and return it. After a conflict, return the version that another controller stored.

        The metadata of `old` is kept, because Helm and operators find their Secrets by it.
        """
        metadata: dict[str, Any] = {**(old["metadata"] if old else {}), "name": name, "namespace": self._namespace}
        metadata["annotations"] = {**(metadata.get("annotations") or {}), _MADE: made or _timestamp()}
        body: dict[str, Any] = {
            **(old or {}),
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": metadata,
            "data": {key: base64.b64encode(value).decode() for key, value in content.items()},
        }
        try:
            if old is None:
                return await self._connection.create(SECRET, self._namespace, body)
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
        self._interval = timedelta(seconds=interval) if interval > 0 else None
        """The age at which a certificate of ovnbridge's CA is renewed. None turns all renewal off."""
        self._last_denial = ""
        self._is_copy = os.environ.get("OVN_DB_EXTERNAL", "").lower() == "true"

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
        if self._is_copy:
            copy = await self._copy()
            await asyncio.to_thread(self._write, {name: copy[name] for name in self._files})
            return
        secret = await self._secrets.get(_TLS_SECRET)
        try:
            secret = await self._updated(secret)
        except ApiError as error:
            if secret is None or error.status != 403 or not self._files.keys() <= _content(secret).keys():
                raise
            if error.message != self._last_denial:
                self._last_denial = error.message
                log.warning("permission is missing", feature="renewal of the databases' certificate", error=error)
        content = _content(secret)
        await asyncio.to_thread(self._write, {name: content[name] for name in self._files})

    async def _copy(self) -> dict[str, bytes]:
        """Return the content of the copied Secret. Raises ApiError, and CertificateError if it is incomplete."""
        content = _content(await self._secrets.get(_TLS_SECRET) or {})
        if missing := sorted({*self._files, _NODES, _NODES_KEY} - content.keys()):
            raise CopyMissing(
                f"the Secret {self._namespace}/{_TLS_SECRET} lacks {', '.join(missing)}: "
                "copy it from the namespace of the databases in the management cluster"
            )
        return content

    async def _updated(self, secret: dict[str, Any] | None) -> dict[str, Any]:
        """Take the next step of the renewal, and return the stored Secret."""
        step = await self._next_step(secret) if secret is not None else Step.ISSUE
        if secret is None or step is Step.ISSUE:
            return await self._renew(secret)
        content = _content(secret)
        # Kube-OVN's Secret lacks the nodes' CA, and that CA may have been recreated.
        wanted = {**content, _NODES: (await self.nodes_authority())["cacert"]}
        if step is Step.TRUST_OWN_CA:
            own_ca = (await self._secrets.authority(DATABASE_CA))["cacert"]
            wanted["cacert"] = await asyncio.to_thread(trust_bundle, own_ca, content["cacert"], now=time.time())
            annotations = {**_annotations(secret), _TRUSTED_SINCE: _timestamp()}
            secret = {**secret, "metadata": {**secret["metadata"], "annotations": annotations}}
            log.warning("database CA added", advice=f"refresh every copy of the Secret {_TLS_SECRET}")
        elif wanted == content:
            return secret
        stored = await self._secrets.put(_TLS_SECRET, wanted, secret, made=_issued_at(secret))
        await self._refresh_mounts(stored)
        return stored

    async def _next_step(self, secret: dict[str, Any]) -> Step:
        content = _content(secret)
        if self._interval is None:
            return Step.KEEP if self._files.keys() <= content.keys() else Step.ISSUE
        authority = await self._secrets.get(DATABASE_CA)
        trusted_since = _annotations(secret).get(_TRUSTED_SINCE)
        return await asyncio.to_thread(
            next_step,
            content,
            _content(authority)["cacert"] if authority is not None else b"",
            now=time.time(),
            interval_passed=_age(secret) > self._interval,
            trusted_since=datetime.fromisoformat(trusted_since).timestamp() if trusted_since else None,
        )

    async def nodes_authority(self) -> dict[str, bytes]:
        """Return `cacert` and `cakey` of the nodes' CA. Raises ApiError, CertificateError."""
        if self._is_copy:
            copy = await self._copy()
            return {"cacert": copy[_NODES], "cakey": copy[_NODES_KEY]}
        return await self._secrets.authority(_NODES_CA)

    async def issue(self, request: bytes, _seconds: int) -> bytes:
        """Return a one-year node certificate, followed by the databases' CA. Raises ApiError, CertificateError."""
        certificate = await asyncio.to_thread(sign, await self.nodes_authority(), request, _NODE_DAYS)
        return certificate + Path(self._files["cacert"]).read_bytes()

    async def _renew(self, old: dict[str, Any] | None) -> dict[str, Any]:
        leaves = await asyncio.to_thread(make_certificate, await self._secrets.authority(DATABASE_CA))
        former = _content(old) if old is not None else {}
        leaves["cacert"] = await asyncio.to_thread(
            trust_bundle, leaves["cacert"], former.get("cacert", b""), now=time.time()
        )
        leaves[_NODES] = (await self.nodes_authority())["cacert"]
        log.info("database certificate issued", renewed=old is not None)
        secret = await self._secrets.put(_TLS_SECRET, {**former, **leaves}, old)
        await self._refresh_mounts(secret)
        return secret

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


def _content(secret: dict[str, Any]) -> dict[str, bytes]:
    return {name: base64.b64decode(value) for name, value in (secret.get("data") or {}).items()}


def _annotations(secret: dict[str, Any]) -> dict[str, str]:
    return secret["metadata"].get("annotations") or {}


def _timestamp() -> str:
    return datetime.fromtimestamp(time.time(), UTC).isoformat(timespec="seconds")


def _issued_at(secret: dict[str, Any]) -> str:
    return str(_annotations(secret).get(_MADE) or secret["metadata"]["creationTimestamp"])


def _age(secret: dict[str, Any]) -> timedelta:
    return datetime.now(UTC) - datetime.fromisoformat(_issued_at(secret))


former_names(
    __name__,
    make_authority="ovnbridge.pki.openssl:make_authority",
    make_certificate="ovnbridge.pki.openssl:make_certificate",
    requested_name="ovnbridge.pki.openssl:requested_name",
    sign="ovnbridge.pki.openssl:sign",
)
