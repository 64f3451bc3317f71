"""The names that 0.2.0 had in `egress`, `nat_replica` and `node.nat_gateway`, and that `gateway` has in another form.

`modules.py` resolves the former modules to this one. ovnbridge itself does not use it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Any

from ovnbridge.gateway.common import floating
from ovnbridge.gateway.common.speaker import BgpSpeaker
from ovnbridge.gateway.egress import election, namespace, rules
from ovnbridge.gateway.egress.failover import EgressFailover
from ovnbridge.gateway.nat import heartbeats, sandbox
from ovnbridge.gateway.nat.failover import NatFailover
from ovnbridge.gateway.nat.pod import bgp_of
from ovnbridge.gateway.nat.wanted import Interfaces, Wanted
from ovnbridge.model.egress_plan import Plan, Side
from ovnbridge.model.nat_gateway import ReplicaConfig
from ovnbridge.node.linux import commands, packets
from ovnbridge.node.linux import interfaces as linux_interfaces
from ovnbridge.observe.log import logger

log = logger(__name__)

ETHER_TYPE = heartbeats.ETHER_TYPE
Duty = election.Assignment
Peer = election.Peer
duty = election.assign
encode = heartbeats.encode
decode = heartbeats.decode


class Holder(EgressFailover):
    def __init__(self, plan: Plan) -> None:
        super().__init__(plan, namespace.interface_on(plan.internal).name)


async def find_links(plan: Plan) -> rules.Links:
    return namespace.links_of(plan)


async def configure(plan: Plan, links: rules.Links) -> None:
    await asyncio.to_thread(namespace.configure, plan, links)


def enable_forwarding(plan: Plan, links: rules.Links) -> None:
    linux_interfaces.set_sysctls(rules.sysctls(plan, links))


async def hold(plan: Plan, next_hops: Collection[str]) -> tuple[str, str]:
    interface = namespace.interface_on(plan.internal)
    linux_interfaces.set_floating(interface, floating.host_prefixes(next_hops))
    return interface.name, interface.mac


async def announce(link: str, mac: str, next_hops: Collection[str]) -> None:
    await asyncio.to_thread(packets.announce, "", link, mac, next_hops)


class Announcer(BgpSpeaker):
    def __init__(self, plan: Plan) -> None:
        super().__init__()
        self.follow(plan)

    def follow(self, plan: Plan) -> None:
        self.announce(plan.bgp, plan.external.addresses)


def plan_of(order: ReplicaConfig, own: tuple[str, ...]) -> Plan | None:
    side = Side(addresses=order.plan.failover.next_hops if order.plan.failover else own, cidrs=(), gateways=())
    return Plan(internal=side, external=side, bgp=bgp) if (bgp := bgp_of(order, own)) else None


class Speaker(BgpSpeaker):
    def __init__(self, own: tuple[str, ...]) -> None:
        super().__init__()
        self._own = own

    def follow(self, order: ReplicaConfig) -> None:
        self.announce(bgp_of(order, self._own), order.plan.failover.next_hops if order.plan.failover else self._own)

    async def warning(self) -> str:
        down = ", ".join(await self.down())
        return down and f"no BGP session with {down}: check that the router accepts {' and '.join(self._own)}"


class Replica:
    def __init__(self, order: ReplicaConfig) -> None:
        self._failover = NatFailover(order)

    async def follow(self, order: ReplicaConfig) -> None:
        await self._failover.follow(order)

    def standing(self) -> Any:
        return self._failover.status()

    async def run(self, outside: Side) -> None:
        self._failover.uplink.follow(outside)
        await self._failover.run()


class Heartbeats(heartbeats.Heartbeats):
    def mac(self, link: str) -> str:
        return packets.mac_text(self._sockets[link].getsockname()[4])


def links() -> dict[str, Any]:
    names = linux_interfaces.read()
    return {link["ifname"]: link for link in commands.listing("ip", "-j", "address") if link["ifname"] in names}


def interfaces(present: dict[str, Any], lan: tuple[str, ...], outer: str) -> Interfaces:
    addresses = {name: [entry.get("local") for entry in link["addr_info"]] for name, link in present.items()}
    return sandbox.find_interfaces(addresses, lan, outer)


def own_addresses(link: dict[str, Any]) -> tuple[str, ...]:
    entries = (entry for entry in link["addr_info"] if entry.get("scope") == "global")
    return tuple(entry["local"] for entry in entries if entry.get("metric") != linux_interfaces.FLOATING_METRIC)


def set_addresses(addresses: set[str], link: dict[str, Any], *, again: bool = False) -> None:
    interface = linux_interfaces.read()[link["ifname"]]
    floating.assign(interface, addresses, announced=addresses if again else addresses - interface.floating)


def set_routes(wanted: Wanted, names: Interfaces) -> None:
    present = linux_interfaces.read()
    sandbox.set_routes(wanted, present[names.inner], present[names.outer])


def set_sysctls(names: Interfaces, *, failover: bool) -> None:
    linux_interfaces.set_sysctls(sandbox.sysctls(names, failover=failover))
