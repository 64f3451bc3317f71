"""Computes this cluster's interconnection state from the ConfigMap `ovn-ic-config` and the shared databases. Pure.

Addresses on transit switches are allocated here, because only the shared databases show those of other clusters.
"""

from __future__ import annotations

import ipaddress
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec

from ovnbridge.model.address import host_port
from ovnbridge.model.interconnection import Interconnection
from ovnbridge.model.numbers import port_in
from ovnbridge.settings import comma_list

CONFIG: Final = "ovn-ic-config"
NORTHBOUND: Final = {"Transit_Switch": ("name", "external_ids")}
SOUTHBOUND: Final = {
    "Availability_Zone": ("name",),
    "Port_Binding": ("logical_port", "transit_switch", "availability_zone", "address"),
    "Gateway": ("availability_zone",),
    "Route": ("availability_zone", "ip_prefix", "external_ids"),
}
"""The monitored columns of the shared southbound database."""
_OF_ZONE: Final = ("Route", "Port_Binding", "Gateway")

Rows = Mapping[str, Mapping[str, Any]]
"""Rows by table and UUID."""


class Configuration(msgspec.Struct, frozen=True):
    """The settings of an enabled interconnection."""

    zone: str
    northbound: tuple[str, ...]
    southbound: tuple[str, ...]
    gateways: tuple[str, ...]
    routes: bool


def configuration(data: Mapping[str, str] | None, scheme: str = "tcp") -> Configuration | str | None:
    """Parse the ConfigMap's data. Return None if interconnection is disabled, or a message if the data is invalid."""
    if data is None or data.get("enable-ic", "true") == "false":
        return None
    hosts = comma_list(data.get("ic-db-host", ""))
    gateways = comma_list(data.get("gw-nodes", ""))
    named = {"az-name": data.get("az-name", ""), "ic-db-host": hosts, "gw-nodes": gateways}
    if missing := [name for name, value in named.items() if not value]:
        return f"ConfigMap {CONFIG} lacks {', '.join(missing)}"
    ports = data.get("ic-nb-port") or "6645", data.get("ic-sb-port") or "6646"
    if not all(map(port_in, ports)):
        return f"ConfigMap {CONFIG}: ic-nb-port and ic-sb-port must be numbers"
    north, south = (tuple(f"{scheme}:{host_port(host, port)}" for host in hosts) for port in ports)
    return Configuration(data["az-name"], north, south, gateways, data.get("auto-route") == "true")


def wanted(asked: Configuration, north: Rows, south: Rows, before: Interconnection | None) -> Interconnection:
    """Compute the state to publish for the controller. Addresses from `before` are kept where possible."""
    zones = {uuid: row["name"] for uuid, row in south["Availability_Zone"].items()}
    known = before.switches if before is not None else {}
    switches = {}
    for row in north["Transit_Switch"].values():
        name = row["name"]
        taken = dict(_taken(south, zones, name, asked.zone))
        cidrs = comma_list((row["external_ids"] or {}).get("subnet", ""))
        chosen = [_choose_address(cidr, asked.zone, taken, known.get(name, ())) for cidr in cidrs]
        if addresses := tuple(filter(None, chosen)):
            switches[name] = addresses
    remote = {row["ip_prefix"] for row in south["Route"].values() if _zone(row, zones) != asked.zone}
    return Interconnection(asked.zone, asked.gateways, switches, asked.routes, tuple(sorted(remote)))


def twins(zone: str, south: Rows) -> list[str]:
    """Return the other zones whose router has the UUID of this zone's. ovn-ic ignores their routes."""
    zones = {uuid: row["name"] for uuid, row in south["Availability_Zone"].items()}
    route_rows = south["Route"].values()
    routers = {(_zone(row, zones), (row["external_ids"] or {}).get("lr-id")) for row in route_rows}
    return sorted({other for other, router in routers if router and other != zone and (zone, router) in routers})


def _taken(south: Rows, zones: Mapping[str, str], switch: str, this_zone: str) -> Iterator[tuple[str, str]]:
    """Yield each address that another zone has on a transit switch, with that zone's name."""
    for row in south["Port_Binding"].values():
        zone = _zone(row, zones)
        if row["transit_switch"] == switch and zone != this_zone:
            for text in (row["address"] or "").split()[1:]:
                yield text.partition("/")[0], zone


def _zone(row: Mapping[str, Any], zones: Mapping[str, str]) -> str:
    return zones.get(row["availability_zone"], "")


def _choose_address(cidr: str, zone: str, taken: Mapping[str, str], known: Sequence[str]) -> str | None:
    """Choose this zone's address in a CIDR. If two zones chose the same one, the first by name keeps it."""
    try:
        network = ipaddress.ip_network(cidr)
    except ValueError:
        return None
    for text in known:
        interface = ipaddress.ip_interface(text)
        if interface.network == network and taken.get(str(interface.ip), zone) >= zone:
            return text
    count = min(network.num_addresses - 2, 1 << 16)
    first = zlib.crc32(zone.encode())
    for step in range(count):
        address = str(network[1 + (first + step) % count])
        if address not in taken:
            return f"{address}/{network.prefixlen}"
    return None


def leave(zone: str, south: Rows) -> Iterable[dict[str, Any]]:
    """Yield the operations that remove a zone from the shared southbound database."""
    for uuid, row in south["Availability_Zone"].items():
        if row["name"] == zone:
            reference = ["uuid", uuid]
            for table in _OF_ZONE:
                yield {"op": "delete", "table": table, "where": [["availability_zone", "==", reference]]}
            yield {"op": "delete", "table": "Availability_Zone", "where": [["_uuid", "==", reference]]}
