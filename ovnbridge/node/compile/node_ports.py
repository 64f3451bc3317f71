"""Handles connections from inside the cluster to NodePorts with `externalTrafficPolicy: Local`.

The destination node cannot DNAT these and keep the client's address: OVN's router would send the pod's reply straight
to the client, bypassing the node's conntrack entry. OVN therefore does the DNAT, for pods and for host processes, if
the node has endpoints (`compile/services/topology.py`).

A remote pod's connection reaches the host only if the node has none. kube-proxy then leads it to any endpoint, as it
does under Kube-OVN. Without kube-proxy it is rejected, which is what Kubernetes' tests of Services expect.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.former import former_names
from ovnbridge.model.kube import Node, Pod, Service
from ovnbridge.model.resource import NODE, POD, SERVICE
from ovnbridge.model.service import OTHER_PROXY, by_asked_node
from ovnbridge.model.stops import Reason
from ovnbridge.node import plan
from ovnbridge.node.compile import stops
from ovnbridge.node.compile.connection_marks import Bit
from ovnbridge.node.compile.options import OPTIONS, options, this_node
from ovnbridge.node.compile.outgoing import ALL_BITS, HAIRPINS, MASQUERADE_MARK, PODS_HERE
from ovnbridge.node.compile.pod_interfaces import private_subnet
from ovnbridge.node.compile.rows import EVERYTHING, PORT, SKIP_UNTRACKED, chain, element, member, nft_set, route, rule
from ovnbridge.node.compile.subnets import FAMILIES, family, interval_sets, ranges
from ovnbridge.node.compile.vpc_services import access_vpc
from ovnbridge.node.names import NODE_INTERFACE

_PORTS: Final = "local-node-ports"
_BALANCED: Final = "balanced"
"""The sets of the subnets that use OVN's load balancers."""
_THROUGH_OVN: Final = 0x1000
"""Packet mark: route through OVN, not directly to the other node. The portmap plug-in masquerades mark 0x2000."""
_FROM_OVN: Final = Bit.FROM_NODE_THROUGH_OVN.value
"""Connection mark: another node's request arrived through OVN, and replies must return the same way."""
_KEEP_SOURCE: Final = Bit.TO_OWN_NODE_PORT.value
"""Connection mark: keep the source address even if kube-proxy marks the packet for masquerade."""
_TABLE: Final = 1079
"""The number of the route table that leads into OVN."""
THROUGH_OVN_PRIORITY: Final = 1079


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    """Compile the sets, chains and routing table that all node ports share."""
    for ending, word in FAMILIES:
        yield nft_set(f"{PODS_HERE}{ending}", f"typeof {word} daddr;")
        yield nft_set(f"{HAIRPINS}{ending}", f"typeof {word} saddr . {word} daddr;")
    if not options(reader).primary:
        return
    yield nft_set(_PORTS, f"typeof {PORT};")
    node = this_node(reader)
    host_rules = _host_rules(plan.internal_ips(node) if node else {})
    yield chain("node-ports-asked", host_rules, hook="route output -150")
    keep_source = f"ct mark & {_KEEP_SOURCE:#x} != 0 meta mark set meta mark & {ALL_BITS ^ MASQUERADE_MARK:#x}"
    # The kernel datapath copies the mark to the outer tunnel packet, which the ip rule would route into OVN again.
    routed = f'oifname "{NODE_INTERFACE}" meta mark set meta mark & {ALL_BITS ^ _THROUGH_OVN:#x}'
    yield chain("node-ports-routed", [routed], hook="filter postrouting 150")
    yield chain("node-ports-shown", [keep_source], hook="filter postrouting -150")
    from_ovn = f'iifname "{NODE_INTERFACE}" ct state new'
    marked = f"ct mark set ct mark | {_FROM_OVN:#x}"
    from_nodes = [f"{from_ovn} {word} saddr @nodes{ending} {marked}" for ending, word in FAMILIES]
    yield chain("node-ports-comers", from_nodes, hook="filter prerouting -150")
    port = plan.node_port(node) if node is not None else None
    if port is None:
        return
    for gateway in port.gateways:
        everything = EVERYTHING[int(family(gateway))]
        yield rule(everything, mark=_THROUGH_OVN, table=_TABLE, priority=THROUGH_OVN_PRIORITY)
        yield route(everything, table=_TABLE, gateway=gateway)


def _host_rules(internal_ips: Mapping[int, str]) -> Iterator[str]:
    """Yield the rules for host processes.

    Connections to other nodes go through OVN. Connections to this node keep their source address, which OVN routes back
    to the node.
    """
    through_ovn = f"meta mark set meta mark | {_THROUGH_OVN:#x}"
    yield SKIP_UNTRACKED
    # A host process may be the endpoint of another node's connection, and OVN must see its reply.
    yield f"ct direction reply ct mark & {_FROM_OVN:#x} != 0 {through_ovn}"
    for ending, word in FAMILIES:
        yield f"{PORT} @{_PORTS} {word} daddr @nodes{ending} {through_ovn}"
        if address := internal_ips.get(int(ending)):
            here = f"{word} saddr {address} fib daddr type local"
            yield f"{PORT} @{_PORTS} {here} ct mark set ct mark | {_KEEP_SOURCE:#x}"


def _rejection(reader: Reader, _: str) -> Iterator[Item]:
    if options(reader).primary:
        balanced = [subnet_range.cidr for subnet_range in reader.query(ranges) if subnet_range.balanced]
        yield from interval_sets(_BALANCED, balanced)
        yield chain("node-ports-unserved", _unserved(), hook="filter prerouting -110")


def _unserved() -> Iterator[str]:
    """Yield the rules that reject remote pods, which reach the host only if it has no endpoint."""
    to_port = f"fib daddr type local {PORT} @{_PORTS}"
    yield "ct state != new return"
    for ending, word in FAMILIES:
        pods = f"{word} saddr @{_BALANCED}{ending} {word} saddr != @{PODS_HERE}{ending}"
        yield from stops.reject(Reason.EXTERNAL_LOCAL, f'iifname "{NODE_INTERFACE}" {pods} {to_port}')


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or not by_asked_node(service) or service.metadata.label(OTHER_PROXY):
        return
    if options(reader).primary and not access_vpc(reader, service):  # OVN's default VPC does not know that one.
        for port in service.spec.ports or ():
            if port.node_port:
                yield member(_PORTS, element(port.protocol.lower(), port.node_port))


def _pod(reader: Reader, key: str) -> Iterator[Item]:
    pod = reader.get(Pod, key)
    if pod is None or pod.status.phase in ("Succeeded", "Failed") or private_subnet(reader, key):
        return
    for entry in pod.status.pod_ips or ():
        yield member(f"{PODS_HERE}{family(entry.ip)}", element(entry.ip))
        yield member(f"{HAIRPINS}{family(entry.ip)}", element(entry.ip, entry.ip))


FEATURE = Feature(
    name="node-ports",
    kinds=(Kind(SERVICE, Service), Kind(POD, Pod), Kind(NODE, Node)),
    units=(
        Unit("node-port-rules", OPTIONS, _rules),
        Unit("local-node-port", "Service", _service),
        Unit("pod-here", "Pod", _pod),
    ),
)
REJECTION = Feature(name="node-port-rejection", units=(Unit("node-port-rejection", OPTIONS, _rejection),))
"""Only for a node that replaces kube-proxy."""


former_names(__name__, PORT="ovnbridge.node.compile.rows:PORT")
