"""The program in the pod of a NAT gateway. The node agent configures it through an abstract Unix socket."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from typing import Final

from msgspec.structs import replace

from ovnbridge.gateway.common.floating import host_prefixes
from ovnbridge.gateway.common.speaker import BgpSpeaker
from ovnbridge.gateway.nat.failover import NatFailover
from ovnbridge.model import address
from ovnbridge.model.egress_plan import Bgp, Side
from ovnbridge.model.nat_gateway import SOCKET, ReplicaConfig, ReplicaStatus, decode, encode
from ovnbridge.node.linux import interfaces
from ovnbridge.observe.log import logger

log = logger(__name__)

_MAX_CONFIG_BYTES: Final = 1 << 24


class Program:
    """Starts its tasks with the first configuration. They keep running without the agent."""

    def __init__(self, tasks: asyncio.TaskGroup) -> None:
        self._tasks = tasks
        self._own_addresses: tuple[str, ...] | None = None
        """The addresses that a CNI plug-in gave to the external interface."""
        self._failover: NatFailover | None = None
        self._speaker = BgpSpeaker()
        self._lock = asyncio.Lock()

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Read one configuration, apply it, and reply with the status."""
        with contextlib.closing(writer), contextlib.suppress(OSError, ValueError):
            config = decode((await reader.readline()).decode(), ReplicaConfig)
            try:
                async with self._lock:
                    status = await self._follow(config) if config else ReplicaStatus(problem="invalid configuration")
            except (OSError, KeyError) as error:
                status = ReplicaStatus(problem=f"cannot use its interfaces: {error}")
            writer.write(f"{encode(status)}\n".encode())
            await writer.drain()

    async def _follow(self, config: ReplicaConfig) -> ReplicaStatus:
        """Apply a configuration to the failover and to BGP. A BGP problem is only a warning."""
        plan = config.plan
        if self._own_addresses is None:
            self._start(config)
        addresses = self._own_addresses or ()
        if (self._failover is None) != (plan.failover is None):
            return ReplicaStatus(problem="the number of replicas has changed: delete the pod")
        status = ReplicaStatus(active=True)
        if self._failover is not None:
            default_routes = (route for route in plan.routes if route.cidr.endswith("/0"))
            gateways = tuple(route.via for route in default_routes if not route.inner)
            self._failover.uplink.follow(Side(addresses=addresses, cidrs=(), gateways=gateways))
            await self._failover.follow(config)
            status = self._failover.status()
        try:
            # Both replicas announce next hops that the active one has, so a failover needs no change in BGP.
            self._speaker.announce(bgp_of(config, addresses), plan.failover.next_hops if plan.failover else addresses)
        except ValueError as error:
            return replace(status, warning=f"cannot use bgpSpeaker: {error}")
        down = () if status.warning else await self._speaker.down()
        if down:
            advice = f"check that the router accepts {' and '.join(addresses)}"
            return replace(status, warning=f"no BGP session with {', '.join(down)}: {advice}")
        return status

    def _start(self, config: ReplicaConfig) -> None:
        addresses = tuple(interfaces.read()[config.outer].own)
        if config.plan.failover is not None:
            self._failover = NatFailover(config)
            self._tasks.create_task(self._failover.run())
        self._tasks.create_task(self._speaker.run())
        self._own_addresses = addresses


def bgp_of(config: ReplicaConfig, own: tuple[str, ...]) -> Bgp | None:
    """Return the speaker's settings for a pod with these external addresses. Raises ValueError."""
    if config.plan.speaker is None:
        return None
    if not own:
        raise ValueError("the pod has no own external address")
    v4, v6 = address.split(",".join(own))
    id_from_v6 = ".".join(str(1 + byte % 223) for byte in hashlib.sha256(v6.encode()).digest()[:4])
    router_id = config.plan.speaker.router_id or v4 or id_from_v6
    prefixes = tuple(sorted(host_prefixes(config.announced)))
    bgp = replace(config.plan.speaker, router_id=router_id, prefixes=prefixes)
    bgp.validate()
    return bgp


async def serve() -> None:
    """Serve the agent until cancelled."""
    async with asyncio.TaskGroup() as tasks:
        server = await asyncio.start_unix_server(Program(tasks).answer, SOCKET, limit=_MAX_CONFIG_BYTES)
        log.info("waiting for the node agent: if this lasts, see the events of the VpcNatGateway")
        await server.serve_forever()
