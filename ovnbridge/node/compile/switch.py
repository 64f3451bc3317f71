"""Computes the rows of the local Open vSwitch: the integration bridge, tunnel settings, `ovn0` and pod ports.

`node/host.py` puts the tunnel address into the World, and `node/dataplane/ports.py` the ports of CNI requests.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.cluster_access import CLUSTER_RECORD
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.names import annotation
from ovnbridge.model.ovn import Columns, Key, Ref
from ovnbridge.model.resource import NODE, POD, SUBNET
from ovnbridge.model.shared_rate import MEGABIT
from ovnbridge.node import plan
from ovnbridge.node.compile import evpn, limits
from ovnbridge.node.compile.access.marks import OVN_ZONES
from ovnbridge.node.compile.options import (
    DATAPATH,
    HOST_ADDRESSES,
    HOST_NETWORKS,
    OPTIONS,
    TUNNEL_ENDS,
    message,
    options,
    this_node,
)
from ovnbridge.node.compile.pod_interfaces import PORTS_OF
from ovnbridge.node.compile.provider_network import MAC_MAPPINGS, MAPPINGS, mac_mappings, mappings
from ovnbridge.node.compile.rows import bridge, link, port, switch_settings
from ovnbridge.node.names import (
    INTEGRATION_BRIDGE,
    NODE_INTERFACE,
    POD_SUBNET,
    VHOST_MTU,
    VHOST_USER,
    pod_of,
    provider_of,
    vhost_path,
)
from ovnbridge.node.plan import Encapsulation

LIMITS: Final = "traffic"
"""The key in an Interface's external_ids that records the limits in force."""
ENCAPSULATION: Final = "encap-ip"
"""The key in an Interface's external_ids that selects its local tunnel address."""
_HANDS_OFF: Final = "linux-noop"
_BETWEEN_NODES: Final = frozenset({"geneve", "vxlan", "stt"})
_QUEUE_LENGTH: Final = 1000
_POLICER: Final = "egress-policer"
_BURST_SECONDS: Final = 0.1
"""A policer has no queue, so TCP reaches the rate only with a larger burst than a token bucket needs."""
_BYTES_IN_KILOBIT: Final = 125


class PodPort(msgspec.Struct, frozen=True):
    """The OVS port of a pod interface, keyed by the name of the veth's host end."""

    ids: Mapping[str, str]
    """ovnbridge's entries in the interface's external_ids."""
    limits: str | None = None
    """The limits that `shaping` has set. None until it has checked the port; Kube-OVN's limits then stay in force."""


def _bridge(reader: Reader, _: str) -> Iterator[Item]:
    yield from bridge(INTEGRATION_BRIDGE, datapath_type=reader.get(DATAPATH, "") or "", fail_mode="secure")


def _tunnels(reader: Reader, _: str) -> Iterator[Item]:
    node = this_node(reader)
    encapsulation = reader.get(Encapsulation, "")
    if node is not None and encapsulation is not None:
        checksum = options(reader).encap_checksum
        settings = plan.open_vswitch_ids(encapsulation, plan.node_networks(node), checksum=checksum)
        of_networks = {MAPPINGS: reader.query(mappings), MAC_MAPPINGS: reader.query(mac_mappings)}
        if reader.query(_shares_zones):
            settings["ct-zone-range"] = OVN_ZONES
        not_empty = {key: value for key, value in of_networks.items() if value}
        yield switch_settings(settings | plan.gateway_ids(node) | not_empty | reader.query(evpn.switch_ids))


@memoised
def _shares_zones(reader: Reader) -> bool:
    """Return whether cluster access needs conntrack zones of its own on this node."""
    return bool(message(reader, CLUSTER_RECORD))


def _node_port(reader: Reader, _: str) -> Iterator[Item]:
    node = this_node(reader)
    encapsulation = reader.get(Encapsulation, "")
    wanted = plan.node_port(node) if node is not None else None
    if wanted is not None and encapsulation is not None:
        ids = {"iface-id": wanted.port, "ip": ",".join(wanted.ips)}
        if address := _tunnel_address(reader, ids):
            ids[ENCAPSULATION] = address
        yield from port(NODE_INTERFACE, ids, type="internal", mtu_request=encapsulation.mtu)
        more = {"mtu": encapsulation.mtu} if encapsulation.mtu else {}
        if any(":" in address for address in wanted.addresses):
            more["link_local"] = True
        yield link(
            NODE_INTERFACE, mac=wanted.mac, queue_length=_QUEUE_LENGTH, addresses=frozenset(wanted.addresses), **more
        )


def _pod_port(reader: Reader, name: str) -> Iterator[Item]:
    """Compile a pod's OVS port. If `limits` is None, its QoS columns are left as they are."""
    wanted = _with_tunnel_address(reader, reader.get(PodPort, name))
    if wanted is None:
        return
    if VHOST_USER in wanted.ids:
        recorded = {LIMITS: wanted.limits} if wanted.limits else {}
        yield from vhost_user_rows(name, {**wanted.ids, **recorded}, wanted.limits or "")
        return
    if wanted.limits is None:
        yield from port(name, wanted.ids)
        return
    # Without a linux-noop QoS row, Open vSwitch removes qdiscs that it does not know. All ports share one row.
    # ovn-controller also creates one, and uses whichever it finds.
    qos = None
    if "ingress_rate" in wanted.limits:
        qos = Ref("QoS", ("", _HANDS_OFF))
        yield Row(qos.table, qos.key, {"type": _HANDS_OFF})
    ids = {**wanted.ids, LIMITS: wanted.limits} if wanted.limits else wanted.ids
    yield from port(name, ids, {"qos": qos}, ingress_policing_rate=0)
    yield from limits.buckets(name, ids.get("pod_netns", ""), wanted.limits)


def _with_tunnel_address(reader: Reader, wanted: PodPort | None) -> PodPort | None:
    """Add the tunnel address to a port if the node has several networks."""
    address = _tunnel_address(reader, wanted.ids) if wanted is not None else ""
    if wanted is None or not address:
        return wanted
    return msgspec.structs.replace(wanted, ids={**wanted.ids, ENCAPSULATION: address})


def _tunnel_address(reader: Reader, ids: Mapping[str, str]) -> str | None:
    """Return an interface's tunnel address if the node has several networks. The addresses may change.

    An interface outside these networks gets the default address, because OVN before 24.03 would pick any.
    """
    networks = plan.node_networks(this_node(reader))
    usual = reader.get(Encapsulation, "")
    if not networks or usual is None:
        return None
    pod = reader.get(Pod, pod_of(ids))
    if pod is None:
        return ids.get(ENCAPSULATION, usual.ip)
    subnet_name = ids.get(POD_SUBNET) or pod.metadata.annotation(annotation("logical_switch", provider_of(ids)))
    subnet = reader.get(Subnet, subnet_name)
    return networks.get(subnet.spec.node_network if subnet is not None else "", usual.ip)


def _tunnel_end(_uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    """Extract the remote address of a tunnel to a node. Flow-based tunnels and mirror tunnels are ignored."""
    address = row["options"].get("remote_ip", "") if row["type"] in _BETWEEN_NODES else ""
    return (address, True) if ":" in address or "." in address else ("", None)


def _datapath(_uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    return "", row["external_ids"].get("ovn-bridge-datapath-type", "")


def _removable(row: ActualRow) -> bool:
    """Claim only pod ports. Other undesired ports are kept, or are deleted with their bridge."""
    return bool(row.columns["name"].endswith("_h"))


def _of_a_pod(row: ActualRow) -> bool:
    return "pod" in row.columns["external_ids"]


FEATURE = Feature(
    name="switch",
    kinds=(Kind(NODE, Node), Kind(POD, Pod), Kind(SUBNET, Subnet)),
    units=(
        Unit("integration-bridge", OPTIONS, _bridge),
        Unit("tunnels", OPTIONS, _tunnels),
        Unit("node-port", OPTIONS, _node_port),
        Unit("pod-port", "PodPort", _pod_port),
    ),
    indexes=(Index(PORTS_OF, "PodPort", lambda port: (pod_of(port.ids),)),),
    facts=(Fact("Interface", TUNNEL_ENDS, _tunnel_end), Fact("Open_vSwitch", DATAPATH, _datapath)),
    owns={"Port": _removable, "QoS": _of_a_pod, "Queue": _of_a_pod},
    tables=(Encapsulation.__name__, HOST_ADDRESSES, HOST_NETWORKS),
)


def vhost_user_rows(name: str, ids: Mapping[str, str], recorded_limits: str) -> Iterator[Row]:
    """Yield a vhost-user port, its interface and its QoS row.

    Its packets bypass the kernel, so Open vSwitch polices its rates. The pod's egress is the ingress of Open vSwitch.
    """
    settings = limits.from_text(recorded_limits)
    qos = None
    if rate := limits.own_rate(settings, "ingress"):
        qos = Ref("QoS", (name, _POLICER))
        bucket = {"cir": str(rate), "cbs": str(_policer_burst(settings, "ingress"))}
        policer: Columns = {"type": _POLICER, "external_ids": {"pod": name}, "other_config": bucket}
        yield Row(qos.table, qos.key, policer)
    yield from port(
        name,
        ids,
        {"qos": qos},
        type="dpdkvhostuserclient",
        options={"vhost-server-path": vhost_path(name, ids[VHOST_USER])},
        mtu_request=int(ids.get(VHOST_MTU, 0)) or None,
        ingress_policing_rate=limits.own_rate(settings, "egress") // _BYTES_IN_KILOBIT,
        ingress_policing_burst=_policer_burst(settings, "egress") // _BYTES_IN_KILOBIT,
    )


def _policer_burst(settings: Mapping[str, str], direction: str) -> int:
    """Return the burst in bytes."""
    requested = int(settings.get(f"{direction}_burst", 0)) * MEGABIT
    return requested or int(limits.own_rate(settings, direction) * _BURST_SECONDS)
