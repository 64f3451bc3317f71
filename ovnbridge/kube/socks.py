"""Reaches the API server through a SOCKS5 proxy, such as `ssh -D`. It needs the extra `socks`."""

from __future__ import annotations

import asyncio
from typing import Any

from aiohttp_socks import ProxyConnectionError, ProxyConnector, ProxyError, ProxyTimeoutError


class SocksConnector(ProxyConnector):
    """Raises OSError for the proxy's failures, as other connectors do."""

    async def connect(self, *arguments: Any, **options: Any) -> Any:
        """Return a connection from the pool, or a new one."""
        try:
            return await super().connect(*arguments, **options)
        except (ProxyConnectionError, ProxyError, ProxyTimeoutError, asyncio.IncompleteReadError) as error:
            raise OSError(f"the SOCKS proxy: {error}") from error

    async def _wrap_create_connection(self, *arguments: Any, **options: Any) -> Any:
        """Begin TLS here. aiohttp-socks would verify the URL's host in place of `tls-server-name`."""
        context = options.pop("ssl", None)
        transport, protocol = await super()._wrap_create_connection(*arguments, **options)
        if context:
            loop = asyncio.get_running_loop()
            secured = await loop.start_tls(transport, protocol, context, server_hostname=options["server_hostname"])
            assert secured is not None
            protocol.transport = transport = secured
        return transport, protocol
