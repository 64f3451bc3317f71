"""The address plan of the generated clusters and of the physical networks around them."""

from __future__ import annotations

import functools
from dataclasses import dataclass
from ipaddress import ip_address, ip_network

BOTH_FAMILIES = (4, 6)


@dataclass(frozen=True)
class Block:
    """An IPv4 and an IPv6 CIDR. A host has the same number in both."""

    ipv4: str
    ipv6: str

    def cidr(self, family):
        return network_of(self.ipv4 if family == 4 else self.ipv6)

    def host(self, number, family):
        # An IPv6 address shows the digits of the IPv4 address, as the lab's own addresses do.
        offset = number if family == 4 else int(str(number), 16)
        return self.cidr(family)[offset]

    def hosts(self, number, families=BOTH_FAMILIES):
        return tuple(self.host(number, family) for family in families)

    def __contains__(self, address):
        return address in self.cidr(address.version)


@functools.cache
def network_of(address_or_cidr):
    return ip_network(address_or_cidr)


def overlay_block(number):
    return Block(f"10.{number}.0.0/24", f"fd00:10:{number}::/112")


def peering_link(number):
    return Block(f"100.65.{number}.0/30", f"fd00:100:65:{number}::/126")


def is_private(address):
    """Return whether an address belongs to an overlay subnet, a Service, the join subnet or a peering."""
    return any(address in block for block in _PRIVATE)


def parse_peer(text):
    """Parse the address that a socket reports for its peer."""
    return ip_address(text.partition("%")[0])


ANYWHERE = Block("0.0.0.0/0", "::/0")
DEFAULT_SUBNET = Block("10.16.0.0/16", "fd00:10:16::/112")
JOIN = Block("100.64.0.0/16", "fd00:100:64::/112")
VPC_LINK = Block("100.65.0.0/29", "fd00:100:65::/125")
"""Between a node and each VPC with cluster access."""
SERVICES = Block("10.96.0.0/12", "fd00:10:96::/112")
_PRIVATE = (Block("10.0.0.0/8", "fd00:10::/32"), Block("100.64.0.0/10", "fd00:100::/32"))

NODE_NETWORK = Block("172.30.0.0/24", "fd00:172:30::/64")
OUTSIDE = Block("203.0.113.0/24", "2001:db8:113::/64")
EXTERNAL = Block("172.31.0.0/24", "fd00:172:31::/64")
"""The underlay network on which VPCs have router ports."""
PLANT = Block("172.29.0.0/24", "fd00:172:29::/64")
"""The underlay network that may have U2O."""
UPLINK = Block("172.28.0.0/24", "fd00:172:28::/64")
"""The macvlan network of gateway pods."""
SECOND_ON_VLAN = Block("172.27.0.0/24", "fd00:172:27::/64")
"""A second subnet on the VLAN of another one. It has no hosts."""
UNUSED = Block("198.51.100.0/24", "2001:db8:100::/64")
"""Nothing has these addresses, and only the probes of a load-balancer rule go to one."""
PHYSICAL_NETWORKS = {"external": EXTERNAL, "plant": PLANT, "uplink": UPLINK}
NODE_INTERFACES = {"external": "eth1", "plant": "eth2", "uplink": "eth3"}

# Host numbers. The generator numbers its items from FIRST_GENERATED to LAST_GENERATED.
GATEWAY = 1
PHYSICAL_HOST = 2
U2O_ROUTER = 3
OWN_NODE = 2
FORWARDING_NODE = 3
OUTSIDE_HOST = 10
FIRST_GENERATED = 20
LAST_GENERATED = 250
ADDITIONAL_ADDRESS = 253
FIRST_LOAD_BALANCER = 200
"""In the nodes' network."""

NODES = {"node1": 101, "node2": 102, "node3": 103}


def node_address(node, family):
    return NODE_NETWORK.host(NODES[node], family)
