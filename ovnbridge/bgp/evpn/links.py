"""Creates and deletes the links of a VNI. Blocking. They outlive the speaker, so that its restart changes no flow."""

from __future__ import annotations

import socket
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple, TypeAlias

from ovnbridge.model.evpn import FIRST_FRR_TABLE, UNUSED_PORT, links_of, vni_of_link
from ovnbridge.model.numbers import is_whole
from ovnbridge.node.linux import commands

_GROUP: Final = 0x4F45
"""The link group, by which `ip` lists these links without those of all pods."""
_ACTIVE_SINCE: Final = "active-since:"
Present: TypeAlias = Mapping[str, Mapping[str, Any]]
"""The output of `ip -details link`, by name."""


class LinkSet(NamedTuple):
    """The settings of a VNI's links. Only a VPC has `mac`: its routes carry the address of the bridge."""

    vni: int
    vtep: str
    mac: str
    with_vrf: bool

    def masters(self) -> dict[str, str | None]:
        """Return each link with the link that it is enslaved to."""
        names = links_of(self.vni)
        if not self.mac:
            return {names.bridge: None, names.vxlan: names.bridge, names.local: names.bridge, names.peer: None}
        if self.with_vrf:
            return {names.vrf: None, names.bridge: names.vrf, names.vxlan: names.bridge}
        return {names.bridge: None, names.vxlan: names.bridge}


def existing_vnis() -> set[int]:
    """Return the VNIs that have any link."""
    return {vni for _, name in socket.if_nameindex() if (vni := vni_of_link(name)) is not None}


def read() -> Present:
    """Return the links of all VNIs. Raises OSError."""
    listed = commands.listing("ip", "-json", "-details", "link", "show", "group", str(_GROUP))
    return {link["ifname"]: link for link in listed if link}


def is_complete(wanted: LinkSet, present: Present) -> bool:
    """Return whether a VNI has exactly its links, with their settings."""
    names = links_of(wanted.vni)
    up = {name: present[name].get("master") for name in names if name in present and "UP" in present[name]["flags"]}
    if up != wanted.masters():
        return False
    has_mac = not wanted.mac or present[names.bridge]["address"] == wanted.mac.lower()
    return has_mac and bool(present[names.vxlan]["linkinfo"]["info_data"].get("local") == wanted.vtep)


def _creation(wanted: LinkSet) -> Iterator[str]:
    names = links_of(wanted.vni)
    address = f"address {wanted.mac} " if wanted.mac else ""
    yield f"link add name {names.bridge} {address}type bridge mcast_snooping 0"
    tunnel = f"id {wanted.vni} local {wanted.vtep} dstport {UNUSED_PORT} nolearning"
    yield f"link add name {names.vxlan} type vxlan {tunnel}"
    if not wanted.mac:
        yield f"link add name {names.local} type veth peer name {names.peer}"
    for name, master in wanted.masters().items():
        if name != names.vrf:
            yield f"link set dev {name} addrgenmode none"
        yield f"link set dev {name} group {_GROUP}" + (f" master {master}" if master else "")
        if master == names.bridge:  # The kernel's own IPv6 multicast must be neither announced nor sent to the fabric.
            yield f"link set dev {name} type bridge_slave learning off mcast_flood off"
    yield from (f"link set dev {name} up" for name in wanted.masters())


def create(wanted: LinkSet) -> None:
    """Replace a VNI's links. Raises OSError."""
    delete(wanted.vni)
    if wanted.mac and wanted.with_vrf:
        vrf = links_of(wanted.vni).vrf
        try:
            commands.run("ip", "link", "add", "name", vrf, "type", "vrf", "table", str(FIRST_FRR_TABLE + wanted.vni))
        except OSError as error:
            raise OSError(f"no VRF can be created, so load the kernel module vrf ({error})") from None
    commands.batch("ip", list(_creation(wanted)))


def delete(vni: int) -> None:
    """Delete a VNI's links, and with them their routes and entries. Raises OSError."""
    names = links_of(vni)
    existing = {name for _, name in socket.if_nameindex()}
    in_order = (names.vxlan, names.local, names.bridge, names.vrf)
    commands.batch("ip", [f"link del {name}" for name in in_order if name in existing])


def record_activity(vni: int, since: int | None) -> None:
    """Store in the alias of a VNI's bridge when this node became active, for the next speaker. Raises OSError."""
    alias = "" if since is None else f"{_ACTIVE_SINCE}{since}"
    commands.run("ip", "link", "set", "dev", links_of(vni).bridge, "alias", alias)


def recorded_activity() -> dict[int, int]:
    """Return what `record_activity` has stored, by VNI. Raises OSError."""
    recorded = {}
    for name, link in read().items():
        since = link.get("ifalias", "").removeprefix(_ACTIVE_SINCE)
        if is_whole(since) and (vni := vni_of_link(name)) is not None:
            recorded[vni] = int(since)
    return recorded


def forget_local_macs(vni: int) -> None:
    """Delete the MAC addresses of a segment's pods on this node. Raises OSError.

    ovn-controller leaves them when the node's last port of the switch goes in a full recomputation.
    """
    local = links_of(vni).local
    entries = commands.listing("bridge", "-json", "fdb", "show", "dev", local)
    macs = (entry["mac"] for entry in entries if entry.get("state") == "static")
    commands.batch("bridge", [f"fdb del {mac} dev {local} master" for mac in macs])
