"""Where a packet goes if no policy drops it, by the manual and by Kube-OVN's documented behaviour."""

from __future__ import annotations

import enum
from dataclasses import dataclass, replace

from tests.combinations import addresses
from tests.combinations.addresses import ANYWHERE, JOIN, NODES, VPC_LINK, network_of, node_address
from tests.combinations.model import (
    DEFAULT_VPC,
    SERVER_PORTS,
    SERVICE_PORT,
    Attachment,
    Dnat,
    EgressGateway,
    Eip,
    Fip,
    GatewayNodes,
    LostUplink,
    NatGateway,
    Pod,
    Service,
    Snat,
    Subnet,
)

HOSTS = {
    "outside": (addresses.OUTSIDE, addresses.OUTSIDE_HOST),
    **{f"host-{name}": (block, addresses.PHYSICAL_HOST) for name, block in addresses.PHYSICAL_NETWORKS.items()},
}
"""The block and the number of each host that is not a part of the cluster."""


class Hop(enum.StrEnum):
    """A feature that carries a packet."""

    SUBNET = "subnet"
    ROUTER = "router"
    PEERING = "peering"
    JOIN = "join subnet"
    UNDERLAY = "underlay"
    U2O = "U2O"
    CLUSTER_IP = "cluster IP"
    NODE_PORT = "node port"
    NAT_OUTGOING = "natOutgoing"
    LINK = "link to the node"
    GRANT = "shared Service"
    UNTRANSLATED = "no translation"
    OVN_SNAT = "OvnSnatRule"
    OVN_FIP = "OvnFip"
    OVN_DNAT = "OvnDnatRule"
    HAIRPIN = "hairpin"
    NAT_GATEWAY = "NAT gateway"
    EGRESS_GATEWAY = "egress gateway"


@dataclass(frozen=True)
class Route:
    """One path that a packet may take. An egress path has no receiver yet."""

    hops: tuple[Hop, ...]
    sources: tuple
    """The CIDRs in which the receiver may see the sender."""
    receiver: str = ""
    certain: bool = True
    """False where the documents promise nothing: the packet may then arrive this way, or be lost."""
    state: tuple = ()
    """What decides where the connection is tracked. An open connection may end when this changes."""
    source_rule: Snat | Fip | None = None
    """The rule with which OVN translates the sender."""
    known_fault: str = ""
    """The name of an entry of `known_faults.py` that may lose the packet, although it must arrive."""

    def then(self, hop, *, certain=True, state=(), **changes):
        hops = (*self.hops, hop)
        return replace(self, hops=hops, certain=self.certain and certain, state=(*self.state, *state), **changes)


def routes(cluster, sender, address, protocol, port):
    """Return the ways of a packet from a pod, a node or a host. There is none if nothing may receive it."""
    packet = _Packet(cluster, address, protocol, port)
    if sender in HOSTS:
        block, number = HOSTS[sender]
        return packet.on_physical_network(Route((), _only(block.host(number, address.version))))
    if sender in NODES:
        return packet.from_node(sender)
    return packet.from_pod(cluster[sender])


def ways_out(cluster, pod, family):
    """Return the ways on which a pod's packets reach the physical network."""
    subnet = cluster.subnet_of(pod)
    own = _only(cluster.address_of(pod, family))
    if subnet.underlay:
        return [Route((Hop.UNDERLAY,), own, certain=_has_link(cluster, pod))]
    untranslated = Route((Hop.UNTRANSLATED,), own, certain=False)
    ways = [*_through_egress_gateway(cluster, pod, family), *_through_nat_gateway(cluster, pod, family)]
    attachment = cluster.first(Attachment, vpc=subnet.vpc)
    if attachment and (rule := _source_rule(cluster, attachment, pod)):
        translated = Route((), _only(cluster.address_of(cluster[rule.eip], family)), source_rule=rule)
        ways.append(_through_ovn(cluster, translated, rule))
    if len(ways) > 1:
        # The manual does not rank the three kinds of gateway.
        return [replace(way, state=tuple(ways), certain=all(way.certain for way in ways)) for way in ways]
    if ways:
        return ways
    if subnet.vpc != DEFAULT_VPC:
        return _through_own_node(cluster, pod, family)
    if not subnet.nat_outgoing:
        return [untranslated]
    return [Route((Hop.NAT_OUTGOING,), _only(node_address(subnet.gateway_node or pod.node, family)))]


def floating_ip_of(cluster, holder, pod_name):
    """Return the floating IP with which a pod leaves: its oldest."""
    return next((rule for rule in cluster.rules_of(holder, Fip) if rule.internal == pod_name), None)


def loses(cluster, floating_ip):
    """Return whether a floating IP has no effect. In OVN a pod has only one; a NAT gateway forwards all to it."""
    holder = cluster.holder_of(floating_ip)
    return isinstance(holder, Attachment) and floating_ip != floating_ip_of(cluster, holder, floating_ip.internal)


def backends_of(cluster, service):
    return cluster.all(Pod, subnet=service.subnet, app=service.app)


def pod_at(cluster, subnets, address):
    """Return the pod that has an address in one of these subnets, or None."""
    for subnet in subnets:
        if address not in subnet.block:
            continue
        for pod in cluster.all(Pod, subnet=subnet.name):
            if cluster.address_of(pod, address.version) == address:
                return pod
    return None


def _only(address):
    return (network_of(address),)


def _from_link(number, family):
    return _only(VPC_LINK.host(number, family))


def _through_own_node(cluster, pod, family):
    """Return the egress of a VPC with cluster access. A default route of the VPC's own takes the packets first."""
    subnet = cluster.subnet_of(pod)
    if not (cluster.has_access(subnet.vpc) and subnet.nat_outgoing):
        return []
    certain = not cluster.all(Attachment, vpc=subnet.vpc)
    return [Route((Hop.NAT_OUTGOING, Hop.LINK), _only(node_address(pod.node, family)), certain=certain)]


def _has_own_way_out(cluster, vpc):
    gateways = cluster.all((Attachment, NatGateway, EgressGateway))
    return any(cluster.vpc_of(gateway) == vpc for gateway in gateways)


def _source_rule(cluster, holder, pod):
    """Return the rule that translates a pod's connections: a floating IP, or else the most specific SNAT rule."""
    snat_rules = {rule.internal: rule for rule in cluster.rules_of(holder, Snat)}
    return floating_ip_of(cluster, holder, pod.name) or snat_rules.get(pod.name) or snat_rules.get(pod.subnet)


def _has_link(cluster, pod):
    return pod.subnet != "external" or not cluster.all(LostUplink, node=pod.node)


def _through_ovn(cluster, route, rule, **changes):
    attachment = cluster.holder_of(rule)
    gateway_nodes = cluster.first(GatewayNodes).nodes
    lost = {fault.node for fault in cluster.all(LostUplink)}
    # Only BFD with the physical gateway notices a lost link.
    works = lost.isdisjoint(gateway_nodes) or (attachment.bfd and not lost.issuperset(gateway_nodes))
    if isinstance(rule, Fip) and rule.type != "centralized" and cluster[rule.internal].node in lost:
        works = False
    hop = {Snat: Hop.OVN_SNAT, Fip: Hop.OVN_FIP, Dnat: Hop.OVN_DNAT}[type(rule)]
    state = (attachment, gateway_nodes, frozenset(lost), rule, is_on_pods_node(cluster, rule))
    return route.then(hop, certain=works, state=state, **changes)


def is_on_pods_node(cluster, rule):
    """Return whether the pod's node translates. Other rules of the EIP or the pod move that to a gateway node."""
    if not isinstance(rule, Fip) or rule.type == "centralized":
        return False
    shares_eip = cluster.all((Snat, Dnat), eip=rule.eip)
    return not shares_eip and not cluster.all(Dnat, internal=rule.internal)


def _translating_nodes(cluster, rule):
    """Return the nodes that may translate for a rule of OVN."""
    return {cluster[rule.internal].node} if is_on_pods_node(cluster, rule) else set(cluster.first(GatewayNodes).nodes)


def _may_exceed_recirculations(cluster, route, rule):
    """Return whether one node may translate both ends, which takes more steps than the userspace datapath allows."""
    if route.source_rule is None:
        return False
    server_leaves_translated = _source_rule(cluster, cluster.holder_of(rule), cluster[rule.internal]) is not None
    same_node = _translating_nodes(cluster, route.source_rule) & _translating_nodes(cluster, rule)
    return server_leaves_translated and bool(same_node)


def _gateway_forwards(cluster, gateway, family):
    """Return whether a gateway certainly forwards a family. A private subnet may drop what it forwards."""
    subnet = cluster.subnet_of(gateway)
    return family in subnet.families and not subnet.private


def _nat_gateway_of(cluster, pod):
    for gateway in cluster.all(NatGateway):
        serves_subnet = not gateway.sources or pod.subnet in gateway.sources
        if serves_subnet and cluster.vpc_of(gateway) == cluster.vpc_of(pod):
            return gateway
    return None


def _through_nat_gateway(cluster, pod, family):
    gateway = _nat_gateway_of(cluster, pod)
    if gateway is None:
        return []
    rule = _source_rule(cluster, gateway, pod)
    if rule is None:
        # The gateway takes the packets and drops them. This way has no source, so nothing arrives on it.
        return [Route((Hop.NAT_GATEWAY,), (), certain=False)] if family in cluster.subnet_of(gateway).families else []
    if family not in cluster.subnet_of(gateway).families:
        return []
    sources = _only(cluster.address_of(cluster[rule.eip], family))
    certain = _gateway_forwards(cluster, gateway, family)
    return [Route((Hop.NAT_GATEWAY,), sources, certain=certain, state=(gateway.name, gateway.replicas, rule))]


def _through_egress_gateway(cluster, pod, family):
    gateway = cluster.first(EgressGateway, source=pod.subnet)
    if gateway is None or gateway.app not in (None, pod.app):
        return []
    sources = tuple(map(network_of, gateway.external_addresses(family)))
    certain = _gateway_forwards(cluster, gateway, family)
    return [Route((Hop.EGRESS_GATEWAY,), sources, certain=certain, state=(gateway.name, gateway.replicas, gateway.bfd))]


class _Packet:
    """The first packet of a connection, without its sender."""

    def __init__(self, cluster, address, protocol, port):
        self.cluster = cluster
        self.address = address
        self.family = address.version
        self.protocol = protocol
        self.port = port

    def from_pod(self, pod):
        cluster = self.cluster
        subnet = cluster.subnet_of(pod)
        start = Route((), _only(cluster.address_of(pod, self.family)))
        if neighbour := pod_at(cluster, [subnet], self.address):
            linked = _has_link(cluster, pod) and _has_link(cluster, neighbour)
            return [start.then(Hop.SUBNET, receiver=neighbour.name, certain=linked)]
        if service := self._at_address(Service):
            if cluster.vpc_of(service) != subnet.vpc:
                return self._to_shared_service(service, pod)
            return self._to_cluster_ip(start, service, pod)
        for own_route in pod.routes:
            if self.address in own_route.block:
                return []  # Its next hop is another VPC's external port, which is isolated.
        if subnet.routed and (inside := self._inside_vpc(start, subnet)):
            return inside
        eip = self._at_address(Eip)
        if eip and cluster.vpc_of(eip) == subnet.vpc:
            # The switch of a U2O subnet has the load balancers for OVN's EIPs too.
            is_on_switch = subnet.u2o and isinstance(cluster[eip.holder], Attachment)
            if is_on_switch or not subnet.underlay:
                return self._hairpin(start, eip, pod)
        return self._leaving_vpc(start, pod)

    def _leaving_vpc(self, start, pod):
        cluster = self.cluster
        subnet = cluster.subnet_of(pod)
        ways = [way for way in ways_out(cluster, pod, self.family) if way.sources]
        if self._is_closed_to_vpcs():
            ways = [way for way in ways if Hop.LINK not in way.hops]
        elif self.address in addresses.UPLINK:
            # The manual does not say whether the subnet of another CNI counts as an underlay subnet.
            ways = [replace(way, certain=False) if Hop.LINK in way.hops else way for way in ways]
        if self._is_on_attached_network(subnet) and _nat_gateway_of(cluster, pod):
            # The route to the router's own network is more specific than the one to the gateway.
            ways = [replace(way, certain=False) for way in ways]
        if self._is_on_own_underlay(subnet):
            ways = [replace(way, certain=False) for way in ways]
            ways.append(start.then(Hop.UNTRANSLATED, certain=False))
        return [route for way in ways for route in self.on_physical_network(way)]

    def from_node(self, node):
        cluster = self.cluster
        own = _only(node_address(node, self.family))
        through_join = Route((Hop.JOIN,), (*own, JOIN.cidr(self.family)))
        if service := self._at_address(Service):
            if cluster.has_access(cluster.vpc_of(service)):
                return self._from_node_into_vpc(node, service)
            return self._to_cluster_ip(through_join, service) if cluster.vpc_of(service) == DEFAULT_VPC else []
        # A peering gives routes to the default VPC's router, and none to the nodes.
        if pod := pod_at(cluster, cluster.all(Subnet, vpc=DEFAULT_VPC, routed=True), self.address):
            return [replace(through_join, receiver=pod.name)]
        return self.on_physical_network(Route((), own))

    def on_physical_network(self, route):
        cluster = self.cluster
        for name, (block, number) in HOSTS.items():
            if self.address == block.host(number, self.family):
                return [replace(route, receiver=name)]
        if node := self._node():
            return self._at_node(route, node)
        underlays = [subnet for subnet in cluster.all(Subnet) if subnet.underlay]
        if pod := pod_at(cluster, underlays, self.address):
            certain = _has_link(cluster, pod)
            return [route.then(Hop.UNDERLAY, receiver=pod.name, certain=certain)]
        eip = self._at_address(Eip)
        return [self._translated(route, rule) for rule in self._inbound_rules(eip)] if eip else []

    def _inside_vpc(self, start, subnet):
        cluster = self.cluster
        if pod := pod_at(cluster, cluster.routed_subnets(subnet.vpc), self.address):
            target = cluster.subnet_of(pod)
            if target.vpc != subnet.vpc:
                # The peer has no route back to an underlay subnet.
                return [start.then(Hop.PEERING, receiver=pod.name, certain=not subnet.underlay)]
            hop = Hop.U2O if subnet.u2o or target.u2o else Hop.ROUTER
            return [start.then(hop, receiver=pod.name)]
        node = self._node()
        if node and subnet.vpc == DEFAULT_VPC and not subnet.underlay:
            return [start.then(Hop.JOIN, receiver=node)]
        return []

    def _is_closed_to_vpcs(self):
        underlays = [subnet.block for subnet in self.cluster.all(Subnet) if subnet.underlay]
        return any(self.address in block for block in (addresses.NODE_NETWORK, *underlays))

    def _to_shared_service(self, service, client):
        cluster = self.cluster
        grants = cluster.working_grants(service=service.name, namespace=client.subnet)
        if not grants:
            return []
        sources = _from_link(addresses.FORWARDING_NODE, self.family)
        if cluster.vpc_of(service) == DEFAULT_VPC:
            sources = (JOIN.cidr(self.family),)
        shared = Route((Hop.GRANT, Hop.LINK), sources, state=(*grants, client.node))
        return [self._with_node_of_server(route) for route in self._to_cluster_ip(shared, service)]

    def _from_node_into_vpc(self, node, service):
        to_backends = []
        for route in self._to_cluster_ip(Route((Hop.LINK,), ()), service):
            is_own = self.cluster[route.receiver].node == node
            sources = _from_link(addresses.OWN_NODE if is_own else addresses.FORWARDING_NODE, self.family)
            to_backends.append(self._with_node_of_server(replace(route, sources=sources)))
        return to_backends

    def _with_node_of_server(self, route):
        """A connection through a link ends when its server migrates."""
        return replace(route, state=(*route.state, self.cluster[route.receiver].node))

    def _is_on_attached_network(self, subnet):
        is_attached = self.cluster.first(Attachment, vpc=subnet.vpc) is not None
        return is_attached and self.address in addresses.PHYSICAL_NETWORKS["external"]

    def _is_on_own_underlay(self, subnet):
        """Return whether an overlay pod sends to an underlay network that its own VPC has, which needs no NAT."""
        underlays = [other for other in self.cluster.all(Subnet, vpc=subnet.vpc) if other.underlay]
        return not subnet.underlay and any(self.address in other.block for other in underlays)

    def _to_cluster_ip(self, route, service, client=None):
        if self.port != SERVICE_PORT:
            return []
        # Without U2O, the physical gateway would have to route the packet back.
        certain = client is None or self.cluster.subnet_of(client).routed
        to_backends = []
        for backend in backends_of(self.cluster, service):
            sources = _only(self.address) if backend == client else route.sources
            to_backends.append(route.then(Hop.CLUSTER_IP, receiver=backend.name, sources=sources, certain=certain))
        return to_backends

    def _at_node(self, route, node):
        if self.port == SERVER_PORTS[self.protocol]:
            return [replace(route, receiver=node)]
        service = self.cluster.first(Service, node_port=self.port)
        if service is None or self.cluster.address_of(service, self.family) is None:
            return []
        if self.cluster.vpc_of(service) != DEFAULT_VPC:
            return self._node_port_of_vpc(route, node, service)
        to_backends = []
        for backend in backends_of(self.cluster, service):
            arrival = route.then(Hop.NODE_PORT, receiver=backend.name, state=(service.local,))
            if not service.local:
                to_backends.append(replace(arrival, sources=(JOIN.cidr(self.family),)))
            elif backend.node == node:
                hops = {way.hops[0] for way in ways_out(self.cluster, backend, self.family)}
                has_gateway = not hops <= {Hop.NAT_OUTGOING, Hop.UNTRANSLATED}
                has_gateway |= self.cluster.subnet_of(backend).gateway_node not in (None, node)
                if has_gateway or self._replies_leave_through_ovn(backend):
                    arrival = replace(arrival, sources=(JOIN.cidr(self.family),), state=(True, "masqueraded"))
                to_backends.append(arrival)
        return to_backends

    def _node_port_of_vpc(self, route, node, service):
        cluster = self.cluster
        vpc = cluster.vpc_of(service)
        if not cluster.has_access(vpc):
            return []
        sources = _from_link(addresses.FORWARDING_NODE, self.family)
        backends = backends_of(cluster, service)
        state = (service.local,)
        if service.local:
            backends = [backend for backend in backends if backend.node == node]
            # With a way out of its own, the VPC's other objects decide whether the node must masquerade.
            may_masquerade = _has_own_way_out(cluster, vpc)
            sources = (*route.sources, *sources) if may_masquerade else route.sources
            state = (True, tuple(cluster) if may_masquerade else ())
        arrival = route.then(Hop.NODE_PORT, sources=sources, state=state).then(Hop.LINK)
        return [self._with_node_of_server(replace(arrival, receiver=backend.name)) for backend in backends]

    def _replies_leave_through_ovn(self, server):
        """Return whether an OvnDnatRule leads to a server's port. It takes all replies to outside clients."""
        forwarded_ports = self.cluster.all(Dnat, internal=server.name, protocol=self.protocol)
        return any(isinstance(self.cluster.holder_of(rule), Attachment) for rule in forwarded_ports)

    def _has_rule_in_nat_gateway(self, server):
        rules = self.cluster.all((Fip, Dnat), internal=server.name)
        return any(isinstance(self.cluster.holder_of(rule), NatGateway) for rule in rules)

    def _hairpin(self, start, eip, client):
        """Return the ways from a pod to an EIP of its own VPC."""
        cluster = self.cluster
        holder = cluster[eip.holder]
        anywhere = (ANYWHERE.cidr(self.family),)
        to_servers = []
        for rule in self._inbound_rules(eip):
            if isinstance(holder, Attachment):
                to_itself = rule.internal == client.name
                sources = anywhere if to_itself else start.sources
                is_ambiguous = to_itself and any(fip.internal != client.name for fip in cluster.all(Fip, eip=eip.name))
                arrival = start.then(Hop.HAIRPIN, receiver=rule.internal, sources=sources, state=(rule,))
                to_servers.append(replace(arrival, known_fault="shared EIP" if is_ambiguous else ""))
                continue
            # The server sees an EIP of the gateway, or the address with which the client left on another way.
            ways = ways_out(cluster, client, self.family)
            direct = [way.hops for way in ways] == [(Hop.NAT_GATEWAY,)]
            sources = (addresses.UPLINK.cidr(self.family),) if direct else anywhere
            to_servers.append(self._translated(start.then(Hop.HAIRPIN, sources=sources, certain=direct), rule))
        return to_servers

    def _inbound_rules(self, eip):
        """Return the rules that may translate the packet's destination."""
        cluster = self.cluster
        rules = cluster.all(Dnat, eip=eip.name, protocol=self.protocol, port=self.port)
        if self.port == SERVER_PORTS[self.protocol]:
            rules += [rule for rule in cluster.all(Fip, eip=eip.name) if not loses(cluster, rule)]
        return [rule for rule in rules if cluster.address_of(cluster[rule.internal], self.family)]

    def _translated(self, route, rule):
        """Return the way to the server of a floating IP or a forwarded port."""
        cluster = self.cluster
        holder = cluster.holder_of(rule)
        server = cluster[rule.internal]
        ways_back = {way.hops[0] for way in ways_out(cluster, server, self.family)}
        if isinstance(holder, Attachment):
            arrival = _through_ovn(cluster, route, rule, receiver=server.name)
            if self._has_rule_in_nat_gateway(server):
                return replace(arrival, known_fault="two ways out")
            return (
                replace(arrival, known_fault="recirculation")
                if _may_exceed_recirculations(cluster, route, rule)
                else arrival
            )
        certain = Hop.NAT_GATEWAY in ways_back and _gateway_forwards(cluster, holder, self.family)
        if len(ways_back) > 1 or self._replies_leave_through_ovn(server):
            route = replace(route, known_fault="two ways out")
        if isinstance(rule, Dnat) and cluster.all(Fip, eip=rule.eip):
            # With Kube-OVN, a floating IP takes all ports of its address.
            certain = False
        vpc = cluster.vpc_of(holder)
        routed = [subnet for subnet in cluster.routed_subnets(vpc) if subnet.u2o or subnet.vpc != vpc]
        if vpc != DEFAULT_VPC and cluster.first(Attachment, vpc=vpc):
            routed.append(cluster["external"])
        if any(source.network_address in subnet.block for source in route.sources for subnet in routed):
            # The VPC reaches such a client without the gateway, so the server sees the EIP.
            route = replace(route, sources=_only(self.address))
        return route.then(Hop.NAT_GATEWAY, receiver=server.name, certain=certain, state=(holder.replicas, rule))

    def _at_address(self, kind):
        items = self.cluster.all(kind)
        return next((item for item in items if self.cluster.address_of(item, self.family) == self.address), None)

    def _node(self):
        return next((node for node in NODES if node_address(node, self.family) == self.address), None)
