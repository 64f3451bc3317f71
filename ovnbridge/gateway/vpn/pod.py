"""The program in a gateway pod. One of the pods is active: it has the shared addresses, and admits the peers.

**The problem.** A pod that takes over has no session keys, so it cannot read a client's packets. A client starts a new
handshake only after 15 s without an answer.

**The invariant.** A standby knows the endpoint of each peer from the active pod's heartbeats. When it takes over, it
starts the handshakes itself. It repeats them for a while, because OVN may still be moving the addresses.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from pathlib import Path
from typing import Final

import msgspec

from ovnbridge.gateway.common.floating import FloatingAddresses, host_prefixes
from ovnbridge.gateway.common.plan_file import AnnotationFile
from ovnbridge.gateway.nat.election import Heartbeat, decide
from ovnbridge.gateway.vpn import rules
from ovnbridge.gateway.vpn.device import Device, Session
from ovnbridge.gateway.vpn.partners import Partners
from ovnbridge.model import vpn_plan
from ovnbridge.model.vpn_plan import Plan, Report
from ovnbridge.node.linux import interfaces, nft
from ovnbridge.node.linux.commands import SetupError
from ovnbridge.observe.log import logger
from ovnbridge.retry import wait_for_event

log = logger(__name__)

_BEAT_SECONDS: Final = 0.25
_DETECTION_SECONDS: Final = 2.0
_STARTING_SECONDS: Final = 3.0
_SESSIONS_SECONDS: Final = 1.0
_CALLING_SECONDS: Final = 20.0


def prepare() -> None:
    """Turn on forwarding, which needs a privileged container. Nothing passes until there is a plan."""
    nft.load(rules.table(Plan(port=1, own="127.0.0.1", shared=()), "none", "none"))
    interfaces.set_sysctls({"ipv4/ip_forward": "1", "ipv6/conf/all/forwarding": "1"})


async def serve(path: Path, private_key: str) -> None:
    """Apply each plan until cancelled. Raises OSError, after which the kubelet restarts the container."""
    file = AnnotationFile(path, msgspec.json.Decoder(Plan).decode)
    log.info("waiting for the plan: if this lasts, see the conditions of the TenantVPN")
    plan = await file.changed()
    inner = next((one.name for one in interfaces.read().values() if plan.own in one.own), None)
    if inner is None:
        raise SetupError(f"no interface has the address {plan.own}")
    with contextlib.closing(Device(inner, private_key)) as device:
        await _Gateway(plan, inner, device).run(file)


class _Gateway:
    def __init__(self, plan: Plan, inner: str, device: Device) -> None:
        self._plan = plan
        self._inner = inner
        self._device = device
        self._floating = FloatingAddresses(inner)
        self._partners = Partners(plan)
        self._beat = Heartbeat(sender=time.time_ns())
        self._changed = asyncio.Event()
        self._sessions: dict[str, Session] = {}
        self._is_serving = False

    async def run(self, file: AnnotationFile[Plan]) -> None:
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._floating.run())
                tasks.create_task(self._configure())
                tasks.create_task(self._elect())
                tasks.create_task(self._listen())
                while True:
                    await self._follow(await file.changed())
        finally:
            self._partners.send(self._plan, self._beat._replace(active=False, leaving=True))
            self._partners.close()

    async def _follow(self, plan: Plan) -> None:
        if rules.heartbeat_port(plan) != rules.heartbeat_port(self._plan):
            self._partners.close()
            self._partners = Partners(plan)
        self._plan = plan
        self._changed.set()

    async def _elect(self) -> None:
        started = time.monotonic()
        while True:
            heard = self._partners.heard(self._plan, _DETECTION_SECONDS)
            beat = decide(self._beat, heard, starting=time.monotonic() - started < _STARTING_SECONDS)
            if beat.active != self._beat.active:
                log.info("this pod is active" if beat.active else "this pod is the standby")
                self._changed.set()
            self._beat = beat
            self._partners.send(self._plan, beat)
            await asyncio.sleep(_BEAT_SECONDS)

    async def _configure(self) -> None:
        applied: Plan | None = None
        calls_until = 0.0
        admitted: object = None
        while not self._device.has_failed():
            self._changed.clear()
            plan, is_active = self._plan, self._beat.active
            takes_over = is_active and not self._is_serving
            if plan != applied:
                await asyncio.to_thread(nft.load, rules.table(plan, self._inner, self._device.name))
                await asyncio.to_thread(self._device.route, plan.routed)
            if plan != applied or is_active != self._is_serving:
                shared = host_prefixes(plan.shared) if is_active else set()
                await self._floating.follow({self._inner: shared}, moved=takes_over)
            if takes_over:
                calls_until = time.monotonic() + _CALLING_SECONDS
            self._sessions = await asyncio.to_thread(self._device.sessions) if is_active else {}
            self._partners.learn(plan, {key: one.endpoint for key, one in self._sessions.items() if one.handshake})
            calling = self._silent_peers() if is_active and time.monotonic() < calls_until else {}
            if calling or admitted != (plan, is_active, calling):
                await asyncio.to_thread(self._device.admit, plan, is_active=is_active, calling=calling)
            applied, admitted, self._is_serving = plan, (plan, is_active, calling), is_active
            await wait_for_event(self._changed, _SESSIONS_SECONDS)
        raise SetupError("wireguard-go has ended")

    def _silent_peers(self) -> dict[str, str]:
        answering = {key for key, session in self._sessions.items() if session.handshake}
        return {key: endpoint for key, endpoint in self._partners.endpoints.items() if key not in answering}

    async def _listen(self) -> None:
        """The pod is ready when it has had the time to learn the endpoints, so a rollout keeps them."""
        await asyncio.sleep(_STARTING_SECONDS + _DETECTION_SECONDS)
        server = await asyncio.start_server(self._report, "127.0.0.1", vpn_plan.REPORT_PORT)
        await server.serve_forever()

    def _report(self, _: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        handshakes = {vpn_plan.short_key(key): one.handshake for key, one in self._sessions.items() if one.handshake}
        problem = self._floating.problem[:400]
        report = Report(active=self._is_serving, mtu=self._device.mtu, problem=problem, handshakes=handshakes)
        writer.write(vpn_plan.encoded(report).encode())
        writer.close()
