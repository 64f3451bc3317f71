"""Warns when a switch's ports, or the cluster's switches and routers, approach the encapsulation's tunnel key limit.

ovn-northd only logs that the keys are exhausted. The next pod then gets an address, but its port never works.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.compile.vpcs.evpn import owners as evpn
from ovnbridge.engine.feature import Fact, Feature
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.ipam import SubnetUsage
from ovnbridge.model.numbers import whole
from ovnbridge.model.ovn import Key

REASON: Final = "TunnelKeysLow"
_MAX_DATAPATHS: Final = "MaxTunnelKey"
"""World table: `NB_Global.options:max_tunid`. ovn-northd lowers it while any chassis offers VXLAN."""
_VXLAN_DATAPATHS: Final = 4095
_VXLAN_PORTS: Final = 2047
_GENEVE_PORTS: Final = 32767
_OTHER_PORTS: Final = 2
"""Ports of a switch that have no IP object: the router port and the localnet port."""
_WARN_AT: Final = 0.9
_LARGE: Final = "large-subnets"
"""Index of the subnets that are near the lower of the two port limits."""


def _max_datapaths(uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, int | None]:
    text = (row.get("options") or {}).get("max_tunid", "")
    return "", whole(text)


def _uses_vxlan(reader: Reader) -> bool:
    limit = reader.get(_MAX_DATAPATHS, "")
    if limit is None:
        return options(reader).network_type == "vxlan"
    return bool(limit <= _VXLAN_DATAPATHS)


def port_keys_used(reader: Reader, usage: SubnetUsage) -> float:
    """Return the share of its port keys that the switch of a subnet uses."""
    return (usage.using + _OTHER_PORTS) / (_VXLAN_PORTS if _uses_vxlan(reader) else _GENEVE_PORTS)


def _usage_level(used: int, limit: int) -> str | None:
    """Describe a high usage without the count, so that each level causes one event."""
    if used >= limit:
        return "all"
    if used >= _WARN_AT * limit:
        return "at least 90%"
    return None


def _port_warning(reader: Reader, name: str) -> Iterator[Item]:
    view = reader.query(subnet_view, name)
    usage = reader.get(SubnetUsage, name)
    if view is None or not view.is_ovn or usage is None:
        return
    encapsulation, limit = ("VXLAN", _VXLAN_PORTS) if _uses_vxlan(reader) else ("Geneve", _GENEVE_PORTS)
    if level := _usage_level(usage.using + _OTHER_PORTS, limit):
        message = (
            f"the subnet uses {level} of the {limit} ports that a switch can have with {encapsulation}."
            " Pods beyond that limit get no network. Put new pods into another subnet."
        )
        yield Event("Subnet", name, "Warning", REASON, message)


def _index_if_large(usage: SubnetUsage) -> tuple[str, ...]:
    return ("",) if _usage_level(usage.using + _OTHER_PORTS, _VXLAN_PORTS) else ()


@memoised
def _any_large(reader: Reader) -> bool:
    return reader.any(_LARGE, "")


@memoised
def _has_switch(reader: Reader, name: str) -> bool:
    view = reader.query(subnet_view, name)
    return view is not None and view.is_ovn


def _datapath_warning(reader: Reader, _: str) -> Iterator[Item]:
    if not _uses_vxlan(reader):  # Geneve has 16 million keys
        return
    limit = reader.get(_MAX_DATAPATHS, "") or _VXLAN_DATAPATHS
    routers = len(reader.keys("Vpc"))
    with_one_more = (cluster_access.ASKING, evpn.ASKING_VPCS, evpn.ASKING_SUBNETS)
    links = sum(len(reader.by(index.name, "")) for index in with_one_more)
    subnets = reader.keys("Subnet")
    if not _usage_level(routers + links + len(subnets), limit):
        return
    switches = [name for name in subnets if reader.query(_has_switch, name)]
    if level := _usage_level(routers + links + len(switches), limit):
        message = (
            f"Subnets and Vpcs use {level} of the {limit} switches and routers that OVN can have with VXLAN."
            " Those beyond that limit forward nothing. Delete unused ones, or change the tunnel type to Geneve."
        )
        yield Event("Vpc", options(reader).cluster_router, "Warning", REASON, message)


FEATURE = Feature(
    name="tunnel-keys",
    units=(Unit("port-keys", "Subnet", _port_warning, _any_large), Unit("datapath-keys", "Options", _datapath_warning)),
    indexes=(Index(_LARGE, "SubnetUsage", _index_if_large),),
    facts=(Fact("NB_Global", _MAX_DATAPATHS, _max_datapaths),),
)
