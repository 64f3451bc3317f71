"""Deletes the MAC addresses, neighbours and VTEPs that a former zebra wrote, and that the fabric has since withdrawn.

A new zebra overwrites the entries that it learns again, and ignores the others.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Set
from typing import Final

from ovnbridge.bgp.evpn.commands import Instance
from ovnbridge.bgp.frr import Vty
from ovnbridge.model import address
from ovnbridge.model.evpn import links_of
from ovnbridge.node.linux import commands

_FLOOD: Final = "00:00:00:00:00:00"
_ADDRESS: Final = re.compile(r'"([0-9a-f.:]{3,})"')


async def delete(instance: Instance, zebra: Vty) -> None:
    """Delete a VNI's entries that zebra does not know. Raises OSError, VtyError."""
    names = links_of(instance.vni)
    # The kernel comes first: zebra knows each entry of its own before the kernel has it.
    macs = await asyncio.to_thread(commands.listing, "bridge", "-json", "fdb", "show", "dev", names.vxlan)
    neighbours = await asyncio.to_thread(
        commands.listing, "ip", "-json", "neigh", "show", "dev", names.bridge, "nud", "noarp"
    )
    known_macs = await _known(zebra, "rmac vni" if instance.is_routed else "mac vni", instance.vni)
    known_hosts = await _known(zebra, "next-hops vni" if instance.is_routed else "arp-cache vni", instance.vni)
    known_vteps = await _known(zebra, "vni", instance.vni)
    stale_macs = []
    for entry in macs:
        is_learnt = "extern_learn" in entry.get("flags", ())
        if entry["mac"] == _FLOOD and entry.get("dst") not in known_vteps:
            stale_macs.append(f"fdb del {_FLOOD} dev {names.vxlan} dst {entry['dst']} self")
        elif is_learnt and entry["mac"] != _FLOOD and entry["mac"] not in known_macs:
            stale_macs.append(f"fdb del {entry['mac']} dev {names.vxlan} {'self' if 'dst' in entry else 'master'}")
    hosts = (entry["dst"] for entry in neighbours if "extern_learn" in entry)
    stale_hosts = [f"neigh del {host} dev {names.bridge}" for host in hosts if _canonical(host) not in known_hosts]
    await asyncio.to_thread(commands.batch, "bridge", list(dict.fromkeys(stale_macs)))
    await asyncio.to_thread(commands.batch, "ip", stale_hosts)


async def _known(zebra: Vty, subject: str, vni: int) -> Set[str]:
    """Return all addresses in one of zebra's listings. Their JSON keys differ between releases of FRR."""
    return set(map(_canonical, _ADDRESS.findall(await zebra.show(f"show evpn {subject} {vni} json"))))


def _canonical(text: str) -> str:
    is_mac = address.valid_mac(text)
    return address.canonical(text) if not is_mac and address.host_family(text) else text
