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
