"""The program in the pod of an egress gateway. It follows the plan file, and reports the pod's readiness."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path
from typing import Final

from ovnbridge.gateway.common import floating
from ovnbridge.gateway.common.plan_file import AnnotationFile
from ovnbridge.gateway.common.restarter import Restarter
from ovnbridge.gateway.common.speaker import BgpSpeaker
from ovnbridge.gateway.egress import namespace, rules
from ovnbridge.gateway.egress.failover import EgressFailover
from ovnbridge.model.egress_plan import READY_PORT, Plan, decode
from ovnbridge.node.linux import interfaces
from ovnbridge.observe.log import logger

log = logger(__name__)

_CHECK_SECONDS: Final = 1.0
_REPAIR_SECONDS: Final = 30.0
"""The kernel removes the routes of a link that goes down, and does not restore them."""


class PlanFile(AnnotationFile[Plan]):
    """The file with an egress gateway's plan."""

    def __init__(self, path: Path) -> None:
        super().__init__(path, decode)


async def prepare(file: PlanFile) -> None:
    """Configure the network namespace and turn on forwarding. The pod is not a next hop until this has ended."""
    log.info("waiting for the plan: if this lasts, see the conditions of the VpcEgressGateway")
    plan = await file.changed()
    links = namespace.links_of(plan)
    namespace.configure(plan, links)
    interfaces.set_sysctls(rules.sysctls(plan, links))
    if plan.failover is not None:  # The controller routes to the pod before the next container has started.
        next_hops = floating.host_prefixes(plan.failover.own.next_hops)
        floating.assign(namespace.interface_on(plan.internal), next_hops, announced=next_hops)


async def serve(file: PlanFile) -> None:
    """Apply each plan until cancelled. Raises OSError, after which the kubelet restarts the container."""
    plan = await file.changed()
    links = namespace.links_of(plan)
    namespace.configure(plan, links)
    failover = EgressFailover(plan, links.internal)
    speaker = BgpSpeaker()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(failover.run())
        tasks.create_task(speaker.run())
        tasks.create_task(_report_readiness(failover, speaker))
        while True:
            failover.follow(plan)
            speaker.announce(plan.bgp, plan.external.addresses)
            with suppress(TimeoutError):
                async with asyncio.timeout(_REPAIR_SECONDS):
                    plan = await file.changed()
            await asyncio.to_thread(namespace.configure, plan, links)


async def _report_readiness(failover: EgressFailover, speaker: BgpSpeaker) -> None:
    """Listen on `READY_PORT` while the uplink works and every BGP session is established."""
    listener = Restarter(_listen)
    logged: list[str] = []
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(listener.run())
        while True:
            down = await speaker.down()
            if down and down != logged:
                log.warning("BGP sessions are not established", neighbours=",".join(down))
            logged = down
            listener.follow(READY_PORT if failover.healthy and not down else None)
            await asyncio.sleep(_CHECK_SECONDS)


async def _listen(port: int) -> None:
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", port)
    await server.serve_forever()
