"""ProviderNetwork, Vlan and this Node → the physical interfaces that join provider bridges.

`node/provider/bridges.py` brings each network's bridge into use in steps, since the host's own traffic may pass there.
How far it has got it says with a `ProviderBridge`, of which the rows are made here.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, TypeAlias

import msgspec

from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.labels import matches
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.address import valid_mac
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.underlay import ProviderNetwork, Vlan
from ovnbridge.model.kernel import STATIC_MAC
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import ROUTER_NODES, annotation
from ovnbridge.model.ovn import VENDOR, Columns, Key
from ovnbridge.model.resource import POD, PROVIDER_NETWORK, SUBNET, VLAN
from ovnbridge.node.compile.options import DATAPATH, options
from ovnbridge.node.compile.rows import bridge, port, static_mac
from ovnbridge.node.names import localnet_patch_port, pod_of, provider_of

Rows: TypeAlias = Mapping[str, Mapping[str, Mapping[str, Any]]]
NETWORK: Final = "provider-network"
"""In external_ids of a Bridge: whose it is. Only bridges with it are ever removed."""
INTERFACE: Final = "provider-interface"
CARRIED: Final = "provider-carried"
MAPPINGS: Final = "ovn-bridge-mappings"
"""In external_ids of Open_vSwitch, and World table with what it says."""
_PATCH_PORTS: Final = "PatchPort"
"""World table with the numbers of the patch ports that vswitchd has made, by name."""


class Uplink(msgspec.Struct, frozen=True):
    """A provider network on this node. An empty interface: the node is excluded from it."""

    network: str
    interface: str
    tags: tuple[int, ...] = (0,)
    """VLAN tags that its Vlans use, and 0 for frames without one."""
    exchanged: bool = False
    """Whether the bridge is to have the interface's name (`exchangeLinkName`)."""
    made: bool = False
    """Whether the interface is a VLAN interface that is to be made (`autoCreateVlanSubinterfaces`)."""

    @property
    def bridge(self) -> str:
        """The OVS bridge that connects it."""
        return self.interface if self.exchanged else f"br-{self.network}"

    @property
    def port(self) -> str:
        """The name of the interface as a port of the bridge."""
        return f"br-{self.network}" if self.exchanged else self.interface


def uplinks(
    networks: Iterable[ProviderNetwork], vlans: Iterable[Vlan], node: str, labels: Mapping[str, str]
) -> dict[str, Uplink]:
    """By name of the network, what a node with these labels is to have. Networks in deletion are left out."""
    tags: dict[str, set[int]] = {}
    for vlan in vlans:
        provider, tag = _network_and_tag(vlan)
        tags.setdefault(provider, {0}).add(tag)
    found = {}
    for network in networks:
        name, spec = network.metadata.name, network.spec
        if network.metadata.deletion_timestamp:
            continue
        selector = spec.node_selector
        member = matches(selector, labels) if selector is not None else node not in spec.exclude_nodes
        own = (custom.interface for custom in spec.custom_interfaces if node in custom.nodes)
        interface = next(own, spec.default_interface) if member else ""
        used, exchanged = tuple(sorted(tags.get(name, {0}))), spec.exchange_link_name and bool(interface)
        found[name] = Uplink(name, interface, used, exchanged, spec.auto_create_vlan_subinterfaces)
    return found


def _network_and_tag(vlan: Vlan) -> tuple[str, int]:
    return vlan.spec.provider or vlan.spec.provider_interface_name, vlan.spec.id or vlan.spec.vlan_id


class ProviderBridge(msgspec.Struct, frozen=True):
    """The bridge of a provider network, whose name is the key; it comes into use field by field."""

    name: str
    port: str
    """The physical interface."""
    mac: str = ""
    """Empty for one that Open vSwitch chooses."""
    tags: tuple[int, ...] = ()
    """VLAN tags that the interface takes, sorted; none before it is a port."""
    carried: str = ""
    """What the bridge's link has taken over from the interface."""
    served: bool = False
    """Whether OVN finds the network there."""


def read_bridge(rows: Rows, network: str, name: str, port: str) -> ProviderBridge:
    """What the rows of Open vSwitch amount to, for a bridge and an interface of these names."""
    bridge = next((row for row in rows["Bridge"].values() if row["name"] == name), None)
    trunks = next((row["trunks"] for row in rows["Port"].values() if row["name"] == port), ())
    return ProviderBridge(
        name=name,
        port=port,
        mac=bridge["other_config"].get("hwaddr", "") if bridge else "",
        tags=tuple(sorted(trunks)),
        carried=bridge["external_ids"].get(CARRIED, "") if bridge else "",
        served=any(f"{network}:{name}" in _entries(row) for row in rows["Open_vSwitch"].values()),
    )


def read_bridges(rows: Rows) -> dict[str, ProviderBridge]:
    """By name of the network, the bridges that say that they are for one."""
    named = [(row["name"], row["external_ids"]) for row in rows["Bridge"].values() if NETWORK in row["external_ids"]]
    return {ids[NETWORK]: read_bridge(rows, ids[NETWORK], name, ids[INTERFACE]) for name, ids in named}


def mappings(reader: Reader) -> str:
    """Which bridge OVN takes for which network; those of others stay (memoised question)."""
    wanted = {network: reader.get(ProviderBridge, network) for network in reader.keys("ProviderBridge")}
    served = [f"{network}:{bridge.name}" for network, bridge in wanted.items() if bridge and bridge.served]
    before = reader.get(MAPPINGS, "") or ()
    stay = [entry for entry in before if entry in served or entry.partition(":")[0] not in wanted]
    return ",".join(dict.fromkeys((*stay, *served)))


def _entries(row: Mapping[str, Any]) -> tuple[str, ...]:
    return tuple(filter(None, row["external_ids"].get(MAPPINGS, "").split(",")))


def _mapped(_uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    return "", _entries(row)


def _bridge(reader: Reader, network: str) -> Iterator[Item]:
    wanted = reader.get(ProviderBridge, network)
    if wanted is None:
        return
    ids = {"vendor": VENDOR, NETWORK: network, INTERFACE: wanted.port}
    yield from bridge(
        wanted.name,
        datapath_type=reader.get(DATAPATH, "") or "",
        fail_mode="standalone",
        external_ids=ids | ({CARRIED: wanted.carried} if wanted.carried else {}),
        other_config={"hwaddr": wanted.mac} if wanted.mac else {},
    )
    if wanted.tags:
        more: Columns = {"trunks": frozenset(wanted.tags), "external_ids": {"vendor": VENDOR}}
        yield from port(wanted.port, {}, more, bridge=wanted.name)


def _patch_port(_uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    return (row["name"], row["ofport"]) if row["type"] == "patch" and (row["ofport"] or 0) > 0 else ("", None)


def _router_mac(reader: Reader, name: str) -> Iterator[Item]:
    """The router of `u2oInterconnection` speaks from every node with one MAC address. A bridge that has learned it from
    the wire would drop what the wire sends to the router here."""
    subnet = reader.get(Subnet, name)
    if subnet is None or not subnet.spec.u2o_interconnection:
        return
    if subnet.metadata.annotation(ROUTER_NODES):  # one node has the address, and the others must reach it by the wire
        return
    yield from _behind_patch_port(reader, subnet, subnet.status.u2o_interconnection_mac)


def _pod_mac(reader: Reader, name: str) -> Iterator[Item]:
    """A switch in hairpin mode reflects a pod's broadcasts, and the bridge would learn the pod's address on the wire.

    The ports of virtual machines, whose addresses move between nodes, do not name a pod and get no entry.
    """
    port = reader.get("PodPort", name)
    pod = reader.get(Pod, pod_of(port.ids)) if port is not None else None
    if port is None or pod is None or options(reader).learn_pod_macs:
        return
    provider = provider_of(port.ids)
    subnet = reader.get(Subnet, pod.metadata.annotation(annotation("logical_switch", provider)))
    if subnet is not None and subnet.spec.vlan:
        yield from _behind_patch_port(reader, subnet, pod.metadata.annotation(annotation("mac_address", provider)))


def _behind_patch_port(reader: Reader, subnet: Subnet, mac: str) -> Iterator[Item]:
    """The static entry that sends a MAC address of an underlay subnet to OVN."""
    vlan, patch = reader.get(Vlan, subnet.spec.vlan), localnet_patch_port(subnet.metadata.name)
    if vlan is not None and valid_mac(mac) and reader.get(_PATCH_PORTS, patch):
        network, tag = _network_and_tag(vlan)
        if found := reader.get(ProviderBridge, network):
            yield static_mac(found.name, tag, mac, patch)


FEATURE = Feature(
    name="provider-network",
    kinds=(Kind(PROVIDER_NETWORK, ProviderNetwork), Kind(VLAN, Vlan), Kind(SUBNET, Subnet), Kind(POD, Pod)),
    units=(
        Unit("provider-bridge", "ProviderBridge", _bridge),
        Unit("router-mac", "Subnet", _router_mac),
        Unit("pod-mac", "PodPort", _pod_mac),
    ),
    facts=(Fact("Open_vSwitch", MAPPINGS, _mapped), Fact("Interface", _PATCH_PORTS, _patch_port)),
    owns={"Bridge": lambda row: NETWORK in row.columns["external_ids"], STATIC_MAC: lambda row: True},
)
