"""Makes this node answer for the load balancer addresses that the controller assigns to it.

`compile/services/external_address.py` chooses the node. The kernel treats such an address as its own, so the node's
daemons would answer there too. The rules of a Service change the destination of its packets, so a connection that still
has the address on input belongs to no Service, and is dropped. Node ports would answer at the address as well, to a
tenant that may reach it and no node. So their range is dropped before DNAT, except for the Service's own ports.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.address import family, shortest
from ovnbridge.model.kernel import LOCAL_ADDRESS, Guard
from ovnbridge.model.kube import Service
from ovnbridge.model.resource import SERVICE
from ovnbridge.model.service import ANNOUNCED_BY, balancer_addresses, cluster_addresses
from ovnbridge.node.compile import guards
from ovnbridge.node.compile.host_port_rights import NODE_PORTS
from ovnbridge.node.compile.options import IPVS_ADDRESSES, OPTIONS, host_addresses, options
from ovnbridge.node.compile.outgoing import other_nodes
from ovnbridge.node.compile.rows import PORT, chain, element, local_address, member, nft_set
from ovnbridge.node.compile.service_chains import LOCAL_SERVICES, PROTOCOLS, internal_ips
from ovnbridge.node.compile.subnets import FAMILIES

_AFTER_IPVS: Final = "filter input 110"
"""kube-proxy in IPVS mode takes a Service's packets on input, at the priority 99."""


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    rules = []
    node_ports = ["ct state != new return", "meta l4proto != { tcp, udp, sctp } return"]
    for ending, word in FAMILIES:
        yield nft_set(f"{LOCAL_SERVICES}{ending}", f"typeof {word} daddr;")
        yield nft_set(f"announced{ending}", f"typeof {word} daddr;")
        rules.append(f"ct state new {word} daddr @announced{ending} meta l4proto {{ tcp, udp, sctp }} drop")
        yield nft_set(f"announced-ports{ending}", f"typeof {word} daddr . {PORT};")
        node_ports.append(f"{word} daddr . {PORT} @announced-ports{ending} return")
        node_ports.append(f"{word} daddr @announced{ending} th dport {NODE_PORTS[0]}-{NODE_PORTS[-1]} drop")
    yield guards.guarding(
        chain("announced-node-ports", node_ports, hook="filter prerouting -150"), *guards.proxied(reader)
    )
    unicast = f"{guards.NEW_FROM_ELSEWHERE} meta pkttype host"
    to_others = guards.not_addressed("daddr", host_addresses(reader))
    dropped = (Guard("service-addresses", "input", 110, f"{unicast} {match}") for match in to_others)
    yield guards.guarding(chain("announced", rules, hook=_AFTER_IPVS), *dropped)


def _ipvs_addresses(reader: Reader, _: str) -> Iterator[Item]:
    for address in reader.get(IPVS_ADDRESSES, "") or ():
        yield member(LOCAL_SERVICES.holding(address), element(address))


def _cluster_ips(reader: Reader, key: str) -> Iterator[Item]:
    """Keep others' node ports away from a Service's port of the same number, whichever program makes its IP local."""
    service = reader.get(Service, key)
    if service is None or not any(port.port in NODE_PORTS for port in service.spec.ports or ()):
        return
    for address in map(shortest, cluster_addresses(service)):
        if address not in reader.query(internal_ips).values():
            yield member(LOCAL_SERVICES.holding(address), element(address))


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or service.metadata.annotation(ANNOUNCED_BY) != options(reader).node_name:
        return
    for address in map(shortest, balancer_addresses(service)):
        # The namespace's users can write the annotation, and some programs give a Service the addresses of nodes.
        if address in other_nodes(reader):
            continue
        yield local_address(address)
        if address not in host_addresses(reader):  # A pool that overlaps the nodes must not cut a node off.
            yield member(f"announced{family(address)}", element(address))
            yield member(LOCAL_SERVICES.holding(address), element(address))
        for port in service.spec.ports or ():
            if port.port in NODE_PORTS and port.protocol in PROTOCOLS:
                yield member(f"announced-ports{family(address)}", element(address, port.protocol.lower(), port.port))


FEATURE = Feature(
    name="service-address",
    kinds=(Kind(SERVICE, Service),),
    units=(
        Unit("service-address-rules", OPTIONS, _rules),
        Unit("service-address", "Service", _service),
        Unit("cluster-ips-without-node-ports", "Service", _cluster_ips),
        Unit("ipvs-addresses", OPTIONS, _ipvs_addresses),
    ),
    tables=(IPVS_ADDRESSES,),
    owns={LOCAL_ADDRESS: lambda row: True},
)
