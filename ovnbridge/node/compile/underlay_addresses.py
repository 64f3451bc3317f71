"""Serves LoadBalancer addresses of an underlay subnet (`enableExternalLBAddress`) with flows in the provider bridge.

A speaker such as MetalLB's answers ARP with the bridge's MAC address, so packets for the address go to the host. With
`externalTrafficPolicy: Local`, the host's DNAT keeps the client's address. An underlay pod then replies straight into
the physical network, and the host never reverses the DNAT. Both directions cross the provider bridge, so the bridge
does the DNAT instead. Whatever these flows do not serve still goes to the host.

    table 0    packets to an address, and from a backend, go through conntrack
    table 1    a translated packet goes to its backend, and a new connection gets a backend's number
    table 2    that number selects the DNAT
    table 3    a backend's packets continue as on any bridge
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.engine.endpoints import merged_slice
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.underlay import Vlan
from ovnbridge.model.kernel import BRIDGE_FLOW
from ovnbridge.model.kube import EndpointSlice, Pod, Service, ServicePort
from ovnbridge.model.ovn import Key
from ovnbridge.model.resource import ENDPOINT_SLICE, POD, SERVICE, SUBNET, VLAN
from ovnbridge.model.service import OTHER_PROXY, Backend, balancer_addresses, chosen, service_of, slice_ports
from ovnbridge.node.compile.options import options
from ovnbridge.node.compile.pod_interfaces import interfaces
from ovnbridge.node.compile.provider_network import ProviderBridge, network_and_tag
from ovnbridge.node.compile.rows import bridge_flow, disjoint
from ovnbridge.node.names import localnet_patch_port

_ZONE: Final = 65079
"""The conntrack zone. ovn-controller allocates its zones upwards from 1."""
PORT_NUMBERS: Final = "OpenFlowPort"
"""The World table with the OpenFlow port numbers of the interfaces that are no logical ports, by name."""
_SUBNETS: Final = "subnets-with-balancer-addresses"
_PODS: Final = "pods-by-namespace"
_PROTOCOLS: Final = ("TCP", "UDP", "SCTP")


class _Path(NamedTuple):
    """How frames of an underlay subnet cross this node's provider bridge. `vlan` is an OpenFlow match."""

    subnet: str
    cidrs: str
    bridge: str
    mac: str
    uplink: int
    patch: int
    vlan: str


@memoised
def _paths(reader: Reader) -> tuple[_Path, ...]:
    """Return the subnets with `enableExternalLBAddress` that OVN has connected on this node."""
    paths = []
    for name in reader.by(_SUBNETS, ""):
        subnet = reader.get(Subnet, name)
        vlan = reader.get(Vlan, subnet.spec.vlan) if subnet is not None else None
        if subnet is None or vlan is None:
            continue
        network, tag = network_and_tag(vlan)
        bridge = reader.get(ProviderBridge, network)
        if bridge is None or not bridge.mac:
            continue
        uplink, patch = (reader.get(PORT_NUMBERS, port) for port in (bridge.port, localnet_patch_port(name)))
        if uplink and patch:
            match = f"dl_vlan={tag}" if tag else "vlan_tci=0/0xfff"
            paths.append(_Path(name, subnet.spec.cidr_block, bridge.name, bridge.mac, uplink, patch, match))
    return tuple(paths)


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or service.spec.external_traffic_policy != "Local" or service.metadata.label(OTHER_PROXY):
        return
    for vip in map(address.shortest, balancer_addresses(service)):
        for path in reader.query(_paths):
            if address.contains(path.cidrs, vip):
                yield from (bridge_flow(path.bridge, text) for text in _flows(reader, service, path, vip))


def _flows(reader: Reader, service: Service, path: _Path, vip: str) -> Iterator[str]:
    """Yield the flows of one address, if this node has a backend in the address's subnet."""
    node = options(reader).node_name
    version = address.host_family(vip) or 4
    names = reader.by("service-slices", service.metadata.key)
    slices = list(filter(None, (merged_slice(reader, name) for name in names)))
    macs = {}
    for host in _local_hosts(slices, node):
        if address.host_family(host) != version:
            continue
        if mac := _backend_mac(reader, service.metadata.namespace, path.subnet, host):
            macs[host] = mac
    if not macs:
        return
    ip = "ip" if version == 4 else "ipv6"
    field = "nw" if version == 4 else "ipv6"
    # Every node has these flows. Only the node whose MAC address the speaker announces receives the frames.
    arrives = f"in_port={path.uplink},{path.vlan},dl_dst={path.mac},{ip},{field}_dst={vip}"
    yield f"table=0,priority=100,{arrives},actions=ct(zone={_ZONE},nat,table=1)"
    for host, mac in macs.items():
        translated = f"{path.vlan},ct_state=+trk-inv,{ip},ct_{field}_dst={vip},{field}_dst={host}"
        yield f"table=1,priority=200,{translated},actions=mod_dl_dst:{mac},output:{path.patch}"
        yield f"table=0,priority=100,in_port={path.patch},{ip},{field}_src={host},actions=ct(zone={_ZONE},nat,table=3)"
    yield "table=1,priority=1,ct_state=+trk+dnat,actions=drop"  # The connection's backend is gone.
    yield "table=1,priority=0,actions=NORMAL"
    yield "table=3,priority=0,actions=NORMAL"
    here = [port for endpoint_slice in slices for port in slice_ports(endpoint_slice, node)]
    for port in service.spec.ports or ():
        candidates = chosen(here, version, port.name, port.protocol)
        backends = sorted(backend for backend in candidates if backend.address in macs)
        if backends and port.protocol in _PROTOCOLS:
            yield from _new_connections(service, port, path, vip, backends)


def _local_hosts(slices: list[EndpointSlice], node: str) -> set[str]:
    """Return the endpoints on a node. One that is not ready gets no new connections, but keeps its open ones."""
    hosts: set[str] = set()
    for endpoint_slice in slices:
        for endpoint in endpoint_slice.endpoints or ():
            if endpoint.node_name == node:
                hosts.update(endpoint.addresses[:1])
    return hosts


def _new_connections(
    service: Service, port: ServicePort, path: _Path, vip: str, backends: list[Backend]
) -> Iterator[str]:
    """Yield the flows that choose a backend by a hash: of the connection, or with session affinity, of the client."""
    version = address.host_family(vip)
    protocol = port.protocol.lower()
    field = "nw"
    if version != 4:
        protocol += "6"
        field = "ipv6"
    match = f"{path.vlan},{protocol},{field}_dst={vip},tp_dst={port.port}"
    hashed = "nw_src" if service.spec.session_affinity == "ClientIP" else "symmetric_l3l4+udp"
    choose = f"multipath({hashed},0,hrw,{len(backends)},0,reg0[0..15]),resubmit(,2)"
    sources = [""]
    if ranges := service.spec.load_balancer_source_ranges:
        permitted = disjoint(cidr for cidr in map(str.strip, ranges) if address.family(cidr) == version)
        sources = [f",{field}_src={cidr}" for cidr in permitted]
    for source in sources:
        yield f"table=1,priority=100,ct_state=+trk+new,{match}{source},actions={choose}"
    for number, backend in enumerate(backends):
        translate = f"ct(commit,zone={_ZONE},nat(dst={backend}),table=1)"
        yield f"table=2,priority=100,reg0={number}/0xffff,{match},actions={translate}"


def _backend_mac(reader: Reader, namespace: str, subnet: str, host: str) -> str | None:
    """Return the MAC address of the namespace's pod that has this address in the subnet, or None."""
    for key in reader.by(_PODS, namespace):
        for interface in reader.query(interfaces, key):
            if interface.subnet == subnet and host in interface.addresses and address.valid_mac(interface.mac):
                return interface.mac
    return None


def _port_number(_uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    logical = "iface-id" in row["external_ids"]
    if not logical and (row["ofport"] or 0) > 0:
        return row["name"], row["ofport"]
    return "", None


FEATURE: Final = Feature(
    name="underlay-addresses",
    kinds=(
        Kind(SERVICE, Service),
        Kind(ENDPOINT_SLICE, EndpointSlice),
        Kind(SUBNET, Subnet),
        Kind(VLAN, Vlan),
        Kind(POD, Pod),
    ),
    units=(Unit("underlay-address", "Service", _service, lambda reader: reader.any(_SUBNETS, "")),),
    indexes=(
        Index("service-slices", "EndpointSlice", service_of),
        Index(_SUBNETS, "Subnet", lambda subnet: ("",) if subnet.spec.enable_external_lb_address else ()),
        Index(_PODS, "Pod", lambda pod: (pod.metadata.namespace,)),
    ),
    facts=(Fact("Interface", PORT_NUMBERS, _port_number),),
    owns={BRIDGE_FLOW: lambda row: True},
)
