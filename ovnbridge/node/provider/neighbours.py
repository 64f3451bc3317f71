"""Sends the announcements of addresses that OVN omits on an external subnet.

- OVN announces a moved EIP only for IPv4. The agent sends a neighbour advertisement for each IPv6 EIP that arrives on
  its node, so that the physical gateway does not keep the former MAC address.
- A switch with many routers passes them no broadcast (`compile/vpcs/shared_switch.py`). When the physical gateway
  claims its address with another MAC address, the agent repeats that to each router of its node, as unicast.
  It goes on for a minute, because the same fault may move a router, which the agent learns later than the claim.

The controller lists both kinds of `Resident` in an annotation of the Node.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Iterable
from contextlib import ExitStack
from typing import Final, NamedTuple

from ovnbridge.model.external_gateway import RESIDENTS, Resident, Residents, from_text
from ovnbridge.node.cluster import NODES, SUBNETS, ClusterView
from ovnbridge.node.compile import many_routers
from ovnbridge.node.compile.provider_network import PATCH_PORTS, network_and_tag
from ovnbridge.node.linux import claims, commands, packets
from ovnbridge.node.names import localnet_patch_port
from ovnbridge.observe.log import logger
from ovnbridge.retry import wait_for_event

log = logger(__name__)

_PAUSES: Final = (0.0, 1.0, 4.0, 20.0)
"""The seconds before each advertisement. The former node may still answer at first."""
_CLAIM_PAUSES: Final = (1.0, 2.0, 4.0, 8.0, 15.0, 15.0, 15.0)
"""The seconds between the repetitions of a new MAC address."""
_CHECK_SECONDS: Final = 1.0
_SAME_MAC_SECONDS: Final = 60.0
"""A claim with an unchanged MAC address is repeated this rarely."""


class _Link(NamedTuple):
    """A subnet's place on this node. `patch` is the OpenFlow port of the bridge that leads to OVN."""

    subnet: str
    bridge: str
    vlan: int
    patch: int


class Neighbours:
    """Runs one task for each group of new EIPs, and one for each gateway address that it watches."""

    def __init__(self, cluster: ClusterView) -> None:
        self._cluster = cluster
        self._residents: frozenset[Resident] = frozenset()
        self._changed = asyncio.Event()
        cluster.subscribe(self._on_change)

    def _on_change(self, plural: str, key: str) -> None:
        if plural == NODES or (plural == SUBNETS and (not key or key in self._watched_subnets())):
            self._changed.set()

    async def run(self) -> None:
        """Send until cancelled."""
        advertised: set[Resident] = set()
        watchers: dict[tuple[_Link, str], asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as tasks:
            while True:
                self._changed.clear()
                links = self._read_node()
                eips = {resident for resident in self._residents if resident.eip and resident.subnet in links}
                for subnet, new in itertools.groupby(sorted(eips - advertised), lambda resident: resident.subnet):
                    tasks.create_task(self._advertise(links[subnet], set(new)))
                advertised = eips
                gateways = {(link, host) for link in links.values() for host in self._watched_gateways(link)}
                for ended in watchers.keys() - gateways:
                    watchers.pop(ended).cancel()
                for gateway in gateways - watchers.keys():
                    watchers[gateway] = tasks.create_task(self._watch(*gateway))
                needs_links = self._residents or self._watched_subnets()
                await wait_for_event(self._changed, _CHECK_SECONDS if needs_links else None)

    def _watched_subnets(self) -> set[str]:
        """Return the subnets with many routers. A node without any watches too, because a router may move to it."""
        return set(self._cluster.world.lookup(many_routers.MARKED.name, ""))

    def _read_node(self) -> dict[str, _Link]:
        """Update the residents, and return the links of those subnets that are connected."""
        node = self._cluster.node
        listed = from_text(node.metadata.annotation(RESIDENTS), Residents) if node is not None else None
        self._residents = frozenset(listed.entries if listed is not None else ())
        subnets = self._watched_subnets() | {resident.subnet for resident in self._residents}
        return {link.subnet: link for link in map(self._link, subnets) if link is not None}

    def _link(self, name: str) -> _Link | None:
        world = self._cluster.world
        subnet = self._cluster.subnets.get(name)
        vlan = world.get("Vlan", subnet.spec.vlan) if subnet is not None else None
        patch = world.get(PATCH_PORTS, localnet_patch_port(name))
        if vlan is None or not patch:
            return None
        network, tag = network_and_tag(vlan)
        bridge = world.get("ProviderBridge", network)
        return _Link(name, bridge.name, tag, patch) if bridge is not None else None

    def _routers(self, link: _Link) -> list[str]:
        return [resident.mac for resident in self._residents if resident.subnet == link.subnet and not resident.eip]

    def _watched_gateways(self, link: _Link) -> Iterable[str]:
        if link.subnet not in self._watched_subnets():
            return ()
        return filter(None, self._cluster.subnets[link.subnet].spec.gateway.split(","))

    async def _advertise(self, link: _Link, eips: set[Resident]) -> None:
        for pause in _PAUSES:
            await asyncio.sleep(pause)
            frames = [packets.announcement(resident.mac, resident.eip) for resident in eips & self._residents]
            await _send(link, frames, in_port=str(link.patch), action="normal")

    async def _watch(self, link: _Link, gateway: str) -> None:
        while True:
            try:
                await self._repeat_claims(link, gateway)
            except OSError as error:
                log.warning("cannot watch the physical gateway", subnet=link.subnet, error=str(error))
                await asyncio.sleep(10 * _CHECK_SECONDS)

    async def _repeat_claims(self, link: _Link, gateway: str) -> None:
        last_mac = ""
        last_time = 0.0
        with claims.listen(link.bridge, link.vlan, gateway) as sock, ExitStack() as repetitions:
            while True:
                mac = claims.claimed_mac(await asyncio.get_running_loop().sock_recv(sock, claims.FRAME_BYTES), gateway)
                if mac == last_mac and time.monotonic() < last_time + _SAME_MAC_SECONDS:
                    await asyncio.sleep(0.001)  # A socket that always has a frame would block the event loop.
                    continue
                claim = packets.announcement(mac, gateway)
                if mac != last_mac:
                    repetitions.close()
                    repetitions.callback(asyncio.create_task(self._repeat_later(link, claim)).cancel)
                last_mac = mac
                last_time = time.monotonic()
                await self._send_to_routers(link, claim)
                await asyncio.sleep(_CHECK_SECONDS)

    async def _repeat_later(self, link: _Link, claim: bytes) -> None:
        for pause in _CLAIM_PAUSES:
            await asyncio.sleep(pause)
            await self._send_to_routers(link, claim)

    async def _send_to_routers(self, link: _Link, claim: bytes) -> None:
        frames = [packets.mac_bytes(router) + claim[6:] for router in self._routers(link)]
        await _send(link, frames, in_port="controller", action=f"output:{link.patch}")


async def _send(link: _Link, frames: list[bytes], *, in_port: str, action: str) -> None:
    tagged = (packets.with_vlan(frame, link.vlan) for frame in frames)
    lines = [f"packet-out in_port={in_port},packet={frame.hex()},actions={action}" for frame in tagged]
    try:
        if lines:
            await commands.ofctl("bundle", link.bridge, "-", text="\n".join(lines))
    except OSError as error:
        log.warning("cannot announce addresses", subnet=link.subnet, error=str(error))
