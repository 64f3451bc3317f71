"""The probes of a cluster, and what must become of each. Nothing here asks ovnbridge."""

from __future__ import annotations

import itertools
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv6Address

from tests.combinations import addresses, firewall, forwarding
from tests.combinations.addresses import BOTH_FAMILIES, NODES, node_address
from tests.combinations.forwarding import HOSTS, Hop, Route
from tests.combinations.model import (
    DEFAULT_VPC,
    SERVER_PORTS,
    SERVICE_PORT,
    Attachment,
    Direction,
    Dnat,
    EgressGateway,
    Eip,
    Fip,
    NatGateway,
    NetworkPolicy,
    Pod,
    Protocol,
    SecurityGroup,
    Service,
    Snat,
    Subnet,
    SubnetAcl,
)

Address = IPv4Address | IPv6Address
PROBING_NODES = ("node1", "node3")

_BALANCED_ON_SWITCH = ((Hop.CLUSTER_IP,), (Hop.HAIRPIN,))


@dataclass(frozen=True)
class Probe:
    sender: str
    address: Address
    protocol: Protocol
    port: int
    full_size: bool = False
    """Whether the datagram and its reply are as large as each sender's path MTU, and must not be fragmented."""
    next_hop: Address | None = None
    """The neighbour through which a host routes the packet, in place of its gateway."""
    claimed_source: Address | None = None
    """A source address that the pod does not own."""

    def __str__(self):
        words = [f"{self.sender} to {self.address} {self.protocol} {self.port}"]
        if self.full_size:
            words.append("at full size")
        if self.next_hop:
            words.append(f"through {self.next_hop}")
        if self.claimed_source:
            words.append(f"from the address {self.claimed_source}")
        return " ".join(words)


@dataclass(frozen=True)
class Expectation:
    """A probe may arrive only on one of `routes`. With `required`, it must arrive and be answered."""

    routes: tuple[Route, ...] = ()
    required: bool = False
    denied: tuple[Route, ...] = ()
    """The routes on which a policy drops it."""

    def route_of(self, receiver, source):
        """Return the route that explains an arrival, or None."""
        for route in self.routes:
            if route.receiver == receiver and any(source in cidr for cidr in route.sources):
                return route
        return None


def expectations_of(cluster):
    """Return every probe of a cluster with its expectation."""
    expected = {probe: expect(cluster, probe) for probe in _ordinary_probes(cluster)}
    expected |= _probes_through_neighbours(cluster)
    for probe, expectation in list(expected.items()):
        between_pods = probe.sender in cluster and probe.port == SERVER_PORTS[Protocol.UDP]
        if expectation.required and between_pods:
            # Port security drops it. The pod's next address is one that its own subnet would accept.
            unowned = cluster.address_of(cluster[probe.sender], probe.address.version) + 1
            expected[replace(probe, claimed_source=unowned)] = Expectation()
    return expected


def expect(cluster, probe):
    """Return the expectation of a probe that follows its sender's own routes."""
    passing, denied = [], []
    for route in forwarding.routes(cluster, probe.sender, probe.address, probe.protocol, probe.port):
        verdicts = _verdicts(cluster, probe, route)
        if verdicts == {False}:
            denied.append(route)
        else:
            passing.append(replace(route, certain=route.certain and verdicts == {True}))
    required = bool(passing) and not denied and all(route.certain for route in passing)
    return Expectation(tuple(passing), required, tuple(denied))


def endpoints_of(cluster):
    """Return the addresses of everything that sends and answers probes, by name."""
    endpoints = {name: block.hosts(number) for name, (block, number) in HOSTS.items()}
    endpoints |= {node: addresses.NODE_NETWORK.hosts(number) for node, number in NODES.items()}
    for pod in cluster.all(Pod):
        subnet = cluster.subnet_of(pod)
        endpoints[pod.name] = subnet.block.hosts(pod.number, subnet.families)
    return endpoints


def may_appear_outside(cluster, source, destination):
    """Return whether the physical gateway may see a packet with a private source address."""
    for pod in cluster.all(Pod):
        if cluster.address_of(pod, source.version) != source:
            continue
        if any(Hop.UNTRANSLATED in way.hops for way in forwarding.ways_out(cluster, pod, source.version)):
            return True
        own_subnets = cluster.all(Subnet, vpc=cluster.vpc_of(pod))
        if any(subnet.u2o and destination in subnet.block for subnet in own_subnets):
            return True
    return False


def losing_rules(cluster):
    """Return the names of the floating IPs that must not be ready, because their pod has an older one."""
    return {rule.name for rule in cluster.all(Fip) if forwarding.loses(cluster, rule)}


def overridden_rules(cluster):
    """Return the names of the rules that a floating IP overrides. Their status may be either."""
    names = set()
    for rule in cluster.all(Snat):
        if forwarding.floating_ip_of(cluster, cluster.holder_of(rule), rule.internal):
            names.add(rule.name)
    return names


def _ordinary_probes(cluster):
    endpoints = endpoints_of(cluster)
    pods = [pod.name for pod in cluster.all(Pod)]
    hosts = ["outside", *(f"host-{subnet.name}" for subnet in cluster.all(Subnet) if subnet.underlay)]

    servers = [address for name in (*pods, *hosts, *PROBING_NODES) for address in endpoints[name]]
    servers += [cluster.address_of(eip, family) for eip in cluster.all(Eip) for family in BOTH_FAMILIES]
    targets = [(address, protocol, port) for address in servers for protocol, port in SERVER_PORTS.items()]
    node_ports = []
    for family in BOTH_FAMILIES:
        for rule in cluster.all(Dnat):
            targets.append((cluster.address_of(cluster[rule.eip], family), rule.protocol, rule.port))
        for service, protocol in itertools.product(cluster.all(Service), Protocol):
            if cluster_ip := cluster.address_of(service, family):
                targets.append((cluster_ip, protocol, SERVICE_PORT))
            if service.node_port:
                node_ports += [(node_address(node, family), protocol, service.node_port) for node in NODES]

    yield from (Probe("outside", *target) for target in node_ports)
    lab_addresses = {address for name in (*HOSTS, *NODES) for address in endpoints[name]}
    for sender in (*pods, *hosts, *PROBING_NODES):
        families = {address.version for address in endpoints[sender]}
        for address, protocol, port in targets:
            within_lab = sender not in pods and address in lab_addresses
            unroutable = sender in hosts and addresses.is_private(address)
            if address.version in families and address not in endpoints[sender] and not (within_lab or unroutable):
                yield Probe(sender, address, protocol, port)


def _probes_through_neighbours(cluster):
    """Return the probes of hosts that route a VPC's internal addresses through one of its external addresses."""
    expected = {}
    for host, item, next_hops in _neighbours_of_hosts(cluster):
        subnets = [subnet for subnet in cluster.routed_subnets(cluster.vpc_of(item)) if not subnet.underlay]
        pods = [pod for subnet in subnets for pod in cluster.all(Pod, subnet=subnet.name)]
        for pod, next_hop, (protocol, port) in itertools.product(pods, next_hops, SERVER_PORTS.items()):
            if address := cluster.address_of(pod, next_hop.version):
                probe = Probe(host, address, protocol, port, next_hop=next_hop)
                expected[probe] = Expectation(())
    return expected


def _neighbours_of_hosts(cluster):
    """Yield a host, an item that has addresses on the host's network, and those addresses."""
    for attachment in cluster.all(Attachment):
        yield "host-external", attachment, addresses.EXTERNAL.hosts(attachment.number)
    for subnet in cluster.all(Subnet, u2o=True):
        yield f"host-{subnet.name}", subnet, subnet.block.hosts(addresses.U2O_ROUTER)
    for eip in cluster.all(Eip):
        if isinstance(cluster[eip.holder], NatGateway):
            yield "host-uplink", eip, addresses.UPLINK.hosts(eip.number)
    for gateway in cluster.all(EgressGateway):
        yield "host-uplink", gateway, addresses.UPLINK.hosts(gateway.number)


def _verdicts(cluster, probe, route):
    """Return what the policies may decide on a route: {True}, {False}, or both where the documents leave it open."""
    verdicts = _verdicts_on_first_packet(cluster, probe, route)
    if probe.sender in cluster and route.hops in _BALANCED_ON_SWITCH:
        # The subnet's `from-lport` ACLs see the server's address in all later packets.
        server = cluster.address_of(cluster[route.receiver], probe.address.version)
        port = SERVER_PORTS[probe.protocol]
        if not firewall.subnet_lets_out(cluster, cluster[probe.sender], server, probe.protocol, port):
            return verdicts | {False}
    return verdicts


def _verdicts_on_first_packet(cluster, probe, route):
    if route.receiver == probe.sender:
        has_rules = cluster.all((NetworkPolicy, SecurityGroup, SubnetAcl)) or cluster.all(Subnet, private=True)
        is_admitted = Hop.CLUSTER_IP in route.hops or (route.hops == (Hop.HAIRPIN,) and not cluster.all(SubnetAcl))
        return {True, False} if has_rules and not is_admitted else {True}
    leaving = _leaving(cluster, probe, route) if probe.sender in cluster else {True}
    entering = _entering(cluster, probe, route) if route.receiver in cluster else {True}
    return {left and entered for left in leaving for entered in entering}


def _leaving(cluster, probe, route):
    pod = cluster[probe.sender]
    if not firewall.subnet_lets_out(cluster, pod, probe.address, probe.protocol, probe.port):
        return {False}
    destination = probe.address
    if route.hops in _BALANCED_ON_SWITCH:
        # The sender's switch translates, and its rules see the server.
        destination = cluster.address_of(cluster[route.receiver], probe.address.version)
        # The frame is addressed to the router, even if the server is in the same subnet.
        if not firewall.subnet_lets_out_to_router(cluster, pod, destination, probe.protocol):
            return {False}
    # A generated rule with a protocol also has the server's port. The switch does not translate other forwarded ports.
    has_servers_port = route.hops in _BALANCED_ON_SWITCH or probe.port == SERVER_PORTS[probe.protocol]
    verdicts = _pod_verdicts(cluster, pod, Direction.EGRESS, destination, probe.protocol if has_servers_port else None)
    if Hop.GRANT in route.hops and cluster.all(NetworkPolicy, namespace=pod.subnet, direction=Direction.EGRESS):
        # A rule that covers every endpoint allows the cluster IP too.
        verdicts |= {True}
    if firewall.admits(cluster.subnet_of(pod), destination):
        return verdicts
    return verdicts | {False} if route.receiver in NODES else {False}


def _entering(cluster, probe, route):
    pod = cluster[route.receiver]
    from_own_node = probe.sender == pod.node and Hop.JOIN in route.hops
    verdicts = set()
    for cidr in route.sources:
        if cidr.prefixlen == 0:
            return {True, False}
        remote = node_address(pod.node, cidr.version) if from_own_node else cidr.network_address
        verdicts |= _pod_verdicts(cluster, pod, Direction.INGRESS, remote, probe.protocol)
    return verdicts


def _pod_verdicts(cluster, pod, direction, remote, protocol):
    if remote == addresses.VPC_LINK.host(addresses.OWN_NODE, remote.version):
        exemptions = (True,)
    elif remote != node_address(pod.node, remote.version):
        exemptions = (False,)
    elif cluster.vpc_of(pod) == DEFAULT_VPC:
        exemptions = (True,)
    else:
        # Nodes belong to the default VPC. The manual does not specify whether a pod of another VPC has an own node.
        exemptions = (False, True)
    return {firewall.passes(cluster, pod, direction, remote, protocol, own_node=exempt) for exempt in exemptions}
