"""The CA that signs the nodes' IPsec certificates.

The authority is in Kube-OVN's Secret `ovn-ipsec-ca` (`cacert`, `cakey`), which only the controller reads. Whom nodes
trust is in the ConfigMap of the same name, the present authority first. When the Secret is replaced or deleted, the one
before stays in the ConfigMap for a day: nodes ask for another certificate when all of them know the new one
(`node/ipsec/keys.py`).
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
_BOTH: Final = timedelta(days=1)
_LOOK_SECONDS: Final = 60.0
_DAYS: Final = range(1, 3651)
_USUAL: Final = 730


class TunnelAuthority:
    """Keeps the ConfigMap as the Secret says, and signs."""

    def __init__(self, connection: Connection, namespace: str) -> None:
        self._connection = connection
        self._namespace = namespace
        self._secrets = Secrets(connection, namespace)

    async def keep(self) -> None:
        """Follow the Secret until cancelled."""
        while True:
            try:
                await self.ensure()
            except (ApiError, CertificateError) as error:
                log.warning("IPsec CA not checked or renewed", error=error)
            await asyncio.sleep(_LOOK_SECONDS)

    async def ensure(self) -> dict[str, bytes]:
        """The present authority, which nodes are told of. Raises ApiError, CertificateError."""
        authority = await self._secrets.authority(IPSEC_CA)
        present = "".join(each(authority["cacert"].decode()))
        told = await self._told()
        before = each(told["data"]["cacert"]) if told else []
        if not before or before[0] != present:
            log.info("IPsec CA written", changed=bool(before))
            await self._tell([present, *before[:1]], told)
        elif told and len(before) > 1:
            changed = datetime.fromisoformat(told["metadata"]["annotations"][_CHANGED])
            if datetime.now(UTC) - changed > _BOTH:
                await self._tell([present], told)
        return authority

    async def issue(self, request: bytes, seconds: int) -> bytes:
        """A node's certificate. Raises ApiError, CertificateError."""
        authority = await self.ensure()
        days = min(max(seconds // 86400, _DAYS[0]), _DAYS[-1]) if seconds else _USUAL
        return await asyncio.to_thread(sign, authority, request, str(days))

    async def _told(self) -> dict[str, Any] | None:
        try:
            return await self._connection.get(CONFIG_MAP, self._namespace, IPSEC_CA)
        except ApiError as error:
            if error.status == 404:
                return None
            raise

    async def _tell(self, authorities: list[str], told: dict[str, Any] | None) -> None:
        metadata: dict[str, Any] = {
            "name": IPSEC_CA,
            "namespace": self._namespace,
            "annotations": {_CHANGED: datetime.now(UTC).isoformat(timespec="seconds")},
        }
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"cacert": "".join(authorities)}}
        if told is None:
            await self._connection.create(CONFIG_MAP, self._namespace, body)
        else:
            metadata["resourceVersion"] = told["metadata"]["resourceVersion"]
            await self._connection.replace(CONFIG_MAP, self._namespace, IPSEC_CA, body)
