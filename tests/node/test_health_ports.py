"""The responses to external load balancers, in kube-proxy's format (pkg/proxy/healthcheck of Kubernetes)."""

from __future__ import annotations

import asyncio
import socket

from aiohttp import ClientError, ClientSession, TCPConnector

from ovnbridge.engine.desired import DesiredStore, UnitKey
from ovnbridge.engine.items import Item
from ovnbridge.node.compile.rows import health_port
from ovnbridge.node.dataplane.health_ports import HealthPorts
from ovnbridge.node.dataplane.reconciler import Reconciler


async def answer(session: ClientSession, port: int, path: str = "/") -> tuple[int, str, object]:
    """Status, weight and body."""
    try:
        async with session.get(f"http://127.0.0.1:{port}{path}") as got:
            weight = got.headers.get("X-Load-Balancing-Endpoint-Weight", "")
            return got.status, weight, await got.json(content_type=None)
    except ClientError:
        return 0, "", None


async def test_load_balancers_learn_who_has_endpoints() -> None:
    with socket.socket() as taken, socket.socket() as other:
        for found in (taken, other):
            found.bind(("", 0))
        port, later = other.getsockname()[1], taken.getsockname()[1]
        other.close()
        taken.listen()
        desired, ports = DesiredStore(), HealthPorts()
        reconciler = Reconciler(ports, desired, lambda table, row: True, always_read=True)

        async def want(*items: Item) -> None:
            desired.set(UnitKey("unit", ""), items)
            reconciler.touch(desired.take_touched().rows)
            await asyncio.wait_for(reconciler.settled.wait(), 10)

        async with ClientSession(connector=TCPConnector(force_close=True)) as session, asyncio.timeout(30):
            running = asyncio.create_task(reconciler.run())
            await want(health_port(port, "shop/web", 2), health_port(later, "", 1))
            service = {"namespace": "shop", "name": "web"}
            reported = {"service": service, "localEndpoints": 2, "serviceProxyHealthy": True}
            assert await answer(session, port) == (200, "2", reported)
            assert list(reconciler.problems) == [("HealthPort", str(later))], "somebody else has it"
            taken.close()
            while (await answer(session, later, "/healthz"))[0] != 200:
                await asyncio.sleep(0.05)
            await want(health_port(port, "shop/web", 0), health_port(later, "", 0))
            assert await answer(session, port) == (503, "0", reported | {"localEndpoints": 0})
            assert [(await answer(session, later, path))[0] for path in ("/healthz", "/livez")] == [503, 200]
            await want()
            assert [(await answer(session, gone))[0] for gone in (port, later)] == [0, 0]
            running.cancel()
        await ports.close()
