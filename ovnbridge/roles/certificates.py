"""The certificates of the OVN databases: made by the controller, and renewed while everything runs.

The Secret `kube-ovn-tls` has Kube-OVN's keys: `cacert`, `cert`, `key`. Whoever speaks with the databases mounts it. The
authority's own key is in another Secret, `ovnbridge-ovn-ca`, that only the controller reads. A renewed certificate is
signed by the same authority: it does not matter that mounted Secrets change at different times on different machines.

Whoever has a certificate of this authority may write everything. Nodes have others, of an authority of their own
(`roles/node_certificates.py`), whose certificate is under the key `nodes`: `ovnbridge ovn relay` lets them in.

The controller itself cannot mount what does not exist yet: it writes the files where its database clients read them.
The databases' pods start without the Secret and wait for it: a kubelet that cannot mount one tries ever more seldom.
"""

from __future__ import annotations

import asyncio
import base64
import os
import re
import subprocess
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from ovnbridge.kube.admission import SECRET, CertificateError
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import POD
from ovnbridge.observe.log import logger
from ovnbridge.ovn.tls import enabled
from ovnbridge.ovsdb.transport import TlsFiles
from ovnbridge.settings import duration

log = logger(__name__)

_LEAVES: Final = "kube-ovn-tls"
_AUTHORITY: Final = "ovnbridge-ovn-ca"
_NODES_AUTHORITY: Final = "ovnbridge-node-ca"
_NODES: Final = "nodes"
_MADE: Final = "ovnbridge.io/made"
_VERSION: Final = "ovnbridge.io/certificate"
_READERS: Final = "app in (ovn-central,ovn-ic-controller)"
_CURVE: Final = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")
_DAYS: Final = "3650"  # as Kube-OVN's; what is renewed in time never comes near it
_NODE_DAYS: Final = "365"
_LOOK_SECONDS: Final = 60.0
_SUBJECT: Final = re.compile(r"^subject=CN=([A-Za-z0-9][A-Za-z0-9._-]{0,63})$", re.MULTILINE)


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
        leaves = await asyncio.to_thread(make_certificate, await self._secrets.authority(_AUTHORITY))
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


def make_authority(name: str = _AUTHORITY) -> dict[str, bytes]:
    """A new authority: `cacert` and `cakey`. Raises CertificateError."""
    with tempfile.TemporaryDirectory(prefix="ovnbridge-ca-") as directory:
        extensions = ("-addext", "keyUsage=critical,keyCertSign,cRLSign")
        files = ("-keyout", "cakey", "-out", "cacert")
        _openssl(
            directory, "req", "-x509", "-new", *_CURVE, "-days", _DAYS, "-subj", f"/CN={name}", *extensions, *files
        )
        return {name: Path(directory, name).read_bytes() for name in ("cacert", "cakey")}


def make_certificate(authority: dict[str, bytes]) -> dict[str, bytes]:
    """`cacert`, and a new `cert` and `key` that it vouches for. Raises CertificateError."""
    with tempfile.TemporaryDirectory(prefix="ovnbridge-cert-") as directory:
        _openssl(directory, "req", "-new", *_CURVE, "-subj", "/CN=ovn", "-keyout", "key", "-out", "request")
        certificate = sign(authority, Path(directory, "request").read_bytes(), _DAYS)
        return {"cacert": authority["cacert"], "cert": certificate, "key": Path(directory, "key").read_bytes()}


def sign(authority: dict[str, bytes], request: bytes, days: str) -> bytes:
    """A certificate for who asks by this request, with the name that it says. Raises CertificateError."""
    with tempfile.TemporaryDirectory(prefix="ovnbridge-cert-") as directory:
        for name, content in {**authority, "request": request}.items():
            Path(directory, name).write_bytes(content)
        signed_by = ("-CA", "cacert", "-CAkey", "cakey", "-CAcreateserial")
        _openssl(directory, "x509", "-req", "-in", "request", *signed_by, "-days", days, "-out", "cert")
        return Path(directory, "cert").read_bytes()


def requested_name(request: bytes) -> str:
    """The name that a request asks for, which must be all that its subject says. Raises CertificateError."""
    with tempfile.TemporaryDirectory(prefix="ovnbridge-cert-") as directory:
        Path(directory, "request").write_bytes(request)
        said = _openssl(directory, "req", "-in", "request", "-verify", "-noout", "-subject", "-nameopt", "RFC2253")
    found = _SUBJECT.search(said)
    if found is None:
        raise CertificateError(f"the request is for {said.strip()!r}, not for CN=NAME alone")
    return found[1]


def _openssl(directory: str, *arguments: str) -> str:
    try:
        done = subprocess.run(["openssl", *arguments], cwd=directory, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise CertificateError("the openssl command is not installed") from None
    if done.returncode:
        raise CertificateError(f"openssl: {done.stderr.strip()}")
    return done.stdout
