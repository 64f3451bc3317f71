"""Manages the CA that signs the nodes' IPsec certificates.

The CA is in Kube-OVN's Secret `ovn-ipsec-ca` (`cacert`, `cakey`), which only the controller reads. The ConfigMap of the
same name has the nodes' trust bundle, with the current CA first. If the Secret is replaced or deleted, the previous
CA stays in the bundle for a day, while nodes obtain new certificates (`node/ipsec/keys.py`).
"""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import CONFIG_MAP
from ovnbridge.observe.log import logger
from ovnbridge.pki.databases import Secrets
from ovnbridge.pki.openssl import CertificateError, each, sign
from ovnbridge.pki.requests import IPSEC_CA

log = logger(__name__)

_CHANGED: Final = "ovnbridge.io/changed"
_OVERLAP: Final = timedelta(days=1)
_CHECK_SECONDS: Final = 60.0
_DAYS: Final = range(1, 3651)
_DEFAULT_DAYS: Final = 730


class TunnelAuthority:
    """Keeps the trust bundle in step with the CA's Secret, and signs IPsec certificates."""

    def __init__(self, connection: Connection, namespace: str) -> None:
        self._connection = connection
        self._namespace = namespace
        self._secrets = Secrets(connection, namespace)

    async def keep(self) -> None:
        """Check the Secret and the trust bundle once a minute, until cancelled."""
        while True:
            try:
                await self.ensure()
            except (ApiError, CertificateError) as error:
                log.warning("IPsec CA not checked or renewed", error=error)
            await asyncio.sleep(_CHECK_SECONDS)

    async def ensure(self) -> dict[str, bytes]:
        """Return the current CA, after publishing it in the trust bundle. Raises ApiError, CertificateError."""
        authority = await self._secrets.authority(IPSEC_CA)
        present = "".join(each(authority["cacert"].decode()))
        bundle = await self._read_bundle()
        before = each(bundle["data"]["cacert"]) if bundle else []
        if not before or before[0] != present:
            log.info("IPsec CA written", changed=bool(before))
            await self._write_bundle([present, *before[:1]], bundle)
        elif bundle and len(before) > 1:
            changed = datetime.fromisoformat(bundle["metadata"]["annotations"][_CHANGED])
            if datetime.now(UTC) - changed > _OVERLAP:
                await self._write_bundle([present], bundle)
        return authority

    async def issue(self, request: bytes, seconds: int) -> bytes:
        """Sign a node's request. Raises ApiError, CertificateError."""
        authority = await self.ensure()
        days = min(max(seconds // 86400, _DAYS[0]), _DAYS[-1]) if seconds else _DEFAULT_DAYS
        return await asyncio.to_thread(sign, authority, request, str(days))

    async def _read_bundle(self) -> dict[str, Any] | None:
        try:
            return await self._connection.get(CONFIG_MAP, self._namespace, IPSEC_CA)
        except ApiError as error:
            if error.status == 404:
                return None
            raise

    async def _write_bundle(self, authorities: list[str], bundle: dict[str, Any] | None) -> None:
        metadata: dict[str, Any] = {
            "name": IPSEC_CA,
            "namespace": self._namespace,
            "annotations": {_CHANGED: datetime.now(UTC).isoformat(timespec="seconds")},
        }
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"cacert": "".join(authorities)}}
        if bundle is None:
            await self._connection.create(CONFIG_MAP, self._namespace, body)
        else:
            metadata["resourceVersion"] = bundle["metadata"]["resourceVersion"]
            await self._connection.replace(CONFIG_MAP, self._namespace, IPSEC_CA, body)
