"""Parses the CIDRs of classes and tenants, and keeps them off the addresses that the cluster itself uses.

Nodes relay probes to the pods of custom VPCs, and those pods reach Services and external networks. A tenant's subnet
must therefore not have the address of a node, a Service, the default VPC or a physical network.
"""

from __future__ import annotations

import ipaddress
from typing import Final

from ovnbridge.compile.indexes import filtered_index
from ovnbridge.compile.nodes.node import node_addresses
from ovnbridge.compile.options import options, options_of, service_cidrs
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.vpcs.cluster_access import AccessOptions
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.numbers import is_whole

MAX_PREFIX_LENGTH: Final = {4: 29, 6: 125}
"""By IP version. Such a subnet has a gateway and five pods."""
UNDERLAY_SUBNETS: Final = filtered_index("underlay-subnets", "Subnet", lambda subnet: subnet.spec.vlan)


def parsed(text: str) -> address.Network | str:
    """Return the network of a CIDR, or an error message."""
    if not is_whole(text.partition("/")[2]) or address.family(text) is None:
        return f"{text!r} is not a CIDR: write an address and a prefix length, such as 192.168.5.0/24"
    network = address.network(text)
    if ipaddress.ip_interface(text).ip != network.network_address:
        return f"{text} has host bits: write {network}"
    if network.prefixlen > MAX_PREFIX_LENGTH[network.version]:
        return f"{text} is too small: use a prefix length of at most {MAX_PREFIX_LENGTH[network.version]}"
    return network


def is_inside(inner: address.Network, outer: address.Network) -> bool:
    """Return whether a network is a part of another, or equal to it."""
    return inner.version == outer.version and inner.prefixlen >= outer.prefixlen and inner.overlaps(outer)


def _reserved(reader: Reader) -> tuple[tuple[address.Network, str], ...]:
    """Return each range that the cluster uses, with a description that a tenant may read. Memoised query."""
    opts = options(reader)
    ranges = [(str(special), f"the special range {special}") for special in address.SPECIAL]
    ranges += [(cidr, f"the Service CIDR {cidr}") for cidr in reader.query(service_cidrs)]
    ranges += [(host, "the address of a node") for host in sorted(reader.query(node_addresses))]
    ranges.append((opts.kubernetes_service_host, "the address of the API server"))
    names = {*reader.by("subnet-vpc", opts.cluster_router), *reader.by("subnet-vpc", "")}
    for name in sorted({*names, *reader.by(UNDERLAY_SUBNETS.name, "")}):
        subnet = reader.query(described, name)
        cidrs = address.split(subnet.spec.cidr_block) if subnet is not None else ()
        ranges += [(cidr, f"the cluster's subnet {cidr}") for cidr in cidrs]
    ranges += [(cidr, f"the link to the nodes, {cidr}") for cidr in options_of(reader, AccessOptions).vpc_link_cidr]
    return tuple((address.network(text), words) for text, words in ranges if address.family(text))


def reserved_overlap(reader: Reader, network: address.Network) -> str:
    """Describe the first range of the cluster that a network overlaps, or return "". Memoised query."""
    for reserved, words in reader.query(_reserved):
        if reserved.version == network.version and reserved.overlaps(network):
            return words
    return ""
