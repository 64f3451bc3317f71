"""Reads the ConfigMaps of unsupported features into the World, so that `compile/unsupported.py` reports them.

A field selector can name only one ConfigMap, and a watch without one would cache all ConfigMaps of the cluster. The
controller therefore polls these few.
"""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.kube import ConfigMap
from ovnbridge.model.resource import CONFIG_MAP
from ovnbridge.model.unsupported import CONFIG_MAPS
from ovnbridge.observe.log import logger
from ovnbridge.reactor import KubeSource

log = logger(__name__)

_SECONDS: Final = 60.0
_GATEWAY_NAMESPACE: Final = "kube-system"
"""Default of `--external-gateway-config-ns`. Setting that flag causes a warning of its own."""


async def read(connection: Connection, source: KubeSource, namespace: str) -> None:
    """Read each ConfigMap once, in the controller's `namespace` and in kube-system."""
    for space in dict.fromkeys((namespace, _GATEWAY_NAMESPACE)):
        for name in CONFIG_MAPS:
            try:
                found = msgspec.convert(await connection.get(CONFIG_MAP, space, name), ConfigMap)
            except ApiError as error:
                if error.status != 404:
                    log.debug("cannot read a ConfigMap", configmap=f"{space}/{name}", error=error.message)
                    continue
                found = None
            source.apply(CONFIG_MAP, f"{space}/{name}", found)


async def poll(connection: Connection, source: KubeSource, namespace: str) -> None:
    """Read the ConfigMaps every minute until cancelled."""
    while True:
        await read(connection, source, namespace)
        await asyncio.sleep(_SECONDS)
