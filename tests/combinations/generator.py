"""Draws a scenario from a seed: some features, a cluster that uses them, and then edits and faults."""

from __future__ import annotations

import enum
import itertools
import random
from dataclasses import replace

from tests.combinations import addresses
from tests.combinations.addresses import ANYWHERE, BOTH_FAMILIES, NODES
from tests.combinations.firewall import ACL_PRIORITIES
from tests.combinations.model import (
    DEFAULT_VPC,
    GATEWAY_NAMESPACE,
    Attachment,
    Cluster,
    ClusterAccess,
    Direction,
    Dnat,
    EgressGateway,
    Eip,
    Fip,
    GatewayNodes,
    Grant,
    GroupRule,
    LostUplink,
    NatGateway,
    NatRule,
    NetworkPolicy,
    Peering,
    Pod,
    PodRoute,
    PolicyRule,
    Protocol,
    SecurityGroup,
    Service,
    Snat,
    Subnet,
    SubnetAcl,
    Vpc,
)
from tests.combinations.steps import Fault, FaultKind, Put, Remove, Step, TenantPod

STEPS = 7
_APPS = ("web", "db")
_MAXIMUM_PODS = 9
_OVERLAY_BLOCKS = tuple(addresses.overlay_block(number) for number in range(41, 47))
_DEFAULT_VPC_BLOCKS = tuple(addresses.overlay_block(number) for number in range(31, 35))
"""Nodes route these, so no custom VPC has them. Custom VPCs may overlap with each other."""


class Feature(enum.StrEnum):
    VPCS = "vpcs"
    PEERING = "peering"
    UNDERLAY = "underlay"
    U2O = "u2o"
    OVN_NAT = "ovn-nat"
    NAT_GATEWAY = "nat-gateway"
    EGRESS_GATEWAY = "egress-gateway"
    SERVICES = "services"
    NETWORK_POLICIES = "network-policies"
    SUBNET_ACLS = "subnet-acls"
    SECURITY_GROUPS = "security-groups"
    MACHINES = "machines"
    CLUSTER_ACCESS = "cluster-access"


DRAWN_FEATURES = tuple(feature for feature in Feature if feature is not Feature.CLUSTER_ACCESS)


def with_access(seed, features):
    """Add cluster access to every fifth seed. It needs no random number, so all other seeds keep their scenarios."""
    if seed % 50 == 4:
        return (Feature.CLUSTER_ACCESS,)
    return (*features, Feature.CLUSTER_ACCESS) if seed % 5 == 4 else features


def features_of(seed):
    """Return the features of a seed's scenario. A quarter of the scenarios have only one."""
    draw = random.Random(f"features {seed}")
    count = draw.choice((1, 1, 2, 3, 4, 5, 7, len(DRAWN_FEATURES)))
    chosen = draw.sample(DRAWN_FEATURES, count)
    return with_access(seed, tuple(feature for feature in Feature if feature in chosen))


def generate(seed, features=()):
    """Return the steps of a seed. The first step creates the cluster."""
    return Generator(seed, features or features_of(seed)).scenario()


class _NoCandidate(Exception):
    """The cluster lacks what an edit needs."""


class Generator:
    def __init__(self, seed, features):
        self._draw = random.Random(seed)
        self._features = features
        self._cluster = Cluster()
        self._edits = []
        self._before_step = self._cluster
        # Every item has its own number, and EgressGateways and probes use the next one too.
        self._numbers = itertools.count(addresses.FIRST_GENERATED, 2)
        self._families = self._draw.choice((BOTH_FAMILIES, BOTH_FAMILIES, BOTH_FAMILIES, (4,), (6,)))
        self._additions = {
            Feature.VPCS: self._add_vpc,
            Feature.PEERING: self._add_peering,
            Feature.UNDERLAY: self._add_underlay_pod,
            Feature.U2O: self._add_u2o,
            Feature.OVN_NAT: self._add_ovn_rule,
            Feature.NAT_GATEWAY: self._add_gateway_rule,
            Feature.EGRESS_GATEWAY: self._add_egress_gateway,
            Feature.SERVICES: self._add_service,
            Feature.NETWORK_POLICIES: self._add_network_policy,
            Feature.SUBNET_ACLS: self._add_subnet_acl,
            Feature.SECURITY_GROUPS: self._add_security_group,
            Feature.MACHINES: self._add_machine,
            Feature.CLUSTER_ACCESS: self._add_access,
        }

    def scenario(self):
        if self._chance(0.6):
            self._add_subnet(DEFAULT_VPC)
        if not self._cluster.all(Subnet) or self._chance(0.3):
            self._add_vpc()
        for feature in self._features:
            # Some features first appear in a later step, beside open connections.
            for _ in range(self._draw.choice((0, 1, 1, 2, 3))):
                self._attempt(self._additions[feature])
        steps = [self._finish_step()]
        while len(steps) < STEPS:
            steps.append(self._next_step())
        return tuple(steps)

    def _next_step(self):
        fault = self._attempt(self._fault) if self._chance(0.35) else None
        while not self._edits:
            for _ in range(self._draw.choice((1, 1, 2, 3))):
                addition = self._additions[self._choose(self._features)]
                self._attempt(self._choose((addition, addition, addition, self._change, self._change, self._remove)))
        tenant_pod = self._attempt(self._tenant_pod) if self._chance(0.3) else None
        return self._finish_step(fault=fault, tenant_pod=tenant_pod)

    def _finish_step(self, **fields):
        edits, self._edits = tuple(self._edits), []
        self._before_step = self._cluster
        return Step(edits, **fields)

    # Drawing

    def _chance(self, probability):
        return self._draw.random() < probability

    def _choose(self, candidates):
        if not candidates:
            raise _NoCandidate
        return self._draw.choice(list(candidates))

    def _attempt(self, action):
        try:
            return action()
        except _NoCandidate:
            return None

    def _name(self, prefix):
        """Return a new name and its number. Names sort by age, which decides between objects of one second."""
        number = next(self._numbers)
        if number > addresses.LAST_GENERATED:
            raise _NoCandidate
        return f"{prefix}{number:03}", number

    def _put(self, item):
        changed = self._cluster.put(item)
        if changed is self._cluster or self._starts_pod_without_uplink(changed):
            raise _NoCandidate
        self._cluster = changed
        self._edits.append(Put(item))
        return item

    def _starts_pod_without_uplink(self, cluster):
        """Return whether this step has a new pod that cannot start, because its gateway does not answer."""
        return any(
            not self._before_step.all(Pod, name=pod.name, node=pod.node)
            for fault in cluster.all(LostUplink)
            for pod in cluster.all(Pod, subnet="external", node=fault.node)
        )

    def _overlays(self):
        return [subnet for subnet in self._cluster.all(Subnet) if not subnet.underlay]

    def _custom_overlays(self):
        if not self._cluster.all(Vpc):
            self._add_vpc()
        return [subnet for subnet in self._overlays() if subnet.vpc != DEFAULT_VPC]

    def _pods_of(self, vpc):
        return [pod for subnet in self._cluster.overlays_of(vpc) for pod in self._cluster.all(Pod, subnet=subnet.name)]

    def _block(self):
        blocks = [subnet.block for subnet in self._cluster.all(Subnet)]
        return self._choose((*blocks, *blocks, addresses.OUTSIDE, addresses.JOIN, ANYWHERE))

    def _protocol_or_all(self):
        return self._choose((None, *Protocol))

    # Additions

    def _add_vpc(self):
        if len(self._cluster.all(Vpc)) >= 3:
            return self._add_subnet(self._choose(self._cluster.all(Vpc)).name)
        vpc = self._put(Vpc(self._name("vpc")[0]))
        return self._add_subnet(vpc.name)

    def _add_subnet(self, vpc):
        taken = [subnet.block for subnet in self._cluster.routed_subnets(vpc)]
        blocks = _DEFAULT_VPC_BLOCKS if vpc == DEFAULT_VPC else _OVERLAY_BLOCKS
        block = self._choose([block for block in blocks if block not in taken])
        subnet = Subnet(self._name("net")[0], vpc, block, self._families)
        self._put(self._with_egress(subnet))
        for _ in range(2 if len(self._cluster.all(Pod)) < 4 else 1):
            self._add_pod(subnet)
        return subnet

    def _with_egress(self, subnet):
        if subnet.vpc != DEFAULT_VPC:
            # The manifest has it only while the VPC has cluster access.
            return replace(subnet, nat_outgoing=Feature.CLUSTER_ACCESS in self._features and self._chance(0.7))
        return replace(subnet, nat_outgoing=self._chance(0.85), gateway_node=self._choose((None, None, None, *NODES)))

    def _add_pod(self, subnet, **fields):
        if len(self._cluster.all(Pod)) >= _MAXIMUM_PODS and not fields:
            raise _NoCandidate
        name, number = self._name("vm" if fields.get("machine") else "pod")
        pod = Pod(name, subnet.name, number, self._choose(NODES), self._choose(_APPS), annotated=self._chance(0.25))
        return self._put(replace(pod, **fields))

    def _add_machine(self):
        machines = self._cluster.all(Pod, machine=True)
        if machines:
            return self._migrate(self._choose(machines))
        # The lab's guests need IPv4.
        subnet = self._choose([subnet for subnet in self._cluster.all(Subnet) if 4 in subnet.families])
        return self._add_pod(subnet, machine=True, annotated=False)

    def _migrate(self, machine):
        return self._put(replace(machine, node=self._choose([node for node in NODES if node != machine.node])))

    def _add_peering(self):
        while len(self._cluster.all(Vpc)) < 2:
            self._add_vpc()
        first, second = self._draw.sample(self._cluster.all(Vpc), 2)
        name, number = self._name("peering")
        self._put(Peering(name, (first.name, second.name), number))

    def _underlay(self, name, **fields):
        if name in self._cluster:
            return self._cluster[name]
        return self._put(replace(Subnet(name, DEFAULT_VPC, addresses.PHYSICAL_NETWORKS[name]), **fields))

    def _add_underlay_pod(self):
        names = ["external", "external", "plant"]
        if Feature.U2O in self._features:
            names.remove("plant")
        subnet = self._underlay(self._choose(names))
        attachments = self._cluster.all(Attachment)
        if subnet.name == "external" and attachments and self._chance(0.6):
            attachment = self._choose(attachments)
            behind_router = self._choose(self._cluster.overlays_of(attachment.vpc))
            return self._add_pod(subnet, routes=(PodRoute(behind_router.block, attachment.number),))
        return self._add_pod(subnet)

    def _add_u2o(self):
        subnet = self._underlay("plant", vpc=self._choose(self._overlays()).vpc, u2o=True)
        if not subnet.u2o:
            self._put(replace(subnet, u2o=True))
        self._add_pod(subnet)

    def _add_ovn_rule(self):
        self._underlay("external")
        if "gateway-nodes" not in self._cluster:
            self._choose_gateway_nodes()
        vpc = self._choose(self._overlays()).vpc
        attachment = self._cluster.first(Attachment, vpc=vpc)
        if attachment is None and self._before_step.all(Attachment, vpc=vpc):
            raise _NoCandidate  # The new OvnEip of the router's port would be an edit of the former one's address.
        if attachment is None:
            name, number = self._name("attachment")
            attachment = self._put(Attachment(name, vpc, number, bfd=vpc != DEFAULT_VPC and self._chance(0.5)))
        self._add_rules(attachment)

    def _choose_gateway_nodes(self):
        nodes = self._draw.sample(list(NODES), self._choose((1, 2, 2, 3)))
        self._put(GatewayNodes("gateway-nodes", tuple(sorted(nodes))))

    def _add_gateway_rule(self):
        gateways = self._cluster.all(NatGateway)
        if not gateways:
            subnet = self._choose(self._custom_overlays())
            name, number = self._name("natgw")
            sources = self._choose(((), (self._choose(self._cluster.overlays_of(subnet.vpc)).name,)))
            gateways = [self._put(NatGateway(name, subnet.name, number, self._choose((1, 1, 2)), sources))]
        self._add_rules(gateways[0])

    def _add_rules(self, holder):
        for _ in range(self._choose((1, 2))):
            self._attempt(lambda: self._add_rule(holder))

    def _add_rule(self, holder):
        pods = self._pods_of(self._cluster.vpc_of(holder))
        # Rules that meet at one pod are the interesting ones.
        translated = [pod for pod in pods if self._cluster.all(NatRule, internal=pod.name)]
        pod = self._choose(translated if translated and self._chance(0.6) else pods)
        eips = self._cluster.all(Eip, holder=holder.name)
        if not eips or self._chance(0.7):
            name, number = self._name("eip")
            eips = [self._put(Eip(name, holder.name, number))]
        eip = self._choose(eips).name
        name, number = self._name("rule")
        snat = Snat(name, eip, self._choose((pod.subnet, pod.subnet, pod.name)))
        fip = Fip(name, eip, pod.name, self._choose(("", "centralized", "distributed")))
        dnat = Dnat(name, eip, pod.name, self._choose(Protocol), 8000 + number)
        self._put(self._choose((snat, fip, dnat)))

    def _add_egress_gateway(self):
        if len(self._cluster.all(EgressGateway)) >= 2:
            raise _NoCandidate
        source = self._choose(self._overlays())
        subnet = self._choose(self._cluster.overlays_of(source.vpc))
        name, number = self._name("egress")
        app = self._choose((None, None, *_APPS))
        self._put(
            EgressGateway(name, subnet.name, number, source.name, app, self._choose((1, 1, 2)), self._chance(0.4))
        )

    def _add_access(self):
        """Connect a VPC to the nodes. Give it a Service, and share a Service between two VPCs."""
        subnet = self._choose(self._custom_overlays())
        if not self._cluster.has_access(subnet.vpc):
            self._put(ClusterAccess(self._name("access")[0], subnet.vpc))
        connected = [other for other in self._overlays() if self._cluster.reaches_nodes(other.vpc)]
        other = self._choose(connected)
        provider, client = self._draw.sample((subnet, other), 2)
        service = self._add_service(provider)
        if provider.vpc != client.vpc:
            self._put(Grant(self._name("grant")[0], service.name, client.name))

    def _add_service(self, subnet=None):
        subnet = subnet or self._choose(self._overlays())
        name, number = self._name("service")
        service = Service(name, subnet.name, number, self._choose(_APPS))
        if self._cluster.reaches_nodes(subnet.vpc) and self._chance(0.6):
            service = replace(service, node_port=30000 + number, local=self._chance(0.4))
        return self._put(service)

    def _add_network_policy(self):
        name = self._name("policy")[0]
        direction = self._choose(Direction)
        if self._cluster.all((NatGateway, EgressGateway)) and self._chance(0.3):
            return self._put(NetworkPolicy(name, GATEWAY_NAMESPACE, direction))
        namespace = self._choose(self._cluster.all(Pod)).subnet
        return self._put(NetworkPolicy(name, namespace, direction, self._choose((None, *_APPS)), self._policy_rules()))

    def _policy_rules(self):
        rules = []
        for _ in range(self._choose((0, 1, 1, 2))):
            namespaces = [subnet.name for subnet in self._cluster.all(Subnet)]
            by_selector = PolicyRule(namespace=self._choose((None, *namespaces)), app=self._choose((None, *_APPS)))
            peer = self._choose((by_selector, PolicyRule(block=self._block())))
            rules.append(replace(peer, protocol=self._protocol_or_all()))
        return tuple(rules)

    def _add_subnet_acl(self):
        subnet = self._choose(self._overlays())
        if self._chance(0.3):
            others = [other.block for other in self._cluster.all(Subnet) if other != subnet]
            allowed = tuple(dict.fromkeys(block for block in others if self._chance(0.5)))
            return self._put(replace(subnet, private=not subnet.private, allowed=allowed))
        name = self._name("acl")[0]
        direction, priority = self._choose(Direction), self._choose(ACL_PRIORITIES)
        return self._put(SubnetAcl(name, subnet.name, direction, priority, self._block(), self._choose(Protocol)))

    def _add_security_group(self):
        pod = self._choose(self._cluster.all(Pod, machine=False))
        group = self._put(SecurityGroup(self._name("group")[0], self._group_rules()))
        self._put(replace(pod, security_group=group.name))

    def _group_rules(self):
        rules = []
        for direction in Direction:
            for _ in range(self._choose((0, 1, 2))):
                rules.append(GroupRule(direction, self._chance(0.7), self._block(), self._protocol_or_all()))
            if self._chance(0.4):
                rules.append(GroupRule(direction, True, ANYWHERE))
        return tuple(rules)

    # Changes, removals and faults

    def _change(self):
        cluster = self._cluster
        kind = self._choose(dict.fromkeys(type(item) for item in cluster))
        match item := self._choose(cluster.all(kind)):
            case Vpc():
                self._add_subnet(item.name)
            case Subnet(name="plant", vpc=vpc) if vpc == DEFAULT_VPC:
                self._put(replace(item, u2o=not item.u2o))
            case Subnet(underlay=False, vpc=vpc) if vpc == DEFAULT_VPC and self._chance(0.6):
                self._put(self._with_egress(item))
            case Subnet():
                self._add_pod(item)
            case Pod(machine=True):
                self._migrate(item)
            case Pod(security_group=None) | Service():
                self._put(replace(item, app=self._choose([app for app in _APPS if app != item.app])))
            case Pod():
                self._put(replace(item, security_group=None))
            case _:
                self._change_gateway_or_policy(item)

    def _change_gateway_or_policy(self, item):
        cluster = self._cluster
        match item:
            case GatewayNodes():
                self._choose_gateway_nodes()
            case Attachment():
                self._put(LostUplink(self._name("lost-uplink")[0], self._choose(cluster["gateway-nodes"].nodes)))
            case NatGateway() | EgressGateway():
                self._put(replace(item, replicas=3 - item.replicas))
            case Dnat():
                self._put(replace(item, internal=self._choose(self._pods_of(cluster.vpc_of(item))).name))
            case NetworkPolicy(namespace=namespace) if namespace != GATEWAY_NAMESPACE:
                self._put(replace(item, rules=self._policy_rules()))
            case SecurityGroup():
                self._put(replace(item, rules=self._group_rules()))
            case LostUplink():
                self._remove_item(item)

    def _remove(self):
        """Remove an item with all that need it, unless that leaves fewer than two pods."""
        cluster = self._cluster
        self._remove_item(self._choose([item for item in cluster if len(cluster.remove(item.name).all(Pod)) >= 2]))

    def _remove_item(self, item):
        # A name that returns within one step would be an edit of the object, which its kind may forbid.
        if item.name in addresses.PHYSICAL_NETWORKS:
            raise _NoCandidate
        self._cluster = self._cluster.remove(item.name)
        self._edits.append(Remove(item.name))

    def _fault(self):
        node = self._choose(NODES)
        daemons = ("controller", "controller", "northd", "nb", "sb", f"cni-{node}", f"ovn-controller-{node}")
        faults = [Fault(FaultKind.KILL, self._choose(daemons)) for _ in range(3)]
        faults += [Fault(FaultKind.DROP_WATCHES), Fault(FaultKind.CUT_NODE, node)]
        if self._cluster.all(Attachment, bfd=True):
            faults += 5 * [Fault(FaultKind.PAUSE_BFD)]
        for gateway in self._cluster.all((NatGateway, EgressGateway)):
            faults += 2 * [Fault(FaultKind.DELETE_GATEWAY_POD, gateway.name)]
        return self._choose(faults)

    def _tenant_pod(self):
        cluster = self._cluster
        home = self._choose(self._overlays())
        requests = [
            ("logical_switch", "join", ()),
            ("north_gateway", str(home.block.host(addresses.PHYSICAL_HOST, home.families[0])), ()),
        ]
        requests += [("logical_switch", other.name, (other.name,)) for other in self._overlays() if other != home]
        for attachment in cluster.all(Attachment):
            if attachment.vpc not in (DEFAULT_VPC, home.vpc):
                requests += 4 * [("logical_switch", "external", (attachment.name,))]
        annotation, value, needs = self._choose(requests)
        return TenantPod(home.name, f"ovn.kubernetes.io/{annotation}", value, needs)
