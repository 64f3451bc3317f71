"""Draws objects and fields whose effect on packets the model does not know. Both layouts must agree on it."""

from __future__ import annotations

import itertools

from ovnbridge.model import names
from ovnbridge.model import resource as kinds
from tests.combinations import addresses, product_values
from tests.combinations.addresses import NODES, OUTSIDE
from tests.combinations.manifests import LOAD_BALANCER_POOL, Key, cidrs, joined, keyed
from tests.combinations.model import DEFAULT_VPC, SERVER_PORTS, SERVICE_PORT, Attachment, Pod, Protocol, Subnet, Vpc
from tests.combinations.trials import Part, Rule, Trial

_PORTS = [
    {"name": str(protocol), "protocol": protocol.upper(), "port": SERVICE_PORT, "targetPort": port}
    for protocol, port in SERVER_PORTS.items()
]


def trial(drawing):
    makers = (_firewall_pod, _policy_route, _cluster_policy, _load_balancer, _load_balancer_rule, _security_group)
    parts = [make(drawing) for make in (*makers, _egress, _routing, _nat_by_address) if drawing.chance(0.4)]
    return Trial("settings", Rule.LAYOUTS_AGREE, tuple(parts))


def _overlay(drawing):
    """Return an overlay subnet. One of the default VPC is more likely, because most of the layouts' rows are there."""
    overlays = drawing.cluster.all(Subnet, underlay=False)
    return drawing.choose((*overlays, *3 * drawing.cluster.overlays_of(DEFAULT_VPC)))


def _priority(drawing):
    """Return a priority between two of the controller's. At an equal one, OVN may apply either policy."""
    own = itertools.pairwise((*product_values.router_priorities(), 32767))
    return drawing.sample([(low + high) // 2 for low, high in own if high - low > 48], 1)[0]


def _addition(resource, name, spec):
    return ((Key(resource, "", name), {"spec": spec}),)


def _firewall_pod(drawing):
    """A pod that forwards a subnet's packets to the outside host, without SNAT."""
    source, name, block = _overlay(drawing), drawing.name("firewall"), drawing.block()
    annotations = {
        "ovn.kubernetes.io/logical_switch": name,
        "ovn.kubernetes.io/ip_address": joined(block.hosts(5, source.families)),
        "ovn.kubernetes.io/layer2_forward": "true",
    }
    pod = drawing.pod(name, name, annotations)
    objects = (
        keyed(kinds.NAMESPACE, name, labels={"ovnbridge.io/network-admin": "true"}),
        drawing.subnet(name, block, source.families, vpc=source.vpc),
        pod,
    )
    port, priority = names.router_port_name(source.vpc, source.name), _priority(drawing)
    routes = [
        {"priority": priority, "action": "reroute", "nextHopIP": str(block.host(5, family))}
        | {"match": f'inport == "{port}" && ip{family}.dst == {OUTSIDE.cidr(family)}'}
        for family in source.families
    ]
    additions = _addition(kinds.VPC, source.vpc, {"policyRoutes": routes})
    return Part(f"a firewall pod for {source.name}", objects, additions, forwarders=(pod[0],))


def _policy_route(drawing):
    source = _overlay(drawing)
    protocol, family = drawing.choose(Protocol), drawing.choose(source.families)
    match = f"ip{family}.src == {source.block.cidr(family)} && {protocol}.dst == {SERVER_PORTS[protocol]}"
    route = {"priority": _priority(drawing) + 1, "match": match, "action": drawing.choose(("drop", "allow"))}
    return Part(f"a policy route for {source.name}", (), _addition(kinds.VPC, source.vpc, {"policyRoutes": [route]}))


def _cluster_policy(drawing):
    def pods():
        namespace = {"matchLabels": {"kubernetes.io/metadata.name": _overlay(drawing).name}}
        by_app = {"pods": {"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "web"}}}}
        return drawing.choose(({"namespaces": {}}, {"namespaces": {}}, {"namespaces": namespace}, by_app))

    resource, name, spec, actions = drawing.choose(
        (
            (kinds.ADMIN_NETWORK_POLICY, "admin", {"priority": 10}, ("Allow", "Pass")),
            (kinds.BASELINE_ADMIN_NETWORK_POLICY, "default", {}, ("Allow",)),
            (kinds.CLUSTER_NETWORK_POLICY, "admin", {"tier": "Admin", "priority": 10}, ("Accept", "Pass")),
            (kinds.CLUSTER_NETWORK_POLICY, "baseline", {"tier": "Baseline", "priority": 10}, ("Accept",)),
        )
    )
    direction, field = drawing.choose((("ingress", "from"), ("egress", "to")))
    others = ({"nodes": {}}, {"networks": cidrs(OUTSIDE)}) if direction == "egress" else ()
    rules = [
        {"name": f"rule{number}", "action": action, field: [drawing.choose((pods(), pods(), *others))]}
        for number, action in enumerate((*drawing.draw.sample(actions, drawing.choose((0, 1))), "Deny"))
    ]
    logging = {"ovn.kubernetes.io/log_acl_actions": "drop", "ovn.kubernetes.io/acl_log_meter_rate": "1"}
    spec = spec | {"subject": pods(), direction: rules}
    return Part(f"a {resource.kind}", (keyed(resource, name, spec, annotations=logging),))


def _targets(*hosts):
    return tuple((address, protocol, SERVICE_PORT) for address in hosts for protocol in Protocol)


def _load_balancer(drawing):
    subnet, name = _overlay(drawing), drawing.name("balanced")
    family = drawing.choose(subnet.families)
    address = addresses.NODE_NETWORK.host(addresses.LAST_GENERATED, family)
    cluster_ip = addresses.SERVICES.host(addresses.ADDITIONAL_ADDRESS, family)
    spec = {"type": "LoadBalancer", "selector": {"app": drawing.choose(("web", "db"))}, "ports": _PORTS}
    spec |= {"ipFamilies": [f"IPv{family}"], "clusterIP": str(cluster_ip), "loadBalancerIP": str(address)}
    restricted = {"loadBalancerSourceRanges": cidrs(OUTSIDE, (family,))}
    spec |= drawing.choose(({}, {"externalTrafficPolicy": "Local"}, {"internalTrafficPolicy": "Local"}, restricted))
    pool = {"ovn.kubernetes.io/service_external_ip_from_subnet": LOAD_BALANCER_POOL}
    service = keyed(kinds.SERVICE, name, spec, subnet.name, annotations=pool)
    return Part(f"a LoadBalancer in {subnet.name}", (service,), targets=_targets(address, cluster_ip))


def _load_balancer_rule(drawing):
    subnet, name = _overlay(drawing), drawing.name("rule")
    family = subnet.families[0]
    backends = [str(drawing.cluster.address_of(pod, family)) for pod in drawing.cluster.all(Pod, subnet=subnet.name)]
    spec = {"namespace": subnet.name, "ports": _PORTS}
    spec |= {"endpoints": backends} if backends and drawing.chance(0.4) else {"selector": ["app:web"]}
    if drawing.cluster.all(Attachment, vpc=subnet.vpc) and drawing.chance(0.7):
        address = addresses.EXTERNAL.host(addresses.ADDITIONAL_ADDRESS, family)
        eip = keyed(kinds.OVN_EIP, name, {"externalSubnet": "external", f"v{family}Ip": str(address)})
        rule = keyed(kinds.ROUTER_LB_RULE, name, spec | {"ovnEip": name, "vpc": subnet.vpc})
        return Part(f"a RouterLBRule for {subnet.name}", (eip, rule), targets=_targets(address))
    address = addresses.UNUSED.host(addresses.ADDITIONAL_ADDRESS, family)
    values = {"logical_router": subnet.vpc, "logical_switch": subnet.name, "service_health_check": "false"}
    annotations = {f"ovn.kubernetes.io/{key}": value for key, value in values.items()}
    rule = keyed(kinds.SWITCH_LB_RULE, name, spec | {"vip": str(address)}, annotations=annotations)
    return Part(f"a SwitchLBRule for {subnet.name}", (rule,), targets=_targets(address))


def _security_group(drawing):
    """A group of two pods whose rules name the group itself, source ports and local addresses."""
    name = drawing.name("group")
    pods = drawing.cluster.all(Pod, machine=False)
    rule = {"ipVersion": "ipv4", "priority": 1, "policy": "allow", "protocol": "udp"}
    rule |= {"remoteType": "securityGroup", "remoteSecurityGroup": name, "localAddress": "0.0.0.0/0"}
    rule |= {"portRangeMin": 1, "portRangeMax": 65535, "sourcePortRangeMin": 1024, "sourcePortRangeMax": 65535}
    spec = {"tier": drawing.choose((0, 1)), "allowSameGroupTraffic": drawing.chance(0.5)}
    spec |= {"ingressRules": [rule], "egressRules": [rule]}
    group = keyed(kinds.SECURITY_GROUP, name, spec, annotations={"ovnbridge.io/namespaces": "*"})
    joining = {"metadata": {"annotations": {"ovn.kubernetes.io/security_groups": name}}}
    members = [(Key(kinds.POD, pod.subnet, pod.name), joining) for pod in drawing.draw.sample(pods, min(2, len(pods)))]
    return Part("a security group", (group,), tuple(members))


def _egress(drawing):
    subnet = drawing.choose(drawing.cluster.overlays_of(DEFAULT_VPC) or [_overlay(drawing)])
    match = {"srcIPs": str(subnet.block.cidr(subnet.families[0])), "dstIPs": str(OUTSIDE.cidr(subnet.families[0]))}
    on_node = [{"matchLabels": {"kubernetes.io/hostname": drawing.choose(NODES)}}]
    choices = (
        {
            "natOutgoing": True,
            "natOutgoingPolicyRules": [{"match": match, "action": drawing.choose(("nat", "forward"))}],
        },
        {"gatewayType": "centralized", "gatewayNode": "node1,node2", "enableEcmp": drawing.chance(0.7)},
        {"gatewayType": "centralized", "gatewayNode": None, "gatewayNodeSelectors": on_node},
    )
    spec = drawing.choose(choices)
    return Part(f"{joined(spec)} in {subnet.name}", (), _addition(kinds.SUBNET, subnet.name, spec))


def _nat_by_address(drawing):
    """A rule of OVN that names an address or a Vip in place of a pod."""
    attached = [attachment.vpc for attachment in drawing.cluster.all(Attachment)]
    pods = [pod for pod in drawing.cluster.all(Pod) if drawing.cluster.vpc_of(pod) in attached]
    pods = [pod for pod in pods if not drawing.cluster.subnet_of(pod).underlay]
    if not pods:
        return Part("no NAT")
    pod, name = drawing.choose(pods), drawing.name("nat")
    subnet = drawing.cluster.subnet_of(pod)
    external = addresses.EXTERNAL.hosts(addresses.ADDITIONAL_ADDRESS - 1)
    eip = {"externalSubnet": "external", "macAddress": "0a:00:00:00:03:01"}
    eip |= {f"v{address.version}Ip": str(address) for address in external}
    hosts = subnet.block.hosts(pod.number, subnet.families)
    by_address = {"vpc": subnet.vpc, **{f"v{host.version}Ip": str(host) for host in hosts}}
    by_cidr = {"vpc": subnet.vpc, **{f"v{host.version}IpCidr": str(addresses.network_of(host)) for host in hosts}}
    server = {"ipType": "vip", "ipName": f"vip-{pod.name}"} if pod.from_vip else by_address
    port = str(SERVER_PORTS[Protocol.TCP])
    forwarded = server | {"protocol": "tcp", "externalPort": port, "internalPort": port}
    resource, spec = drawing.choose(
        ((kinds.OVN_FIP, server), (kinds.OVN_DNAT_RULE, forwarded), (kinds.OVN_SNAT_RULE, by_cidr))
    )
    objects = (keyed(kinds.OVN_EIP, name, eip), keyed(resource, name, spec | {"ovnEip": name}))
    targets = tuple((address, Protocol.TCP, int(port)) for address in external)
    # The pod may have such a rule already.
    return Part(f"an {resource.kind} for the address of {pod.name}", objects, valid=False, targets=targets)


def _routing(drawing):
    subnet = _overlay(drawing)
    family = subnet.families[0]
    route = {"cidr": str(OUTSIDE.cidr(family)), "nextHopIP": str(subnet.block.host(9, family)), "routeTable": "table"}
    in_table = _addition(kinds.VPC, subnet.vpc, {"staticRoutes": [route | {"policy": "policyDst"}]})
    vpc = Key(kinds.VPC, "", drawing.choose((DEFAULT_VPC, *(vpc.name for vpc in drawing.cluster.all(Vpc)))))
    choices = {
        "a route table": (*in_table, *_addition(kinds.SUBNET, subnet.name, {"routeTable": "table"})),
        "no load balancers": _addition(kinds.SUBNET, subnet.name, {"enableLb": False}),
        "allowEWTraffic": _addition(kinds.SUBNET, subnet.name, {"allowEWTraffic": True}),
        "no isolation": ((vpc, {"metadata": {"annotations": {"ovnbridge.io/isolation": "false"}}}),),
    }
    for routed in drawing.cluster.all(Subnet, u2o=True):
        on_nodes = {"metadata": {"annotations": {"ovnbridge.io/router-nodes": "node2,node3"}}}
        choices["router nodes"] = ((Key(kinds.SUBNET, "", routed.name), on_nodes),)
        only_overlay = {"u2oFeatures": {"overlayOnlyRouting": True}}
        choices["overlayOnlyRouting"] = _addition(kinds.SUBNET, routed.name, only_overlay)
    label = drawing.choose(choices)
    return Part(label, (), choices[label])
