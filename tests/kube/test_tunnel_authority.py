"""The authority of encrypted tunnels: made once, and replaced so that nodes know the next one before it signs."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from ovnbridge.kube.connection import Connection
from ovnbridge.model.resource import CONFIG_MAP
from ovnbridge.pki import openssl
from ovnbridge.pki.ipsec import TunnelAuthority
from ovnbridge.pki.serving import SECRET
from tests.support.waiting import until

SPACE, NAME = "kube-system", "ovn-ipsec-ca"
DAY = 86400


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


async def test_only_the_last_two_authorities_are_trusted(connection):
    controller = TunnelAuthority(connection, SPACE)
    certificates = []
    for _ in range(3):
        certificates.insert(0, (await controller.ensure())["cacert"].decode())
        await connection.delete(SECRET, SPACE, NAME)
    assert (await connection.get(CONFIG_MAP, SPACE, NAME))["data"]["cacert"] == "".join(certificates[:2])


async def test_the_controller_publishes_the_authority_before_any_request(connection):
    async def is_published():
        return any(found["metadata"]["name"] == NAME for found in (await connection.list(CONFIG_MAP, SPACE))["items"])

    keeping = asyncio.create_task(TunnelAuthority(connection, SPACE).keep())
    try:
        assert await until(is_published)
    finally:
        keeping.cancel()


@pytest.mark.parametrize(("seconds", "days"), [(0, 730), (600, 1), (30 * DAY, 30), (9999 * DAY, 3650)])
async def test_a_certificate_lasts_as_requested_between_a_day_and_ten_years(connection, tmp_path, seconds, days):
    openssl.have_key(tmp_path / "key")
    request = openssl.make_request(tmp_path / "key", "chassis").encode()
    (tmp_path / "signed").write_bytes(await TunnelAuthority(connection, SPACE).issue(request, seconds))
    begins, ends = openssl.validity(tmp_path / "signed")
    assert round((ends - begins) / DAY) == days
