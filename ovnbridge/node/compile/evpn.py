"""The node's part of EVPN: the VXLAN endpoint of Open vSwitch, and the rules that keep pods from forging its packets.

VXLAN has no authentication. OVN accepts a packet only from a VTEP that BGP has announced for its VNI, and the fabric
knows a node by its address. A pod's egress has that address too. So every node drops the VXLAN packets of pods while
any subnet is in a fabric, also a node without a speaker.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.evpn import NODE_REPORT, SUBNET_RECORD, UNUSED_PORT, VXLAN_PORT, Report, decoded
from ovnbridge.model.kernel import Guard
from ovnbridge.model.stops import Reason
from ovnbridge.node.compile import guards, stops
from ovnbridge.node.compile.access import marks
from ovnbridge.node.compile.options import OPTIONS, this_node
from ovnbridge.node.compile.rows import chain
from ovnbridge.node.compile.underlay_addresses import PORT_NUMBERS
from ovnbridge.node.names import NODE_INTERFACE

_TUNNEL_PORT: Final = f"ovn-evpn-{VXLAN_PORT}"
_RECORDED: Final = Index(
    "evpn-records", "Subnet", lambda subnet: ("",) if subnet.metadata.annotation(SUBNET_RECORD) else ()
)


def is_in_use(reader: Reader) -> bool:
    """Return whether any subnet is in a fabric."""
    return reader.any(_RECORDED.name, "")


def published_report(reader: Reader) -> Report | None:
    """Return the speaker's report on this Node. It outlives a restart of the agent."""
    node = this_node(reader)
    return decoded(node.metadata.annotation(NODE_REPORT), Report) if node is not None else None


@memoised
def switch_ids(reader: Reader) -> dict[str, str]:
    """Return the settings of ovn-controller that make the node a VTEP."""
    report = published_report(reader)
    if report is None:
        return {}
    ids = {"ovn-evpn-local-ip": report.vtep, "ovn-evpn-vxlan-ports": str(VXLAN_PORT)}
    # ovn-controller 26.03.1 does not notice when its tunnel port gets a number: it marks the Port, and then looks for
    # the mark on the Interface. It has no flows for the VTEPs that it learnt before. Any change of these settings makes
    # it look again. No release is known to have a fix.
    if number := reader.get(PORT_NUMBERS, _TUNNEL_PORT):
        ids["ovnbridge-evpn-port"] = str(number)
    return ids


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    if not is_in_use(reader):
        return
    from_pods = [f"{link} udp dport {VXLAN_PORT}" for link in (f'iifname "{NODE_INTERFACE}"', marks.FROM_LINK)]
    unused = f"udp dport {UNUSED_PORT}"
    for name, hook, matches in (("evpn", "input", [*from_pods, unused]), ("evpn-elsewhere", "forward", from_pods)):
        rules = [stops.drop(Reason.VXLAN, match) for match in matches]
        dropped = (Guard("vxlan", hook, guards.FIRST, match) for match in matches)
        yield guards.guarding(chain(name, rules, hook=f"filter {hook} -150"), *dropped)


FEATURE = Feature(name="evpn", units=(Unit("evpn", OPTIONS, _rules),), indexes=(_RECORDED,))
