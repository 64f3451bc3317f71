"""Reads from ovn-controller's OpenFlow tables what has passed each router port, and what each meter has dropped.

An agent has no connection to OVN's databases, so it knows no tunnel keys. But the flow that hands a packet from one
logical datapath to the next loads the next one's conntrack zone, and the integration bridge has the zones' names.

A router port with a gateway node passes a packet only on that node, so no two nodes count the same one.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from ovnbridge.node.linux.commands import ofctl
from ovnbridge.node.linux.packets import ETHERNET_HEADER
from ovnbridge.node.names import INTEGRATION_BRIDGE
from ovnbridge.ovn.control import ControlError, ask, control_socket

_FIRST_LOGICAL_TABLE: Final = 8
_OUTPUT_TABLE: Final = 65
_FLOW: Final = re.compile(r"n_packets=(\d+), n_bytes=(\d+),.*? (priority=\S+) actions=(.*)")
_FIELD: Final = re.compile(r"\b(metadata|reg14|reg15)=(0x[0-9a-f]+)(?:,|$)")
_LOADED: Final = re.compile(r"set_field:(0x[0-9a-f]+)->(metadata|reg11)\b")
_UNICAST: Final = re.compile(r"dl_dst=[0-9a-f:]{17}(?:,|$)")
_METER: Final = re.compile(r"meter:(\d+) .*\n0: packet_count:(\d+)")
_DNAT_ZONE: Final = "_dnat"


class Crossing(NamedTuple):
    """The counters of one flow between a logical datapath and its neighbour. `bytes` are those of the IP packets.

    The names are empty for other flows, and while ovn-controller is changing the zones.
    """

    flow: str
    datapath: str
    neighbour: str
    is_leaving: bool
    packets: int
    bytes: int


class _Flow(NamedTuple):
    match: str
    fields: Mapping[str, str]
    loaded: Mapping[str, str]
    packets: int
    bytes: int


async def crossings(zones: Mapping[str, int]) -> list[Crossing]:
    """Return the counters of all connections between this node's logical datapaths. Raises OSError."""
    tables = (_OUTPUT_TABLE, _FIRST_LOGICAL_TABLE)
    leaving, entering = [await ofctl("dump-flows", INTEGRATION_BRIDGE, f"table={table}") for table in tables]
    return list(parse_crossings(leaving, entering, zones))


def parse_crossings(leaving: str, entering: str, zones: Mapping[str, int]) -> Iterator[Crossing]:
    """Join the dumps of the two tables. Broadcasts that enter a router are not its traffic, and do not count."""
    by_zone = {hex(zone): name.removesuffix(_DNAT_ZONE) for name, zone in zones.items() if name.endswith(_DNAT_ZONE)}
    outputs = list(_flows(leaving))
    patches = [flow for flow in outputs if flow.loaded.get("reg11") in by_zone and "metadata" in flow.loaded]
    names = {flow.loaded["metadata"]: by_zone[flow.loaded["reg11"]] for flow in patches}
    ends = {
        (flow.fields["metadata"], flow.fields.get("reg15")): (datapath, names[flow.loaded["metadata"]])
        for flow in patches
        if (datapath := names.get(flow.fields.get("metadata", "")))
    }
    unicast = [flow for flow in _flows(entering) if _UNICAST.search(flow.match)]
    for flows, port, is_leaving in ((outputs, "reg15", True), (unicast, "reg14", False)):
        for flow in flows:
            pair = ends.get((flow.fields.get("metadata", ""), flow.fields.get(port)), ("", ""))
            yield Crossing(flow.match, *pair, is_leaving, flow.packets, flow.bytes)


def _flows(dump: str) -> Iterator[_Flow]:
    for packets, size, match, actions in _FLOW.findall(dump):
        loaded = {field: value for value, field in _LOADED.findall(actions)}
        ip_bytes = int(size) - ETHERNET_HEADER * int(packets)
        yield _Flow(match, dict(_FIELD.findall(match)), loaded, int(packets), ip_bytes)


async def meter_drops(directories: Sequence[Path]) -> dict[str, int]:
    """Return the packets that each meter has dropped, by its name in OVN. Raises OSError."""
    drops = dict(_METER.findall(await ofctl("meter-stats", INTEGRATION_BRIDGE)))
    if not any(map(int, drops.values())):
        return {}
    try:
        listed = await ask(control_socket(directories[-1], "ovn-controller"), "meter-table-list")
    except ControlError as error:
        raise OSError(str(error)) from None
    pairs = (line.rpartition(": ") for line in listed.splitlines())
    return {name: int(drops[number]) for name, _, number in pairs if number in drops}
