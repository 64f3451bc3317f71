"""Keeps the EIPs, routes and sysctls of one gateway pod. Blocking, inside the pod.

The agent marks its addresses with a metric and its routes with a protocol number. It removes only what has the mark, so
it needs no memory across restarts and leaves what a CNI plug-in added.
"""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from ovnbridge.node.linux import packets
from ovnbridge.node.nat_gateway.commands import batch, listing
from ovnbridge.node.nat_gateway.wanted import Interfaces, Wanted
from ovnbridge.programs import ToolError

_METRIC: Final = 1033
_PROTOCOL: Final = "133"
_IPV6: Final = " nodad preferred_lft 0"
"""Linux does not choose a deprecated address as the source of the pod's own connections."""
_NAME: Final = re.compile(r"[A-Za-z0-9_.-]{1,15}")


def links() -> dict[str, Any]:
    """Return the pod's links with their addresses, by name."""
    return {link["ifname"]: link for link in listing("ip", "-j", "address", "show") if _NAME.fullmatch(link["ifname"])}


def interfaces(present: dict[str, Any], lan: tuple[str, ...], outer: str) -> Interfaces:
    """Find the inner interface by its address, and check that the outer one exists. Raises ToolError."""
    inner = [name for name, link in present.items() if any(one.get("local") in lan for one in link["addr_info"])]
    if not inner:
        raise ToolError(f"no interface has the address {','.join(lan)}: delete the pod")
    if outer not in present or outer in (inner[0], "lo"):
        raise ToolError("the pod has no external interface: check that Multus is installed, then delete the pod")
    return Interfaces(inner[0], outer)


def set_sysctls(names: Interfaces, *, failover: bool) -> None:
    """Turn forwarding on. Call this after the table is written. Raises OSError."""
    values = {"ipv4/ip_forward": "1", "ipv4/ip_forward_update_priority": "0", "ipv6/conf/all/forwarding": "1"}
    for scope in ("all", names.inner, names.outer):
        values |= {f"ipv4/conf/{scope}/send_redirects": "0", f"ipv4/conf/{scope}/promote_secondaries": "1"}
    # With strict filtering, a neighbour whose address is also in a subnet of the VPC could not reach an EIP.
    values[f"ipv4/conf/{names.outer}/rp_filter"] = "2"
    values[f"ipv6/conf/{names.outer}/disable_ipv6"] = "0"
    if failover:
        # A TCP connection that conntrackd has not delivered yet must wait for it, and not get another source port.
        values |= {"netfilter/nf_conntrack_tcp_loose": "0", "netfilter/nf_conntrack_events": "1"}
    for name, value in values.items():
        path = Path("/proc/sys/net", name)
        with suppress(FileNotFoundError):  # a kernel without IPv6
            if path.read_text(encoding="ascii").strip() != value:
                path.write_text(value, encoding="ascii")


def own_addresses(link: dict[str, Any]) -> tuple[str, ...]:
    """Return the global addresses that a CNI plug-in gave to a link."""
    found = (one for one in link["addr_info"] if one.get("scope") == "global" and one.get("metric") != _METRIC)
    return tuple(one["local"] for one in found)


def set_addresses(addresses: set[str], link: dict[str, Any], *, again: bool = False) -> None:
    """Make these the only marked addresses of a link. Announce the new ones, or with `again` all. Raises ToolError."""
    name = link["ifname"]
    marked = {f"{one['local']}/{one['prefixlen']}" for one in link["addr_info"] if one.get("metric") == _METRIC}
    new = sorted(addresses - marked)
    lines = [f"address delete {text} dev {name}" for text in sorted(marked - addresses)]
    lines += [f"address replace {text} dev {name} metric {_METRIC}{_IPV6 * (':' in text)}" for text in new]
    batch("ip", lines)
    if (announced := sorted(addresses) if again else new) and link.get("link_type") == "ether":
        packets.announce("", name, link["address"], [text.partition("/")[0] for text in announced])


def set_routes(wanted: Wanted, names: Interfaces) -> None:
    """Replace the routes that differ, the CNI's default route included. Raises ToolError."""
    routes = {cidr: (one.via, names.inner if one.inner else names.outer) for cidr, one in wanted.routes().items()}
    present = {}
    for option, everything, host in (("-4", "0.0.0.0/0", 32), ("-6", "::/0", 128)):
        for one in listing("ip", "-j", "-N", option, "route", "show", "protocol", _PROTOCOL):
            cidr = everything if one["dst"] == "default" else one["dst"]
            present[cidr if "/" in cidr else f"{cidr}/{host}"] = one.get("gateway"), one.get("dev")
    lines = [f"route delete {cidr} protocol {_PROTOCOL}" for cidr in present if cidr not in routes]
    lines += [
        f"route replace {cidr} via {via} dev {name} onlink protocol {_PROTOCOL}"
        for cidr, (via, name) in routes.items()
        if present.get(cidr) != (via, name)
    ]
    batch("ip", lines)
