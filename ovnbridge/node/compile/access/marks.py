"""The conntrack zones, marks and route tables of cluster access, and the names of its sets.

A connection has a client and a server, and either can be in a VPC.

- The client's link is the zone of the connection's original direction. Two VPCs can so use equal addresses and ports.
- The connection mark says where the server is: behind one of this node's links, or on another node.

Each packet gets the mark of the side to which it goes, and an ip rule for that mark chooses the route. A mark has a
number in its upper half, and a kind in its low seven bits, which keeps it apart from other programs' marks. The bits of
kube-proxy, Cilium and `node_ports.py` are in between.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.engine.items import Item, Row
from ovnbridge.model.service import Backend
from ovnbridge.node.compile.connection_marks import Bit
from ovnbridge.node.compile.families import BOTH, PerFamily
from ovnbridge.node.compile.rows import EVERYTHING, chain, entry, route, rule, skipping_rule
from ovnbridge.node.names import LINK_PREFIX

LINK_NUMBERS: Final = range(1, 5001)
_FIRST_ZONE: Final = 60000
OVN_ZONES: Final = f"1-{_FIRST_ZONE - 1}"
"""With the kernel datapath, OVN takes its zones from the same table."""

LINK: Final = 0x4F
NODE: Final = 0x4E
"""The two kinds of mark. They differ in one bit."""
KIND_BITS: Final = 0x7F
EITHER_KIND_BITS: Final = 0x7E
ROUTE_BITS: Final = 0xFFFF0000 | KIND_BITS
KEEPS_SOURCE: Final = Bit.KEEPS_SOURCE.value
"""Bit of a connection mark: the server sees the client's address."""
MAY_LEAVE: Final = Bit.MAY_LEAVE.value
"""Bit of a connection mark: the client's subnet has `natOutgoing`."""
IS_EGRESS: Final = Bit.IS_EGRESS.value
"""Bit of a connection mark: only `natOutgoing` has admitted the connection, so it ends with that."""
OF_PLATFORM: Final = Bit.OF_PLATFORM.value
"""Bit of a connection mark: the client is a part of the platform."""
TO_ENDPOINT: Final = Bit.TO_ENDPOINT.value
"""Bit of a connection mark: the client has dialled an endpoint of a shared Service."""
OTHER_BITS: Final = 0xFFFFFFFF ^ ROUTE_BITS
"""A packet keeps these bits of its mark, because they belong to other programs."""
RULE_PRIORITY: Final = 5
"""Ahead of the ip rules of other programs, which would route a packet for a VPC by its address."""

FROM_LINK: Final = f'iifname "{LINK_PREFIX}*"'
TO_LINK: Final = f'oifname "{LINK_PREFIX}*"'
CLIENT_ZONES: Final = f"{_FIRST_ZONE + LINK_NUMBERS[0]}-{_FIRST_ZONE + LINK_NUMBERS[-1]}"
CLIENT_IN_VPC: Final = f"ct zone {CLIENT_ZONES}"

# Maps that lead a new connection into a VPC.
MAPS: Final = "access-"
"""The prefix for `service_chains.PortRules`, which fills `services`, `node-ports`, `refused` and `refused-ports`."""
ALIASES: Final = PerFamily("access-aliases")
PROBES: Final = PerFamily("access-probes")
HOST_PORTS: Final = PerFamily("access-host-ports")
ADDRESSED_HOST_PORTS: Final = PerFamily("access-addressed-host-ports")
PLATFORM_PODS: Final = PerFamily("access-platform-pods")
ENDPOINTS_IN_VPCS: Final = PerFamily("access-endpoints-in-vpcs")
DNS_CACHES: Final = PerFamily("access-dns-caches")
"""This one leads out of a VPC."""

# Maps that lead to the chain which marks a packet for a `Way`.
WAYS: Final = "access-ways"
"""By mark."""
PLATFORM_NODES: Final = PerFamily("access-platform-nodes")
"""By the address of a platform's pod on another node."""

# Maps that lead to the chain which knows the clients of a destination.
PLATFORM_TARGETS: Final = PerFamily("access-platform-targets")
ENDPOINTS: Final = PerFamily("access-endpoints")
FORMER_ENDPOINTS: Final = PerFamily("access-former-endpoints")
"""Only open connections pass this one."""
RESTRICTED: Final = PerFamily("access-restricted")
"""The ports of cluster IPs that stop some new connections although their clients have a grant."""

# Maps with an entry for each link.
ZONES: Final = "access-zones"
SOURCES: Final = "access-sources"
CLIENTS: Final = "access-client-ways"
WITHOUT_EGRESS: Final = "access-without-egress"
"""Only a link of a VPC that has a subnet without `natOutgoing` has an entry."""
ENDED: Final = "access-ended"
"""The chain that ends an open connection."""

# Sets that admit connections.
SHARED: Final = PerFamily("access-shared")
"""The cluster IPs that every VPC reaches."""
TO_HOSTS: Final = PerFamily("access-to-hosts")
"""The cluster IPs that may lead their importers to any endpoint."""
OWN: Final = PerFamily("access-own")
"""A zone, and an address of a Service in its VPC."""
LEFT_TO_OVN: Final = PerFamily("access-left-to-ovn")
"""Those of `OWN` that are cluster IPs, and that only OVN may translate (`node/compile/left_to_ovn.py`)."""
RETURNING_LINKS: Final = "access-returning-links"
"""The links of the VPCs that route the reply to any address back to the node."""
OWN_NODE_PORTS: Final = "access-own-node-ports"
OWN_LOCAL_PORTS: Final = "access-own-local-ports"
"""A zone, and a node port of its VPC with `externalTrafficPolicy: Local`."""
OWN_HEALTH_PORTS: Final = "access-own-health-ports"
"""A zone, and the `healthCheckNodePort` of a Service in its VPC. A process of the node answers there."""
OUTER_ADDRESSES: Final = PerFamily("access-outer-addresses")
"""The LoadBalancer addresses and `externalIPs` of all Services."""
BALANCERS: Final = PerFamily("access-balancers")
"""The addresses and ports of LoadBalancers, which a subnet with `natOutgoing` reaches as any outside client does."""
OUT_OF_RANGE: Final = PerFamily("access-out-of-range")
"""Those of LoadBalancers whose source ranges lack this node's address."""
GRANTED: Final = PerFamily("access-granted")
"""A zone, the address of a local pod, and a cluster IP. The default VPC has the zone 0."""
OPEN: Final = PerFamily("access-open")
"""The cluster IPs that every pod of the default VPC reaches."""
CLUSTER_IPS: Final = PerFamily("access-cluster-ips")
"""The cluster IPs that lead into a VPC."""


class Way(NamedTuple):
    """Where a mark leads: into the link with this number, or to the node with this number."""

    kind: int
    number: int

    @property
    def mark(self) -> int:
        """The mark of the packets that go this way."""
        return self.number << 16 | self.kind

    @property
    def zone(self) -> int:
        """The conntrack zone of a link's clients."""
        return _FIRST_ZONE + self.number

    @property
    def interface(self) -> str:
        """The name of a link."""
        return f"{LINK_PREFIX}{self.number}"

    @property
    def statement(self) -> str:
        """The nft statement that sends a new connection this way."""
        return f"ct mark set ct mark | {self.mark:#x}"

    @property
    def _set_mark(self) -> str:
        return f"meta mark set meta mark & {OTHER_BITS:#x} | {self.mark:#x}"

    @property
    def chain(self) -> str:
        """The name of the chain of `marking`."""
        return f"way.{self.mark:x}"

    def marking(self) -> Iterator[Item]:
        """Yield the chain that marks a packet. nft cannot combine bits of the packet's and the connection's mark."""
        yield chain(self.chain, [self._set_mark])
        yield entry(WAYS, str(self.mark), f"goto {self.chain}")

    def entering(self) -> Row:
        """Return the chain that sends a new connection into a link, with its own destination."""
        # An address mapped to itself keeps the rules of other programs from translating it.
        rules = (f"{self.statement} dnat {family.word} to {family.daddr}" for family in BOTH)
        return chain(f"probe.{self.interface}", rules)

    def translation(self, protocol: str, word: str, destination: Backend) -> str:
        """Return the nft statements that send a new connection this way, to another destination.

        DNAT in `output` routes the packet again at once. That fails for the source 127.0.0.1 without the packet's mark.
        """
        return f"{self.statement} {self._set_mark} meta l4proto {protocol} dnat {word} to {destination}"

    def routing(self, version: int, gateway: str) -> Iterator[Row]:
        """Yield the ip rule and the route for one family."""
        table = self.kind << 16 | self.number
        interface = self.interface if self.kind == LINK else ""
        yield route(EVERYTHING[version], table=table, gateway=gateway, link=interface)
        yield rule(EVERYTHING[version], table=table, priority=RULE_PRIORITY, mark=self.mark, mask=ROUTE_BITS)


def surrounding_rules(version: int) -> Iterator[Row]:
    """Yield the ip rules with which a packet without a mark skips those of all links and nodes."""
    everything = EVERYTHING[version]
    after = RULE_PRIORITY + 1
    yield skipping_rule(everything, priority=RULE_PRIORITY - 1, to=after, unless_mark=NODE, mask=EITHER_KIND_BITS)
    # The kernel jumps only to a priority that has a rule. No link has the number 0, so this one matches nothing.
    yield rule(everything, table=LINK << 16, priority=after, mark=Way(LINK, 0).mark, mask=ROUTE_BITS)
