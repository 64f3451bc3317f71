"""The Kubernetes objects of a cluster."""

from __future__ import annotations

import json
from typing import NamedTuple

from ovnbridge_lab.processes import SLOWDOWN

from ovnbridge.model import resource as kinds
from ovnbridge.model.resource import Resource
from tests.combinations import addresses
from tests.combinations.addresses import ANYWHERE, BOTH_FAMILIES, EXTERNAL, NODES, UPLINK
from tests.combinations.model import (
    DEFAULT_VPC,
    GATEWAY_NAMESPACE,
    SERVER_PORTS,
    SERVICE_PORT,
    Attachment,
    Direction,
    Dnat,
    EgressGateway,
    Eip,
    Fip,
    GatewayNodes,
    NatGateway,
    NatRule,
    NetworkPolicy,
    Peering,
    Pod,
    SecurityGroup,
    Service,
    Snat,
    Subnet,
    SubnetAcl,
    Vpc,
)

LOAD_BALANCER_POOL = "public"
_UPLINK_PROVIDER = f"uplink.{GATEWAY_NAMESPACE}"
_HEARTBEATS = {"enabled": True, "minRX": round(1000 * SLOWDOWN), "minTX": round(1000 * SLOWDOWN), "multiplier": 3}


class Key(NamedTuple):
    resource: Resource
    namespace: str
    name: str

    def __str__(self):
        return f"{self.resource.kind} {self.name}"


def permanent_manifests():
    """Return the objects that all scenarios share."""
    macvlan = {
        "cniVersion": "0.3.1",
        "type": "macvlan",
        "master": addresses.NODE_INTERFACES["uplink"],
        "mode": "bridge",
        "ipam": {"type": "kube-ovn", "provider": _UPLINK_PROVIDER},
    }
    objects = [
        keyed(kinds.NAMESPACE, GATEWAY_NAMESPACE, labels={"ovnbridge.io/network-admin": "true"}),
        keyed(kinds.NETWORK_ATTACHMENT_DEFINITION, "uplink", {"config": json.dumps(macvlan)}, GATEWAY_NAMESPACE),
    ]
    # The upper part of the nodes' network, as in the manual's example.
    pool = {"provider": "lb.pool", **_physical(addresses.NODE_NETWORK)}
    ends = zip(addresses.NODE_NETWORK.hosts(1), addresses.NODE_NETWORK.hosts(addresses.FIRST_LOAD_BALANCER - 1))
    pool["excludeIps"] = [f"{first}..{last}" for first, last in ends]
    objects.append(keyed(kinds.SUBNET, LOAD_BALANCER_POOL, pool, annotations={"ovnbridge.io/namespaces": "*"}))
    for name in ("external", "plant"):
        objects.append(keyed(kinds.PROVIDER_NETWORK, name, {"defaultInterface": addresses.NODE_INTERFACES[name]}))
        objects.append(keyed(kinds.VLAN, name, {"provider": name, "id": 0}))
    return dict(objects)


def manifests_of(cluster):
    """Return the objects by key, in an order in which they can be created.

    The nodes and the default VPC always exist. Their manifests hold only the fields that scenarios change.
    """
    gateway_nodes = [node for item in cluster.all(GatewayNodes) for node in item.nodes]
    objects = []
    for node in NODES:
        labels = {"ovn.kubernetes.io/external-gw": "true"} if node in gateway_nodes else {}
        objects.append(keyed(kinds.NODE, node, labels=labels))
    objects += [keyed(kinds.NAMESPACE, subnet.name) for subnet in cluster.all(Subnet)]
    if "external" in cluster:
        objects.append(_subnet(cluster, cluster["external"]))
    if cluster.all((NatGateway, EgressGateway)):
        objects.append(keyed(kinds.SUBNET, "uplink", {"provider": _UPLINK_PROVIDER, **_physical(UPLINK)}))
    objects += [_router_address(attachment) for attachment in cluster.all(Attachment)]
    objects.append(_default_vpc(cluster))
    for kind, build in _BUILDERS.items():
        if kind is Pod:
            objects += [_vip(cluster, pod) for pod in cluster.all(Pod, from_vip=True)]
        objects += [build(cluster, item) for item in cluster.all(kind)]
    return dict(objects)


def pod_manifest(name, namespace, node, annotations, labels=None):
    spec = {"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [{"name": "main", "image": "nginx"}]}
    return keyed(kinds.POD, name, spec, namespace, annotations=annotations, labels=labels or {})


def keyed(resource, name, spec=None, namespace="", **metadata):
    """Return the key and the manifest of an object."""
    metadata = {"name": name, "namespace": namespace, **metadata}
    manifest = {"apiVersion": resource.api_version, "kind": resource.kind}
    manifest["metadata"] = {field: value for field, value in metadata.items() if value}
    if spec is not None:
        manifest["spec"] = spec
    return Key(resource, namespace, name), manifest


def joined(values):
    return ",".join(map(str, values))


def cidrs(block, families=BOTH_FAMILIES):
    return [str(block.cidr(family)) for family in families]


def _physical(block):
    return {
        "cidrBlock": joined(cidrs(block)),
        "gateway": joined(block.hosts(addresses.GATEWAY)),
        "excludeIps": [str(address) for number in (1, addresses.PHYSICAL_HOST) for address in block.hosts(number)],
    }


def _peerings_and_routes(cluster, vpc):
    routes, peerings = [], []
    for peering in cluster.all(Peering):
        if vpc not in peering.vpcs:
            continue
        link = addresses.peering_link(peering.number)
        own_end, peer_end = (1, 2) if vpc == peering.vpcs[0] else (2, 1)
        (peer,) = set(peering.vpcs) - {vpc}
        ends = [f"{link.host(own_end, family)}/{link.cidr(family).prefixlen}" for family in BOTH_FAMILIES]
        peerings.append({"remoteVpc": peer, "localConnectIP": joined(ends)})
        for subnet in cluster.overlays_of(peer):
            routes += _routes(subnet.block, link.hosts(peer_end, subnet.families))
    return peerings, routes


def _default_vpc(cluster):
    spec = {"enableExternal": bool(cluster.all(Attachment, vpc=DEFAULT_VPC))}
    peerings, routes = _peerings_and_routes(cluster, DEFAULT_VPC)
    if peerings:
        spec |= {"vpcPeerings": peerings, "staticRoutes": routes}
    return keyed(kinds.VPC, DEFAULT_VPC, spec)


def _vpc(cluster, vpc):
    peerings, routes = _peerings_and_routes(cluster, vpc.name)
    for gateway in cluster.all(NatGateway, sources=()):
        if cluster.vpc_of(gateway) == vpc.name:
            routes += _routes(ANYWHERE, _lan_addresses(cluster, gateway))
    attachment = cluster.first(Attachment, vpc=vpc.name)
    spec = {
        "namespaces": [subnet.name for subnet in cluster.all(Subnet, vpc=vpc.name)],
        "vpcPeerings": peerings,
        "staticRoutes": routes,
        "enableExternal": attachment is not None,
        "enableBfd": attachment is not None and attachment.bfd,
    }
    spec = {field: value for field, value in spec.items() if value}
    return keyed(kinds.VPC, vpc.name, spec, annotations=_access_annotations(cluster, vpc.name))


def _access_annotations(cluster, vpc):
    if not cluster.has_access(vpc):
        return {}
    imported = [cluster[grant.service] for grant in cluster.working_grants() if cluster[grant.namespace].vpc == vpc]
    keys = sorted({f"{service.subnet}/{service.name}" for service in imported})
    return {"ovnbridge.io/cluster-access": "true"} | ({"ovnbridge.io/imports": joined(keys)} if keys else {})


def _routes(block, next_hops):
    return [{"cidr": str(block.cidr(hop.version)), "nextHopIP": str(hop), "policy": "policyDst"} for hop in next_hops]


def _subnet(cluster, subnet):
    if subnet.name == "external":
        # It is bound to no namespace, as in the manual's example. One namespace has a grant.
        grant = {"ovnbridge.io/namespaces": subnet.name}
        return keyed(kinds.SUBNET, subnet.name, {"vlan": subnet.name, **_physical(subnet.block)}, annotations=grant)
    spec = {"vpc": subnet.vpc, "namespaces": [subnet.name], "cidrBlock": joined(cidrs(subnet.block, subnet.families))}
    if subnet.underlay:
        spec |= {"vlan": subnet.name, **_physical(subnet.block)}
    if subnet.u2o:
        spec |= {"u2oInterconnection": True, "u2oInterconnectionIP": joined(subnet.block.hosts(addresses.U2O_ROUTER))}
    if subnet.vpc == DEFAULT_VPC and not subnet.underlay:
        spec |= {"natOutgoing": subnet.nat_outgoing, "gatewayType": "distributed"}
    elif subnet.nat_outgoing and cluster.has_access(subnet.vpc):
        spec["natOutgoing"] = True
    if subnet.gateway_node:
        spec |= {"gatewayType": "centralized", "gatewayNode": subnet.gateway_node}
    if subnet.mtu:
        spec["mtu"] = subnet.mtu
    if subnet.private:
        allowed = [cidr for block in subnet.allowed for cidr in cidrs(block, subnet.families)]
        spec |= {"private": True, "allowSubnets": allowed}
    acls = [
        _acl(subnet, acl, family) for acl in cluster.all(SubnetAcl, subnet=subnet.name) for family in subnet.families
    ]
    if acls:
        spec["acls"] = acls
    return keyed(kinds.SUBNET, subnet.name, spec)


def _acl(subnet, acl, family):
    own, remote = subnet.block.cidr(family), acl.remote.cidr(family)
    if acl.direction is Direction.INGRESS:
        direction, source, destination = "to-lport", remote, own
    else:
        direction, source, destination = "from-lport", own, remote
    port = f"{acl.protocol}.dst == {SERVER_PORTS[acl.protocol]}"
    match = f"ip{family}.src == {source} && ip{family}.dst == {destination} && {port}"
    return {"direction": direction, "priority": acl.priority, "action": "drop", "match": match}


def _vip(cluster, pod):
    subnet = cluster.subnet_of(pod)
    spec = {"subnet": subnet.name, "namespace": subnet.name}
    spec |= {f"v{family}ip": str(cluster.address_of(pod, family)) for family in subnet.families}
    return keyed(kinds.VIP, f"vip-{pod.name}", spec)


def _pod(cluster, pod):
    subnet = cluster.subnet_of(pod)
    labels = {"app": pod.app}
    annotations = {
        "ovn.kubernetes.io/logical_switch": subnet.name,
        "ovn.kubernetes.io/ip_address": joined(subnet.block.hosts(pod.number, subnet.families)),
    }
    if pod.from_vip:
        del annotations["ovn.kubernetes.io/ip_address"]
        annotations["ovn.kubernetes.io/vip"] = f"vip-{pod.name}"
    if pod.security_group:
        annotations["ovn.kubernetes.io/security_groups"] = pod.security_group
    if pod.routes:
        routes = []
        for route in pod.routes:
            routes += [
                {"dst": str(route.block.cidr(hop.version)), "gw": str(hop)} for hop in EXTERNAL.hosts(route.router)
            ]
        annotations["ovn.kubernetes.io/routes"] = json.dumps(routes)
    if pod.annotated:
        annotations |= _permitted_annotations(cluster, pod)
        if gateway := cluster.first(EgressGateway):
            labels["ovn.kubernetes.io/vpc-egress-gateway"] = gateway.name
    if not pod.machine:
        return pod_manifest(pod.name, subnet.name, pod.node, annotations, labels)
    annotations["kubevirt.io/allow-pod-bridge-network-live-migration"] = ""
    guest = {
        "domain": {"devices": {"interfaces": [{"name": "default", "bridge": {}}]}},
        "networks": [{"name": "default", "pod": {}}],
    }
    template = {"metadata": {"labels": labels, "annotations": annotations}, "spec": guest}
    return keyed(kinds.VIRTUAL_MACHINE, pod.name, {"template": template}, subnet.name)


def _permitted_annotations(cluster, pod):
    """Return what docs/reference/annotations.md lets anyone set, except the annotations that lose or delay packets."""
    subnet = cluster.subnet_of(pod)
    values = {
        "port_security": "false",
        "default_route": "true",
        "mirror": "true",
        "ingress_rate": "1000",
        "egress_rate": "1000",
        "dhcp-v4-options": "lease_time=600",
    }
    if not subnet.underlay:
        values["mac_address"] = f"0a:00:00:00:00:{pod.number:02x}"
        values["port_vips"] = joined(subnet.block.hosts(addresses.ADDITIONAL_ADDRESS, subnet.families))
    if gateway := cluster.first(NatGateway):
        values["vpc_nat_gw"] = gateway.name
    return {f"ovn.kubernetes.io/{name}": value for name, value in values.items()}


def _router_address(attachment):
    ipv4, ipv6 = map(str, EXTERNAL.hosts(attachment.number))
    spec = {"type": "lrp", "externalSubnet": "external", "v4Ip": ipv4, "v6Ip": ipv6}
    return keyed(kinds.OVN_EIP, f"{attachment.vpc}-external", spec)


def _lan_addresses(cluster, gateway):
    subnet = cluster.subnet_of(gateway)
    return subnet.block.hosts(gateway.number, subnet.families)


def _nat_gateway(cluster, gateway):
    spec = {
        "namespace": GATEWAY_NAMESPACE,
        "vpc": cluster.vpc_of(gateway),
        "subnet": gateway.subnet,
        "lanIp": joined(_lan_addresses(cluster, gateway)),
        "externalSubnets": ["uplink"],
        "replicas": gateway.replicas,
        "bfd": _HEARTBEATS,
    }
    if gateway.sources:
        spec["internalSubnets"] = list(gateway.sources)
    return keyed(kinds.VPC_NAT_GATEWAY, gateway.name, spec)


def _egress_gateway(cluster, gateway):
    spec = {
        "vpc": cluster.vpc_of(gateway),
        "internalSubnet": gateway.subnet,
        "externalSubnet": "uplink",
        "externalIPs": [joined(UPLINK.hosts(gateway.number + replica)) for replica in range(2)],
        "replicas": gateway.replicas,
    }
    if gateway.bfd:
        spec["bfd"] = _HEARTBEATS
    if gateway.app:
        spec["selectors"] = [_selectors(gateway.source, gateway.app)]
    else:
        spec["policies"] = [{"snat": True, "subnets": [gateway.source]}]
    return keyed(kinds.VPC_EGRESS_GATEWAY, gateway.name, spec, GATEWAY_NAMESPACE)


def _eip(cluster, eip):
    ipv4, ipv6 = (str(cluster.address_of(eip, family)) for family in BOTH_FAMILIES)
    if isinstance(cluster[eip.holder], Attachment):
        return keyed(kinds.OVN_EIP, eip.name, {"externalSubnet": "external", "v4Ip": ipv4, "v6Ip": ipv6})
    spec = {"natGwDp": eip.holder, "externalSubnet": "uplink", "v4ip": ipv4, "v6ip": ipv6}
    return keyed(kinds.IPTABLES_EIP, eip.name, spec)


def _nat_rule(cluster, rule):
    in_ovn = isinstance(cluster.holder_of(rule), Attachment)
    resource, spec = _ovn_rule(cluster, rule) if in_ovn else _iptables_rule(cluster, rule)
    if isinstance(rule, Dnat):
        ports = {"externalPort": str(rule.port), "internalPort": str(SERVER_PORTS[rule.protocol])}
        spec |= {"protocol": str(rule.protocol), **ports}
    return keyed(resource, rule.name, spec)


def _ovn_rule(cluster, rule):
    internal = cluster[rule.internal]
    spec = {"ovnEip": rule.eip}
    if isinstance(internal, Subnet):
        spec["vpcSubnet"] = internal.name
    else:
        spec["ipName"] = f"{internal.name}.{internal.subnet}"
    if isinstance(rule, Fip) and rule.type:
        spec["type"] = rule.type
    return {Snat: kinds.OVN_SNAT_RULE, Fip: kinds.OVN_FIP, Dnat: kinds.OVN_DNAT_RULE}[type(rule)], spec


def _iptables_rule(cluster, rule):
    internal = cluster[rule.internal]
    subnet = cluster.subnet_of(internal)
    if internal == subnet:
        return kinds.IPTABLES_SNAT_RULE, {
            "eip": rule.eip,
            "internalCIDR": joined(cidrs(subnet.block, subnet.families)),
        }
    hosts = subnet.block.hosts(internal.number, subnet.families)
    if isinstance(rule, Snat):
        return kinds.IPTABLES_SNAT_RULE, {"eip": rule.eip, "internalCIDR": joined(map(addresses.network_of, hosts))}
    resource = kinds.IPTABLES_FIP_RULE if isinstance(rule, Fip) else kinds.IPTABLES_DNAT_RULE
    return resource, {"eip": rule.eip, "internalIp": joined(hosts)}


def _service(cluster, service):
    families = cluster.subnet_of(service).families
    cluster_ips = [str(cluster.address_of(service, family)) for family in families]
    node_port = service.node_port if cluster.reaches_nodes(cluster.vpc_of(service)) else None
    ports = []
    for protocol, target_port in SERVER_PORTS.items():
        port = {"name": str(protocol), "protocol": protocol.upper(), "port": SERVICE_PORT, "targetPort": target_port}
        ports.append(port | ({"nodePort": node_port} if node_port else {}))
    spec = {
        "selector": {"app": service.app},
        "ipFamilies": [f"IPv{family}" for family in families],
        "ipFamilyPolicy": "SingleStack" if len(families) == 1 else "RequireDualStack",
        "clusterIP": cluster_ips[0],
        "clusterIPs": cluster_ips,
        "ports": ports,
    }
    if node_port:
        spec |= {"type": "NodePort", "externalTrafficPolicy": "Local" if service.local else "Cluster"}
    clients = [grant.namespace for grant in cluster.working_grants(service=service.name)]
    annotations = {"ovnbridge.io/namespaces": joined(clients)} if clients else {}
    return keyed(kinds.SERVICE, service.name, spec, service.subnet, annotations=annotations)


def _selector(label, value):
    return {"matchLabels": {label: value}} if value else {}


def _selectors(namespace, app):
    return {
        "namespaceSelector": _selector("kubernetes.io/metadata.name", namespace),
        "podSelector": _selector("app", app),
    }


def _network_policy(cluster, policy):
    rules = []
    for rule in policy.rules:
        if rule.block:
            peers = [{"ipBlock": {"cidr": cidr}} for cidr in cidrs(rule.block)]
        else:
            peers = [_selectors(rule.namespace, rule.app)]
        entry = {"from" if policy.direction is Direction.INGRESS else "to": peers}
        if rule.protocol:
            entry["ports"] = [{"protocol": rule.protocol.upper(), "port": SERVER_PORTS[rule.protocol]}]
        rules.append(entry)
    direction = str(policy.direction)
    spec = {"podSelector": _selector("app", policy.app), "policyTypes": [direction.title()], direction: rules}
    return keyed(kinds.NETWORK_POLICY, policy.name, spec, policy.namespace)


def _security_group(cluster, group):
    spec = {"ingressRules": [], "egressRules": []}
    for priority, rule in enumerate(group.rules, 1):
        for family in BOTH_FAMILIES:
            entry = {
                "priority": priority,
                "policy": "allow" if rule.allows else "drop",
                "ipVersion": f"ipv{family}",
                "remoteType": "address",
                "remoteAddress": str(rule.remote.cidr(family)),
                "protocol": str(rule.protocol or "all"),
            }
            if rule.protocol:
                entry |= dict.fromkeys(("portRangeMin", "portRangeMax"), SERVER_PORTS[rule.protocol])
            spec[f"{rule.direction}Rules"].append(entry)
    return keyed(kinds.SECURITY_GROUP, group.name, spec, annotations={"ovnbridge.io/namespaces": "*"})


_BUILDERS = {
    Vpc: _vpc,
    Subnet: _subnet,
    SecurityGroup: _security_group,
    Pod: _pod,
    NatGateway: _nat_gateway,
    EgressGateway: _egress_gateway,
    Eip: _eip,
    NatRule: _nat_rule,
    Service: _service,
    NetworkPolicy: _network_policy,
}
