"""Node ports with `externalTrafficPolicy: Local`, asked from inside the cluster.

The node that is asked cannot keep a client's address for these: OVN's router sends a pod's answer straight to the node
or pod that asks, past the one that translated. So OVN translates, for pods and for nodes' processes, where
the node has endpoints (`compile/services/topology.py`). What still comes here from other nodes' pods is refused.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.kube import Node, Pod, Service
from ovnbridge.model.resource import NODE, POD, SERVICE
from ovnbridge.model.service import OTHER_PROXY, by_asked_node
from ovnbridge.node import plan
from ovnbridge.node.compile.options import OPTIONS, options, this_node
from ovnbridge.node.compile.outgoing import ALL_BITS, HAIRPINS, MASQUERADE_MARK, PODS_HERE
from ovnbridge.node.compile.rows import chain, element, member, nft_set, route, rule
from ovnbridge.node.compile.subnets import FAMILIES, family, interval_sets, ranges
from ovnbridge.node.names import NODE_INTERFACE

_PORTS: Final = "local-node-ports"
_BALANCED: Final = "balanced"
"""Sets of the subnets whose pods OVN's load balancers serve."""
PORT: Final = "meta l4proto . th dport"
"""Protocol and port that a packet is for, as keys of sets and maps have them."""
_THROUGH_OVN: Final = 0x1000
"""Packet mark: it goes to OVN instead of straight to the other node. The portmap plug-in masquerades mark 0x2000."""
_FROM_OVN: Final = 0x2000
"""Connection mark: another node's request came through OVN, and the answers go back that way."""
_SHOWN: Final = 0x1000
"""Connection mark: it keeps its source address, although kube-proxy asks to hide it."""
_TABLE: Final = 1079
"""Number of the route table that leads there, and priority of its rule."""
_EVERYTHING: Final = {"4": "0.0.0.0/0", "6": "::/0"}


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    for ending, word in FAMILIES:
        yield nft_set(f"{PODS_HERE}{ending}", f"typeof {word} daddr;")
        yield nft_set(f"{HAIRPINS}{ending}", f"typeof {word} saddr . {word} daddr;")
    if not options(reader).primary:
        return
    yield nft_set(_PORTS, f"typeof {PORT};")
    yield from interval_sets(_BALANCED, [found.cidr for found in reader.query(ranges) if found.balanced])
    node = this_node(reader)
    yield chain("node-ports-asked", _asked(plan.internal_ips(node) if node else {}), hook="route output -150")
    shown = f"ct mark & {_SHOWN:#x} != 0 meta mark set meta mark & {ALL_BITS ^ MASQUERADE_MARK:#x}"
    # The kernel datapath keeps the mark on the tunnel's outer packet, and the rule below would route that to OVN again.
    routed = f'oifname "{NODE_INTERFACE}" meta mark set meta mark & {ALL_BITS ^ _THROUGH_OVN:#x}'
    yield chain("node-ports-routed", [routed], hook="filter postrouting 150")
    yield chain("node-ports-shown", [shown], hook="filter postrouting -150")
    yield chain("node-ports-unserved", _unserved(), hook="filter prerouting -110")
    from_ovn = f'iifname "{NODE_INTERFACE}" ct state new'
    marked = f"ct mark set ct mark | {_FROM_OVN:#x}"
    comers = [f"{from_ovn} {word} saddr @nodes{ending} {marked}" for ending, word in FAMILIES]
    yield chain("node-ports-comers", comers, hook="filter prerouting -150")
    port = plan.node_port(node) if node is not None else None
    for gateway in port.gateways if port is not None else ():
        everything = _EVERYTHING[family(gateway)]
        yield rule(everything, mark=_THROUGH_OVN, table=_TABLE, priority=_TABLE)
        yield route(everything, table=_TABLE, gateway=gateway)


def _asked(own: Mapping[int, str]) -> Iterator[str]:
    """What this node's processes ask: other nodes through OVN, this one with the address that OVN leads back to it."""
    through_ovn = f"meta mark set meta mark | {_THROUGH_OVN:#x}"
    # A process here may be the endpoint that another node was led to: OVN must see the answer.
    yield f"ct direction reply ct mark & {_FROM_OVN:#x} != 0 {through_ovn}"
    for ending, word in FAMILIES:
        yield f"{word} daddr @nodes{ending} {PORT} @{_PORTS} {through_ovn}"
        if address := own.get(int(ending)):
            here = f"{word} saddr {address} fib daddr type local"
            yield f"{here} {PORT} @{_PORTS} ct mark set ct mark | {_SHOWN:#x}"


def _unserved() -> Iterator[str]:
    """Pods of other nodes come here only when OVN knows no endpoint on this node."""
    refuse = f"ct state new fib daddr type local {PORT} @{_PORTS} reject with icmpx port-unreachable"
    for ending, word in FAMILIES:
        pods = f"{word} saddr @{_BALANCED}{ending} {word} saddr != @{PODS_HERE}{ending}"
        yield f'iifname "{NODE_INTERFACE}" {pods} {refuse}'


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or not by_asked_node(service) or service.metadata.label(OTHER_PROXY):
        return
    if options(reader).primary:
        for port in service.spec.ports or ():
            if port.node_port:
                yield member(_PORTS, element(port.protocol.lower(), port.node_port))


def _pod(reader: Reader, key: str) -> Iterator[Item]:
    pod = reader.get(Pod, key)
    if pod is None or pod.status.phase in ("Succeeded", "Failed"):
        return
    for found in pod.status.pod_ips or ():
        yield member(f"{PODS_HERE}{family(found.ip)}", element(found.ip))
        yield member(f"{HAIRPINS}{family(found.ip)}", element(found.ip, found.ip))


FEATURE = Feature(
    name="node-ports",
    kinds=(Kind(SERVICE, Service), Kind(POD, Pod), Kind(NODE, Node)),
    units=(
        Unit("node-port-rules", OPTIONS, _rules),
        Unit("local-node-port", "Service", _service),
        Unit("pod-here", "Pod", _pod),
    ),
)
