"""Keeps a host's own addresses on a provider bridge reachable while ovs-vswitchd does not run.

The problem: the kernel datapath then forwards only by the flows that it has cached. One ARP request that no flow
matches cuts off a node whose address is on such a bridge. It could not even pull the image of the next ovs-vswitchd.

So the supervisor adds flows that need no cache, when ovs-vswitchd has ended. Between a bridge's own link and its NIC,
they pass all that the host sends, and all that is addressed to the host or to a group. The next ovs-vswitchd deletes
them with the other flows that its rules do not explain.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Final

from ovnbridge.ovn.local_ovs import database_directory
from ovnbridge.ovn.tools import ToolError, log_line, run

_INTERFACE: Final = "provider-interface"
"""The key in a provider bridge's external_ids that names its NIC."""
_DATAPATH: Final = "system@ovs-system"
_PORT: Final = re.compile(r"^ +port (\d+): (\S+)", re.MULTILINE)
_GROUP: Final = "01:00:00:00:00:00/01:00:00:00:00:00"
_TAGGED: Final = ",eth_type(0x8100),vlan(vid=0/0,pcp=0/0),encap(eth_type(0x88b5/0))"
"""The datapath always tells a tagged frame from an untagged one. It needs an inner type, which the mask ignores."""


def keep_host_reachable() -> None:
    """Add the flows for each provider bridge, and log a failure."""
    try:
        for bridge, interface, mac in _bridges():
            numbers = {name: number for number, name in _PORT.findall(run("ovs-dpctl", "show", _DATAPATH))}
            for match, output in _flows(numbers[bridge], numbers[interface], mac):
                run("ovs-dpctl", "--may-create", "mod-flow", _DATAPATH, match, output)
            log_line(f"the kernel forwards between {bridge} and {interface} until ovs-vswitchd is back")
    except ToolError as error:
        log_line(f"the host's addresses on provider bridges depend on cached flows: {error}")


def _bridges() -> Iterator[tuple[str, str, str]]:
    """Yield the name, the NIC and the MAC address. The database's server may have ended too."""
    query = ["Open_vSwitch", {"op": "select", "table": "Bridge", "where": [], "columns": ["name", "external_ids"]}]
    rows = json.loads(run("ovsdb-tool", "query", database_directory() / "conf.db", json.dumps(query)))[0]["rows"]
    interfaces = {row["name"]: dict(row["external_ids"][1]).get(_INTERFACE) for row in rows}
    if not any(interfaces.values()):
        return
    links = {link["ifname"]: link for link in json.loads(run("ip", "-json", "link", "show"))}
    for bridge, interface in interfaces.items():
        if bridge in links and links.get(interface, {}).get("master") == "ovs-system":
            yield bridge, str(interface), links[bridge]["address"]


def _flows(bridge: str, interface: str, mac: str) -> Iterator[tuple[str, str]]:
    """Yield each flow's match and action. The arguments are the ports' numbers in the datapath."""
    for tag in ("", _TAGGED):
        yield f"recirc_id(0),in_port({bridge}),eth(){tag}", interface
        for destination in (mac, _GROUP):
            yield f"recirc_id(0),in_port({interface}),eth(dst={destination}){tag}", bridge
