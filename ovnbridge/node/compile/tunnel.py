"""Applies the settings of the kernel datapath's tunnel, which `node/tunnel` chooses."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.tunnel import AUTO, NOTRACK, OFFLOAD, record_of
from ovnbridge.node import plan
from ovnbridge.node.compile.families import PerFamily, family_of
from ovnbridge.node.compile.options import OPTIONS, TUNNEL_ENDS, NodeOptions, options, this_node
from ovnbridge.node.compile.rows import chain, element, link, member, nft_set
from ovnbridge.node.names import LINK_PREFIX, NODE_INTERFACE
from ovnbridge.node.plan import Encapsulation


class Tunnel(NamedTuple):
    """The link that the kernel datapath creates for all tunnels of a type, and their UDP port."""

    link: str
    port: int


TUNNELS: Final = {"geneve": Tunnel("genev_sys_6081", 6081), "vxlan": Tunnel("vxlan_sys_4789", 4789)}
SETTINGS_ON: Final = "TunnelSettings"
"""The World table with a single frozenset: the settings that are on now, also for a test."""
_ENDS: Final = PerFamily("tunnel-ends")
_NOT_FROM_PODS: Final = f'iifname != "{NODE_INTERFACE}" iifname != "{LINK_PREFIX}*"'
"""The checks of pods' packets need conntrack, whichever source and port a pod claims."""


def modes(given: NodeOptions) -> Mapping[str, str]:
    """Return `auto`, `on` or `off` for each setting."""
    is_vxlan_off = given.network_type == "vxlan" and given.vxlan_tx_off
    return {OFFLOAD: "off" if is_vxlan_off else given.tunnel_offload, NOTRACK: given.tunnel_notrack}


@memoised
def _is_on(reader: Reader, setting: str) -> bool:
    mode = modes(options(reader))[setting]
    if mode != AUTO:
        return mode == "on"
    now: frozenset[str] | None = reader.get(SETTINGS_ON, "")
    return setting in (now if now is not None else record_of(this_node(reader)).on)


def _link(reader: Reader, _: str) -> Iterator[Item]:
    if tunnel := TUNNELS.get(options(reader).network_type):
        yield link(tunnel.link, tx_checksum=reader.query(_is_on, OFFLOAD))


def _notrack(reader: Reader, _: str) -> Iterator[Item]:
    """Exempt only packets between this node and the ends of its tunnels. Those that it forwards may need NAT."""
    tunnel = TUNNELS.get(options(reader).network_type)
    encapsulation = reader.get(Encapsulation, "")
    if tunnel is None or encapsulation is None or not reader.query(_is_on, NOTRACK):
        return
    own = sorted({encapsulation.ip, *plan.node_networks(this_node(reader)).values()})
    families = {family_of(address) for address in own}
    yield from (nft_set(_ENDS.name(family), f"typeof {family.saddr};") for family in families)
    ends = (end for end in reader.keys(TUNNEL_ENDS) if family_of(end) in families)
    yield from (member(_ENDS.holding(end), element(end)) for end in ends)
    arriving, leaving = [], []
    for address in own:
        family = family_of(address)
        to_port = f"udp dport {tunnel.port}"
        from_end = f"{family.saddr} {_ENDS.of(family)} {_NOT_FROM_PODS}"
        arriving.append(f"{to_port} {family.daddr} {address} {from_end} notrack")
        leaving.append(f"{to_port} {family.saddr} {address} {family.daddr} {_ENDS.of(family)} notrack")
    yield chain("tunnel-arriving", arriving, hook="filter prerouting -300")
    yield chain("tunnel-leaving", leaving, hook="filter output -300")


FEATURE: Final = Feature(
    name="tunnel",
    units=(Unit("tunnel-link", OPTIONS, _link), Unit("tunnel-notrack", OPTIONS, _notrack)),
    tables=(SETTINGS_ON,),
)
