"""Computes the provider bridges of this node from ProviderNetworks, Vlans and the Node.

`node/provider/bridges.py` sets up each bridge in steps, because the host's own traffic may use the interface. It
records the current step in a `ProviderBridge`, which this module turns into OVS rows.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, TypeAlias

import msgspec

from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.labels import matches
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.address import valid_mac
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.underlay import ProviderNetwork, Vlan
from ovnbridge.model.kernel import STATIC_MAC
from ovnbridge.model.kube import Pod
from ovnbridge.model.link_names import bridge_name_problem
from ovnbridge.model.names import ROUTER_NODES
from ovnbridge.model.ovn import VENDOR, Columns, Key
from ovnbridge.model.resource import POD, PROVIDER_NETWORK, SUBNET, VLAN
from ovnbridge.node.compile.options import DATAPATH, options
from ovnbridge.node.compile.pod_interfaces import of_port
from ovnbridge.node.compile.rows import bridge, port, static_mac
from ovnbridge.node.compile.subnets import WITH_U2O
from ovnbridge.node.names import INTEGRATION_BRIDGE, NODE_INTERFACE, localnet_patch_port, pod_of

Rows: TypeAlias = Mapping[str, Mapping[str, Mapping[str, Any]]]
NETWORK: Final = "provider-network"
"""The key in a Bridge's external_ids that names its provider network. Only bridges with this key are removed."""
INTERFACE: Final = "provider-interface"
CARRIED: Final = "provider-carried"
_LEASED: Final = "provider-leased"
MAPPINGS: Final = "ovn-bridge-mappings"
"""The key in Open_vSwitch external_ids, and the World table that has its current entries."""
MAC_MAPPINGS: Final = "ovn-chassis-mac-mappings"
"""The same for the MAC addresses that replace a router's own on a physical network. Kube-OVN sets them."""
PATCH_PORTS: Final = "PatchPort"
"""The World table with the OpenFlow port numbers of the existing patch ports, by name."""


class Uplink(msgspec.Struct, frozen=True):
    """A provider network's configuration on this node. An empty `interface` means that the node is excluded."""

    network: str
    interface: str
    tags: tuple[int, ...] = (0,)
    """The VLAN IDs of the network's Vlans, and 0 for untagged frames."""
    exchanged: bool = False
    """Whether the bridge takes the interface's name (`exchangeLinkName`)."""
    made: bool = False
    """Whether the agent creates a missing VLAN subinterface (`autoCreateVlanSubinterfaces`)."""
    preserves_all: bool = False
    """Whether each VLAN interface of the host may move to the bridge (`preserveVlanInterfaces`)."""
    preserved: tuple[str, ...] = ()
    """The VLAN interfaces that may move in any case (`vlanInterfaces`)."""

    def is_preserved(self, name: str) -> bool:
        return self.preserves_all or name in self.preserved

    @property
    def bridge(self) -> str:
        """The name of the OVS bridge."""
        return self.interface if self.exchanged else f"br-{self.network}"

    @property
    def port(self) -> str:
        """The name of the interface as a port of the bridge."""
        return f"br-{self.network}" if self.exchanged else self.interface


def uplinks(
    networks: Iterable[ProviderNetwork], vlans: Iterable[Vlan], node: str, labels: Mapping[str, str]
) -> dict[str, Uplink]:
    """Return the uplink of each provider network for a node with these labels. Terminating networks are omitted."""
    tags: dict[str, set[int]] = {}
    for vlan in vlans:
        provider, tag = network_and_tag(vlan)
        tags.setdefault(provider, {0}).add(tag)
    by_network = {}
    for network in networks:
        name = network.metadata.name
        spec = network.spec
        if network.metadata.deletion_timestamp:
            continue
        selector = spec.node_selector
        member = matches(selector, labels) if selector is not None else node not in spec.exclude_nodes
        custom_interfaces = (custom.interface for custom in spec.custom_interfaces if node in custom.nodes)
        interface = next(custom_interfaces, spec.default_interface) if member else ""
        used = tuple(sorted(tags.get(name, {0})))
        exchanged = spec.exchange_link_name and bool(interface)
        by_network[name] = Uplink(
            name,
            interface,
            used,
            exchanged,
            made=spec.auto_create_vlan_subinterfaces,
            preserves_all=spec.preserve_vlan_interfaces,
            preserved=spec.vlan_interfaces,
        )
    return by_network


def network_and_tag(vlan: Vlan) -> tuple[str, int]:
    """Return the provider network and the VLAN ID of a Vlan."""
    return vlan.spec.provider or vlan.spec.provider_interface_name, vlan.spec.id or vlan.spec.vlan_id


class ProviderBridge(msgspec.Struct, frozen=True):
    """The desired bridge of a provider network, keyed by the network's name. Setup fills in one field at a time."""

    name: str
    port: str
    """The physical interface."""
    mac: str = ""
    """The bridge's MAC address. If it is empty, Open vSwitch chooses one."""
    tags: tuple[int, ...] = ()
    """The sorted VLAN IDs that the port trunks. Empty until the interface is attached."""
    carried: str = ""
    """The encoded addresses, routes and neighbours that moved from the interface to the bridge."""
    served: bool = False
    """Whether the bridge is listed in `ovn-bridge-mappings`."""
    leased: tuple[str, ...] = ()
    """The moved IPv4 addresses that came from DHCP."""


def name_problem(uplink: Uplink, bridges: Mapping[str, ProviderBridge]) -> str:
    """Return an error if an uplink needs a link name that is too long or in use, or "". `bridges` exist."""
    if problem := bridge_name_problem(uplink.network):
        return problem
    if uplink.network in bridges:
        return ""
    users = dict.fromkeys((INTEGRATION_BRIDGE, NODE_INTERFACE), "OVN")
    for network, other in bridges.items():
        users |= dict.fromkeys((other.name, other.port), f"provider network {network}")
    for name in (uplink.bridge, uplink.port):
        if name in users:
            return f"the link {name} is already used by {users[name]}: choose another name or interface"
    return ""


def read_bridge(rows: Rows, network: str, name: str, port: str) -> ProviderBridge:
    """Build a `ProviderBridge` from the OVS rows of the named bridge and port."""
    bridge = next((row for row in rows["Bridge"].values() if row["name"] == name), None)
    trunks = next((row["trunks"] for row in rows["Port"].values() if row["name"] == port), ())
    return ProviderBridge(
        name=name,
        port=port,
        mac=bridge["other_config"].get("hwaddr", "") if bridge else "",
        tags=tuple(sorted(trunks)),
        carried=bridge["external_ids"].get(CARRIED, "") if bridge else "",
        leased=tuple(bridge["external_ids"].get(_LEASED, "").split()) if bridge else (),
        served=any(f"{network}:{name}" in _entries(row) for row in rows["Open_vSwitch"].values()),
    )


def read_bridges(rows: Rows) -> dict[str, ProviderBridge]:
    """Return the existing provider bridges by network name."""
    named = [(row["name"], row["external_ids"]) for row in rows["Bridge"].values() if NETWORK in row["external_ids"]]
    return {ids[NETWORK]: read_bridge(rows, ids[NETWORK], name, ids[INTERFACE]) for name, ids in named}


@memoised
def mappings(reader: Reader) -> str:
    """Return the value of `ovn-bridge-mappings`, keeping entries of unmanaged networks."""
    wanted = {network: reader.get(ProviderBridge, network) for network in reader.keys("ProviderBridge")}
    served = [f"{network}:{bridge.name}" for network, bridge in wanted.items() if bridge and bridge.served]
    before = reader.get(MAPPINGS, "") or ()
    stay = [entry for entry in before if entry in served or entry.partition(":")[0] not in wanted]
    return ",".join(dict.fromkeys((*stay, *served)))


@memoised
def mac_mappings(reader: Reader) -> str:
    """Return the value of `ovn-chassis-mac-mappings`: only entries of unmanaged networks."""
    managed = set(reader.keys("ProviderBridge"))
    present = reader.get(MAC_MAPPINGS, "") or ()
    return ",".join(entry for entry in present if entry.partition(":")[0] not in managed)


def _entries(row: Mapping[str, Any], key: str = MAPPINGS) -> tuple[str, ...]:
    return tuple(filter(None, row["external_ids"].get(key, "").split(",")))


def _mac_mappings(_uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    return "", _entries(row, MAC_MAPPINGS)


def _bridge_mappings(_uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    return "", _entries(row)


def _bridge(reader: Reader, network: str) -> Iterator[Item]:
    """Compile a provider bridge. Its NIC becomes a port only while the network has VLAN tags."""
    wanted = reader.get(ProviderBridge, network)
    if wanted is None:
        return
    ids = {"vendor": VENDOR, NETWORK: network, INTERFACE: wanted.port}
    if wanted.leased:
        ids[_LEASED] = " ".join(wanted.leased)
    yield from bridge(
        wanted.name,
        datapath_type=reader.get(DATAPATH, "") or "",
        fail_mode="standalone",
        external_ids=ids | ({CARRIED: wanted.carried} if wanted.carried else {}),
        other_config={"hwaddr": wanted.mac} if wanted.mac else {},
    )
    if wanted.tags:
        more: Columns = {
            "trunks": frozenset(wanted.tags),
            "external_ids": {"vendor": VENDOR},
            # ovs-vswitchd does not reconfigure when only `trunks` changes. It does when `other_config` changes.
            "other_config": {"ovnbridge-trunks": ",".join(map(str, sorted(wanted.tags)))},
        }
        yield from port(wanted.port, {}, more, bridge=wanted.name)
    if wanted.served and wanted.mac and not options(reader).learn_pod_macs:
        # A switch in hairpin mode reflects the host's broadcasts, and the bridge would learn its address at the NIC.
        yield from (static_mac(wanted.name, tag, wanted.mac, wanted.name) for tag in wanted.tags)


def _patch_port(_uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    if row["type"] == "patch" and (row["ofport"] or 0) > 0:
        return row["name"], row["ofport"]
    return "", None


def _router_mac(reader: Reader, name: str) -> Iterator[Item]:
    """Pin the router MAC of `u2oInterconnection` to the patch port.

    The router uses one MAC address on every node. If the bridge learned it on the physical port, it would drop the
    frames that arrive there for the router.
    """
    subnet = reader.get(Subnet, name)
    if subnet is None or not subnet.spec.u2o_interconnection:
        return
    if subnet.metadata.annotation(ROUTER_NODES):  # one node hosts the router port; others use the physical network
        return
    yield from _behind_patch_port(reader, subnet, subnet.status.u2o_interconnection_mac)


def _pod_mac(reader: Reader, name: str) -> Iterator[Item]:
    """Pin a local underlay pod's MAC address to the patch port.

    A physical switch in hairpin mode reflects the pod's broadcasts, and the bridge would learn the address on the
    physical port. Virtual machines get no entry, because their addresses move between nodes.
    """
    port = reader.get("PodPort", name)
    pod = reader.get(Pod, pod_of(port.ids)) if port is not None else None
    if port is None or pod is None or options(reader).learn_pod_macs:
        return
    interface = of_port(reader, pod, name, port.ids)
    subnet = reader.get(Subnet, interface.subnet)
    if subnet is not None and subnet.spec.vlan:
        yield from _behind_patch_port(reader, subnet, interface.mac)


def _behind_patch_port(reader: Reader, subnet: Subnet, mac: str) -> Iterator[Item]:
    """Yield the static FDB entry that sends a MAC address of an underlay subnet to OVN."""
    vlan = reader.get(Vlan, subnet.spec.vlan)
    patch = localnet_patch_port(subnet.metadata.name)
    if vlan is not None and valid_mac(mac) and reader.get(PATCH_PORTS, patch):
        network, tag = network_and_tag(vlan)
        if bridge := reader.get(ProviderBridge, network):
            yield static_mac(bridge.name, tag, mac, patch)


FEATURE = Feature(
    name="provider-network",
    kinds=(Kind(PROVIDER_NETWORK, ProviderNetwork), Kind(VLAN, Vlan), Kind(SUBNET, Subnet), Kind(POD, Pod)),
    indexes=(WITH_U2O,),
    units=(
        Unit("provider-bridge", "ProviderBridge", _bridge),
        Unit("router-mac", "Subnet", _router_mac, lambda reader: reader.any(WITH_U2O.name, "")),
        Unit("pod-mac", "PodPort", _pod_mac),
    ),
    facts=(
        Fact("Open_vSwitch", MAPPINGS, _bridge_mappings),
        Fact("Open_vSwitch", MAC_MAPPINGS, _mac_mappings),
        Fact("Interface", PATCH_PORTS, _patch_port),
    ),
    owns={"Bridge": lambda row: NETWORK in row.columns["external_ids"], STATIC_MAC: lambda row: True},
)
