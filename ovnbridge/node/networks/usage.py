"""Collects the traffic of each custom VPC through each of its exits, and exports it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from ovnbridge.engine.reader import Reader
from ovnbridge.model.cluster_access import link_switch
from ovnbridge.model.network_limits import meter_name
from ovnbridge.node.compile import networks
from ovnbridge.node.compile.access import links
from ovnbridge.node.compile.access import usage as on_link
from ovnbridge.node.compile.access.usage import ADMITTED, ATTEMPTS, EGRESS, INGRESS
from ovnbridge.node.compile.networks import Network
from ovnbridge.node.compile.options import options
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.networks import openflow, upcalls, zones
from ovnbridge.node.networks.totals import NO_TOTAL, Reading, Series, Totals
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.observe.log import logger
from ovnbridge.observe.metrics import Metrics

log = logger(__name__)

_SECONDS: Final = 10.0
"""A source that vanishes takes at most this much of its traffic with it."""
_FILE: Final = "ovnbridge-usage.json"
_LABELS: Final = ("node_name", "vpc", "network", "direction", "exit", "via")
_REFUSED: Final = "refused"
_DROPS: Final = "drops"
"""The unit of the packets that a limit has dropped. `via` has the limit's name."""
_FAMILIES: Final = {
    "bytes": ("ovnbridge_network_bytes_total", "Bytes of the IP packets that have passed an exit of a VPC"),
    "packets": ("ovnbridge_network_packets_total", "Packets that have passed an exit of a VPC"),
    _REFUSED: ("ovnbridge_network_refused_connections_total", "Attempts to connect that were refused at a VPC's link"),
}
_OPENED_BY: Final = {on_link.NODE: EGRESS, on_link.CLUSTER: EGRESS, on_link.INBOUND: INGRESS}


class Usage:
    """Reads the counters periodically and for each scrape. `met` gets a VPC and a limit that has dropped packets."""

    def __init__(
        self, *, machine: Machine, switch: LocalSwitch, directories: Sequence[Path], met: Callable[[Network, str], None]
    ) -> None:
        self._machine = machine
        self._switch = switch
        self._directories = directories
        self._met = met
        self._totals = Totals(directories[0] / _FILE)
        self._reading = asyncio.Lock()
        self._problem = ""

    async def run(self) -> None:
        """Collect until cancelled."""
        while True:
            await asyncio.sleep(_SECONDS)
            await self._collect()

    async def publish(self, metrics: Metrics) -> None:
        """Collect, and replace the samples. Those of a link begin at 0, so that `rate` sees the first increase."""
        await self._collect()
        known = self._machine.ask(networks.all_networks)
        of_links = (reading.series for reading in self._of_links({}))
        unused = (one._replace(unit=_REFUSED) if one.unit == ATTEMPTS else one for one in of_links)
        totals = dict.fromkeys(unused, 0) | self._totals.values
        for unit, (name, doc) in _FAMILIES.items():
            samples = [
                ((self._machine.node_name, *labels_of(known[one.vpc]), one.direction, one.exit, one.via), value)
                for one, value in totals.items()
                if one.unit == unit and one.vpc in known
            ]
            await metrics.family(name, doc, _LABELS, samples, kind="counter")

    async def _collect(self) -> None:
        """A round that fails changes nothing. Without some of its sources, the next would count those again."""
        if not (self._machine.rules.settled.is_set() and self._switch.ready):
            return
        async with self._reading:
            known = self._machine.ask(networks.all_networks)
            try:
                readings = await self._read(known)
                grown = self._totals.add(readings)
                self._add_refusals(grown)
                self._totals.save(known.__contains__)
            except OSError as error:
                if str(error) != self._problem:
                    log.warning("cannot read the usage of VPCs", error=error)
                self._problem = str(error)
                return
            self._problem = ""
            for series in sorted(grown):
                if series.unit == _DROPS:
                    self._met(known[series.vpc], series.via)

    async def _read(self, known: Mapping[str, Network]) -> list[Reading]:
        numbers = zones.numbers(self._switch.integration_ids()) if known else {}
        here = {vpc: network for vpc, network in known.items() if f"{vpc}_dnat" in numbers}
        if not here and not self._totals.values:
            return []
        counters = await self._machine.nftables.counters()
        readings = [*self._of_links(counters), *self._of_routers(await openflow.crossings(numbers), known)]
        limited = [vpc for vpc, network in here.items() if network.limits is not None]
        drops = await openflow.meter_drops(self._directories) if limited else {}
        for vpc in limited:
            throttled, _ = counters.get(upcalls.counter_name(vpc), (0, 0))
            by_limit = {"controlPackets": drops.get(meter_name(vpc), 0), "upcalls": throttled}
            readings += (Reading(f"{vpc} {name}", Series(vpc, _DROPS, via=name), n) for name, n in by_limit.items())
        return readings

    def _of_links(self, counters: Mapping[str, tuple[int, int]]) -> Iterator[Reading]:
        for vpc, way in links.ways(Reader(self._machine.engine)).items():
            for exit_name, opener in _OPENED_BY.items():
                for what in (EGRESS, INGRESS, ATTEMPTS, ADMITTED):
                    name = on_link.counter_name(way, exit_name, what)
                    packets, size = counters.get(name, (0, 0))
                    if what in (EGRESS, INGRESS):
                        yield from _traffic(name, Series(vpc, "", what, exit_name), packets, size)
                    else:
                        yield Reading(name, Series(vpc, what, opener, exit_name), packets)
            name = on_link.counter_name(way, on_link.NODE, on_link.OVER_LIMIT)
            _, limit = self._machine.ask(on_link.link_limit, vpc)
            yield Reading(name, Series(vpc, _DROPS, via=limit) if limit else NO_TOTAL, counters.get(name, (0, 0))[0])

    def _of_routers(self, crossings: Iterable[openflow.Crossing], known: Mapping[str, Network]) -> Iterator[Reading]:
        for one in crossings:
            network = known.get(one.datapath)
            if network is None or one.neighbour in (*network.subnets, link_switch(network.vpc)):
                yield from _traffic(one.flow, NO_TOTAL, one.packets, one.bytes)
                continue
            is_router = one.neighbour in known or one.neighbour == self._machine.ask(_cluster_router)
            exit_name = "peering" if is_router else "external"
            series = Series(network.vpc, "", EGRESS if one.is_leaving else INGRESS, exit_name, one.neighbour)
            yield from _traffic(one.flow, series, one.packets, one.bytes)

    def _add_refusals(self, grown: Iterable[Series]) -> None:
        values = self._totals.values
        for series in grown:
            if series.unit == ATTEMPTS:
                refused = series._replace(unit=_REFUSED)
                count = values[series] - values.get(series._replace(unit=ADMITTED), 0)
                if count > values.get(refused, 0):
                    values[refused] = count


def _cluster_router(reader: Reader) -> str:
    return options(reader).cluster_router


def _traffic(source: str, series: Series, packets: int, size: int) -> Iterator[Reading]:
    for unit, value in (("packets", packets), ("bytes", size)):
        yield Reading(f"{source} {unit}", series._replace(unit=unit), value)


def labels_of(network: Network) -> tuple[str, str]:
    """Return the labels `vpc` and `network`. The second is the TenantNetwork as `namespace/name`, or empty."""
    return network.vpc, network.owner.key if network.owner is not None else ""
