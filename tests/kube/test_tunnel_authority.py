"""The authority of encrypted tunnels: made once, and replaced so that nodes know the next one before it signs."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta

from ovnbridge.kube.connection import Connection
from ovnbridge.model.resource import CONFIG_MAP
from ovnbridge.pki.ipsec import TunnelAuthority
from ovnbridge.pki.serving import SECRET

SPACE, NAME = "kube-system", "ovn-ipsec-ca"


async def test_a_deleted_authority_is_replaced_and_stays_trusted_for_a_day(connection: Connection) -> None:
    async def trusted() -> str:
        return str((await connection.get(CONFIG_MAP, SPACE, NAME))["data"]["cacert"])

    controllers = [TunnelAuthority(connection, SPACE) for _ in range(2)]
    first, same = await asyncio.gather(*(one.ensure() for one in controllers))
    assert first == same
    assert await trusted() == first["cacert"].decode()

    await connection.delete(SECRET, SPACE, NAME)
    second = await controllers[1].ensure()
    assert second != first
    assert await trusted() == second["cacert"].decode() + first["cacert"].decode()
    await controllers[0].ensure()
    assert first["cacert"].decode() in await trusted()

    yesterday = (datetime.now(UTC) - timedelta(days=1, minutes=1)).isoformat()
    await connection.patch(CONFIG_MAP, SPACE, NAME, {"metadata": {"annotations": {"ovnbridge.io/changed": yesterday}}})
    await controllers[0].ensure()
    assert await trusted() == second["cacert"].decode()
