"""A cluster as plain values: its objects, what each one needs, and which combinations are valid."""

from __future__ import annotations

import enum
from dataclasses import dataclass

from tests.combinations import addresses
from tests.combinations.addresses import BOTH_FAMILIES, Block

DEFAULT_VPC = "ovn-cluster"
GATEWAY_NAMESPACE = "gateways"
"""The administrator's namespace in which all gateway pods run."""


class Protocol(enum.StrEnum):
    TCP = "tcp"
    UDP = "udp"


class Direction(enum.StrEnum):
    INGRESS = "ingress"
    EGRESS = "egress"


SERVER_PORTS = {Protocol.TCP: 7080, Protocol.UDP: 7090}
"""Every pod, node and host answers on these ports."""
SERVICE_PORT = 80


@dataclass(frozen=True)
class Item:
    """One part of a cluster. Most are one Kubernetes object; some are fields of several."""

    name: str

    def needs(self):
        """Return the names of the items without which this one cannot exist."""
        return ()


@dataclass(frozen=True)
class Vpc(Item):
    """A custom VPC."""


@dataclass(frozen=True)
class ClusterAccess(Item):
    """The annotation that connects a custom VPC to the nodes."""

    vpc: str

    def needs(self):
        return (self.vpc,)


@dataclass(frozen=True)
class Subnet(Item):
    """A Subnet, and a namespace of the same name for its pods."""

    vpc: str
    block: Block
    families: tuple[int, ...] = BOTH_FAMILIES
    nat_outgoing: bool = False
    gateway_node: str | None = None
    private: bool = False
    allowed: tuple[Block, ...] = ()
    u2o: bool = False
    mtu: int | None = None

    def needs(self):
        return (self.vpc,)

    @property
    def underlay(self):
        return self.block in addresses.PHYSICAL_NETWORKS.values()

    @property
    def routed(self):
        """Whether the router of its VPC is the gateway of its pods."""
        return self.u2o or not self.underlay


@dataclass(frozen=True)
class PodRoute:
    """A route of a pod in the external subnet, through the router port with a host number."""

    block: Block
    router: int


@dataclass(frozen=True)
class Pod(Item):
    """A pod, or a virtual machine. Another `node` for a machine is a live migration."""

    subnet: str
    number: int
    node: str
    app: str = "web"
    security_group: str | None = None
    machine: bool = False
    annotated: bool = False
    """Whether it has the annotations and labels that any tenant may set. They must not let it reach more."""
    routes: tuple[PodRoute, ...] = ()
    from_vip: bool = False
    """Whether it takes its addresses from a Vip."""

    def needs(self):
        groups = (self.security_group,) if self.security_group else ()
        return (self.subnet, *groups)


@dataclass(frozen=True)
class Peering(Item):
    """A link between two VPCs, with routes to each other's overlay subnets."""

    vpcs: tuple[str, str]
    number: int

    def needs(self):
        return self.vpcs


@dataclass(frozen=True)
class GatewayNodes(Item):
    nodes: tuple[str, ...]


@dataclass(frozen=True)
class Attachment(Item):
    """The port of a VPC's router on the external subnet."""

    vpc: str
    number: int
    bfd: bool = False

    def needs(self):
        return (self.vpc, "external", "gateway-nodes")


@dataclass(frozen=True)
class NatGateway(Item):
    subnet: str
    number: int
    replicas: int = 1
    sources: tuple[str, ...] = ()
    """Its `internalSubnets`. Without any, the VPC's default route leads to the gateway."""

    def needs(self):
        return (self.subnet, *self.sources)


@dataclass(frozen=True)
class EgressGateway(Item):
    """A VpcEgressGateway for the subnet `source`, or for its pods with one `app`. It takes two host numbers."""

    subnet: str
    number: int
    source: str
    app: str | None = None
    replicas: int = 1
    bfd: bool = False

    def needs(self):
        return (self.subnet, self.source)

    def external_addresses(self, family):
        return tuple(addresses.UPLINK.host(self.number + replica, family) for replica in range(2))


@dataclass(frozen=True)
class Eip(Item):
    """An OvnEip if `holder` is an Attachment, and an IptablesEIP if it is a NatGateway. Its rules follow it."""

    holder: str
    number: int

    def needs(self):
        return (self.holder,)


@dataclass(frozen=True)
class NatRule(Item):
    eip: str
    internal: str
    """A pod. For SNAT it may be a subnet."""

    def needs(self):
        return (self.eip, self.internal)


@dataclass(frozen=True)
class Snat(NatRule):
    pass


@dataclass(frozen=True)
class Fip(NatRule):
    type: str = ""


@dataclass(frozen=True)
class Dnat(NatRule):
    protocol: Protocol
    port: int


@dataclass(frozen=True)
class Service(Item):
    subnet: str
    number: int
    app: str
    node_port: int | None = None
    local: bool = False
    """Whether its `externalTrafficPolicy` is Local."""

    def needs(self):
        return (self.subnet,)


@dataclass(frozen=True)
class Grant(Item):
    """A Service's grant to a namespace of another VPC, and that VPC's import."""

    service: str
    namespace: str

    def needs(self):
        return (self.service, self.namespace)


@dataclass(frozen=True)
class PolicyRule:
    """A rule of a NetworkPolicy. Its peer is a block, or else the pods with `namespace` and `app`. None is any."""

    block: Block | None = None
    namespace: str | None = None
    app: str | None = None
    protocol: Protocol | None = None


@dataclass(frozen=True)
class NetworkPolicy(Item):
    namespace: str
    direction: Direction
    app: str | None = None
    rules: tuple[PolicyRule, ...] = ()

    def needs(self):
        return (self.namespace,)


@dataclass(frozen=True)
class SubnetAcl(Item):
    """An entry of `spec.acls` that drops one protocol between the subnet and a block."""

    subnet: str
    direction: Direction
    priority: int
    remote: Block
    protocol: Protocol

    def needs(self):
        return (self.subnet,)


@dataclass(frozen=True)
class GroupRule:
    direction: Direction
    allows: bool
    remote: Block
    protocol: Protocol | None = None


@dataclass(frozen=True)
class SecurityGroup(Item):
    """Its first matching rule decides."""

    rules: tuple[GroupRule, ...] = ()


@dataclass(frozen=True)
class LostUplink(Item):
    """A fault that lasts over several steps: a node has no link to the external network."""

    node: str


class Cluster:
    """An immutable set of items, the oldest first."""

    def __init__(self, items=()):
        self._items = {item.name: item for item in items}

    def __iter__(self):
        return iter(self._items.values())

    def __contains__(self, name):
        return name in self._items

    def __getitem__(self, name):
        return self._items[name]

    def all(self, kind, **fields):
        """Return the items of a kind whose fields have these values."""
        of_kind = (item for item in self if isinstance(item, kind))
        return [item for item in of_kind if all(getattr(item, name) == value for name, value in fields.items())]

    def first(self, kind, **fields):
        return next(iter(self.all(kind, **fields)), None)

    def put(self, item):
        """Add or replace an item. If the result would be invalid, return this cluster."""
        changed = Cluster((*self, item))
        if self._strands_pods(item):
            return self
        if changed._lacks_needs(item) or not changed._is_consistent():
            return self
        return changed

    def remove(self, name):
        """Remove an item, and all that need it."""
        remaining = Cluster(item for item in self if item.name != name)
        for item in remaining:
            if remaining._lacks_needs(item):
                return remaining.remove(item.name)
        return remaining

    def subnet_of(self, item):
        return item if isinstance(item, Subnet) else self[item.subnet]

    def vpc_of(self, item):
        match item:
            case Subnet() | Attachment():
                return item.vpc
            case Eip():
                return self.vpc_of(self[item.holder])
            case NatRule():
                return self.vpc_of(self[item.eip])
        return self.subnet_of(item).vpc

    def has_access(self, vpc):
        return bool(self.all(ClusterAccess, vpc=vpc))

    def reaches_nodes(self, vpc):
        return vpc == DEFAULT_VPC or self.has_access(vpc)

    def working_grants(self, **fields):
        """Return the grants that have an effect. The controller warns of all others, so no manifest has them."""

        def works(service, client):
            return self.reaches_nodes(self.vpc_of(service)) and self.reaches_nodes(client.vpc)

        return [grant for grant in self.all(Grant, **fields) if works(self[grant.service], self[grant.namespace])]

    def holder_of(self, rule):
        return self[self[rule.eip].holder]

    def rules_of(self, holder, kind=NatRule):
        return [rule for rule in self.all(kind) if self.holder_of(rule) == holder]

    def address_of(self, item, family):
        """Return the address of a Pod, Service or Eip, or None if it lacks the family."""
        if isinstance(item, Eip):
            in_ovn = isinstance(self[item.holder], Attachment)
            block = addresses.EXTERNAL if in_ovn else addresses.UPLINK
            return block.host(item.number, family)
        subnet = self.subnet_of(item)
        if family not in subnet.families:
            return None
        block = addresses.SERVICES if isinstance(item, Service) else subnet.block
        return block.host(item.number, family)

    def peers_of(self, vpc):
        linked = [peering.vpcs for peering in self.all(Peering) if vpc in peering.vpcs]
        return [other for pair in linked for other in pair if other != vpc]

    def overlays_of(self, vpc):
        return [subnet for subnet in self.all(Subnet, vpc=vpc) if not subnet.underlay]

    def routed_subnets(self, vpc):
        """Return the subnets to which the router of a VPC has a route: its own, and those of its peers."""
        subnets = [subnet for subnet in self.all(Subnet, vpc=vpc) if subnet.routed]
        for peer in self.peers_of(vpc):
            subnets += self.overlays_of(peer)
        return subnets

    def _lacks_needs(self, item):
        return any(name not in self and name not in (DEFAULT_VPC, GATEWAY_NAMESPACE) for name in item.needs())

    def _strands_pods(self, item):
        """Return whether an edit switches U2O under running pods, which keep their gateway and their MTU."""
        is_edit = isinstance(item, Subnet) and item.name in self
        return is_edit and self[item.name].u2o != item.u2o and bool(self.all(Pod, subnet=item.name))

    def _is_consistent(self):
        """Return whether no two items claim what only one can have. Two floating IPs for one pod may compete."""
        claims = []
        for vpc in (DEFAULT_VPC, *(vpc.name for vpc in self.all(Vpc))):
            claims += [("route", vpc, subnet.block) for subnet in self.routed_subnets(vpc)]
        claims += filter(None, map(self._claim_of, self))
        return len(claims) == len(set(claims))

    def _claim_of(self, item):
        claims = {
            Peering: lambda: frozenset(item.vpcs),
            ClusterAccess: lambda: item.vpc,
            Grant: lambda: (item.service, item.namespace),
            Attachment: lambda: item.vpc,
            NatGateway: lambda: self.vpc_of(item),
            EgressGateway: lambda: item.source,
            Snat: lambda: (self.holder_of(item), item.internal),
            Fip: lambda: item.eip,
            Dnat: lambda: (item.eip, item.protocol, item.port),
            LostUplink: lambda: None,
        }
        kind = type(item)
        return (kind, claims[kind]()) if kind in claims else None
