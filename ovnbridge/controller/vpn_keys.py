"""Creates the private key of each TenantVPN's gateway, in a Secret. Units have no randomness.

The Secret comes first. The VPN's unit then records the public key on the OvnEip, and names the Secret in the
Deployment. A controller that fails in between leaves an unused Secret. Kubernetes deletes each with the OvnEip.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from ovnbridge import wireguard
from ovnbridge.activity import Work
from ovnbridge.compile.deployment import owner_reference
from ovnbridge.compile.tenants.vpn.workload import NEW_KEYS, SECRET_FIELD, WITHOUT_KEY, secret_name
from ovnbridge.engine.world import World
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.resource import OVN_EIP
from ovnbridge.observe.log import logger
from ovnbridge.pki.serving import SECRET
from ovnbridge.programs import ToolError

log = logger(__name__)

_POLL_SECONDS: Final = 1.0


class VpnKeys:
    """Fills the World table `NEW_KEYS` while `run` runs. `namespace` is that of the gateway pods."""

    def __init__(self, connection: Connection, namespace: str, world: World, wake: Callable[[], None]) -> None:
        self._connection = connection
        self._namespace = namespace
        self._world = world
        self._wake = wake
        self._work = Work("VPN keys", lambda: bool(self._waiting()))

    def _waiting(self) -> list[OvnEip]:
        """Return the OvnEips that record no key yet."""
        eips = (self._world.get("OvnEip", name) for name in self._world.lookup(WITHOUT_KEY.name, ""))
        return [eip for eip in eips if isinstance(eip, OvnEip)]

    async def run(self) -> None:
        """Create keys until cancelled. A failure is repeated."""
        while True:
            waiting = {eip.metadata.uid: eip for eip in self._waiting()}
            for uid in set(self._world.keys(NEW_KEYS)) - waiting.keys():
                self._world.put(NEW_KEYS, uid, None)
            for uid in waiting.keys() - set(self._world.keys(NEW_KEYS)):
                try:
                    self._world.put(NEW_KEYS, uid, await self._create(waiting[uid]))
                    self._wake()
                except (ApiError, ToolError) as error:
                    log.warning("cannot create the key of a VPN", vpn=waiting[uid].metadata.name, error=str(error))
            await asyncio.sleep(_POLL_SECONDS)

    async def _create(self, eip: OvnEip) -> str:
        private = await asyncio.to_thread(wireguard.new_private_key)
        public = await asyncio.to_thread(wireguard.public_key_of, private)
        owner = owner_reference(OVN_EIP, eip.metadata)
        metadata = {"name": secret_name(eip.metadata.name, public), "ownerReferences": [owner]}
        body = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "immutable": True}
        await self._connection.create(SECRET, self._namespace, body | {"stringData": {SECRET_FIELD: private}})
        return public
