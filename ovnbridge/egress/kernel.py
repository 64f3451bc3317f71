"""Applies a plan to the pod's network namespace, and adds and removes floating next hops."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Any

from ovnbridge.egress import rules, vpn
from ovnbridge.egress.rules import Links
from ovnbridge.model.egress_plan import Plan, Side
from ovnbridge.node.linux import packets


async def _run(*command: str, lines: Iterable[str] = ()) -> bytes:
    """Run a program and return its output. Raise OSError if it fails."""
    pipe = asyncio.subprocess.PIPE
    child = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=pipe)
    output, error = await child.communicate("".join(f"{line}\n" for line in lines).encode())
    if child.returncode:
        raise OSError(f"{' '.join(command)}: {error.decode(errors='replace').strip()}")
    return output


async def _interface(side: Side) -> dict[str, Any]:
    """Return the output of `ip address` for the interface that has the pod's address on a network."""
    for found in json.loads(await _run("ip", "-json", "address")):
        has_address = any(entry.get("local") in side.addresses for entry in found.get("addr_info", ()))
        if has_address and found.get("ifname") != vpn.VRF:
            return dict(found)
    raise OSError(f"no interface has the address {side.addresses[0]}: check that Multus runs on this node")


async def find_links(plan: Plan) -> Links:
    """Find the pod's interfaces by their addresses, because their names depend on the primary CNI."""
    return Links((await _interface(plan.internal))["ifname"], (await _interface(plan.external))["ifname"])


async def configure(plan: Plan, links: Links) -> None:
    """Load the nftables table, and then the routes that lead packets through it. Raises OSError."""
    await _run("nft", "-f", "-", lines=[rules.table(plan, links)])
    await _configure_vpn(plan, links)
    for version in (4, 6):
        if not rules.of_family((*plan.internal.addresses, *plan.external.addresses), version):
            continue
        wanted = rules.routing_rules(plan, links, version)
        present = {rule["priority"] for rule in json.loads(await _run("ip", f"-{version}", "-json", "rule"))}
        # Only the rules for BGP neighbours and for EVPN can change. The others depend on the pod's addresses.
        stale = {priority for priority in present if 1010 <= priority < 32766}
        stale |= present.intersection(rules.VPN_RULES) - wanted.keys()
        lines = [*rules.routes(plan, links, version), *(f"rule del priority {priority}" for priority in stale)]
        lines += [f"rule add priority {at} {rule}" for at, rule in wanted.items() if at not in present - stale]
        await _run("ip", f"-{version}", "-batch", "-", lines=lines)


async def _configure_vpn(plan: Plan, links: Links) -> None:
    present = {link["ifname"]: link for link in json.loads(await _run("ip", "-json", "-details", "link"))}
    if lines := list(vpn.link_commands(plan, present, present[links.external]["mtu"])):
        try:
            await _run("ip", "-batch", "-", lines=lines)
        except OSError as error:
            raise OSError(f"{error}. EVPN needs the kernel modules vrf, bridge and vxlan on the node") from None


def enable_forwarding(plan: Plan, links: Links) -> None:
    """Write the sysctls. Only a privileged container may do so."""
    for name, value in rules.sysctls(plan, links).items():
        Path("/proc/sys/net", name).write_text(value)


async def hold(plan: Plan, next_hops: Collection[str]) -> tuple[str, str]:
    """Make these the only floating addresses of the internal interface. Return its name and its MAC address."""
    found = await _interface(plan.internal)
    link = found["ifname"]
    # A floating address is deprecated, so that Linux does not choose it as a source address.
    present = {entry["local"]: entry["prefixlen"] for entry in found["addr_info"] if entry.get("deprecated")}
    kept = {*next_hops, *plan.internal.addresses}
    lines = [f"address del {host}/{length} dev {link}" for host, length in present.items() if host not in kept]
    lines += [
        f"address replace {host} dev {link} preferred_lft 0{' nodad' if ':' in host else ''}"
        for host in next_hops
        if host not in present
    ]
    if lines:
        await _run("ip", "-batch", "-", lines=lines)
    return link, found["address"]


async def announce(link: str, mac: str, next_hops: Collection[str]) -> None:
    """Send the gratuitous ARP and neighbour advertisements by which OVN binds the virtual ports to this pod."""
    await asyncio.to_thread(packets.announce, "", link, mac, next_hops)
