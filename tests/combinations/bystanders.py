"""Draws an administrator's objects and fields that concern none of the cluster's pods, so no packet may change."""

from __future__ import annotations

import json

from ovnbridge.model import resource as kinds
from tests.combinations import addresses, product_values
from tests.combinations.addresses import BOTH_FAMILIES, NODES, UNUSED
from tests.combinations.manifests import Key, joined, keyed
from tests.combinations.model import DEFAULT_VPC, SERVER_PORTS, Attachment, Pod, Subnet, Vpc
from tests.combinations.trials import Part, Rule, Trial

_OTHER_NETWORKS = (addresses.NODE_NETWORK, addresses.JOIN, addresses.SERVICES, *addresses.PHYSICAL_NETWORKS.values())
_PRIORITIES = 12


def trial(drawing):
    parts = []
    for make in (_own_priorities, _unrouted_peer, _twin, _second_subnet_on_vlan, _interfaces, _addresses, _switch):
        if drawing.chance(0.6):
            parts += make(drawing)
    return Trial("bystanders", Rule.NOTHING_CHANGES, tuple(parts))


def _vpcs(cluster):
    return [DEFAULT_VPC, *(vpc.name for vpc in cluster.all(Vpc))]


def _own_priorities(drawing):
    """Entries at the priorities of the controller's own rows, for addresses that no packet has."""
    match = f"ip4.src == {UNUSED.host(drawing.number(), 4)}"
    routes = [
        {"priority": priority, "match": match, "action": drawing.choose(("allow", "drop"))}
        for priority in drawing.sample(product_values.router_priorities(), _PRIORITIES)
    ]
    vpc = Key(kinds.VPC, "", drawing.choose(_vpcs(drawing.cluster)))
    yield Part("policyRoutes at the controller's priorities", additions=((vpc, {"spec": {"policyRoutes": routes}}),))
    acls = [
        {
            "priority": priority,
            "match": match,
            "action": "drop",
            "direction": drawing.choose(("to-lport", "from-lport")),
        }
        for priority in drawing.sample(product_values.acl_priorities(), _PRIORITIES)
    ]
    subnet = Key(kinds.SUBNET, "", drawing.choose(drawing.cluster.all(Subnet, underlay=False)).name)
    yield Part("ACLs at the controller's priorities", additions=((subnet, {"spec": {"acls": acls}}),))


def _unrouted_peer(drawing):
    """A peer of every VPC, to which no route leads. Its empty subnets have the CIDRs of other networks."""
    name = drawing.name("peer")
    peerings, additions = [], []
    for vpc in _vpcs(drawing.cluster):
        link = f"169.254.{drawing.number()}"
        peerings.append({"remoteVpc": vpc, "localConnectIP": f"{link}.1/30"})
        other_end = {"remoteVpc": name, "localConnectIP": f"{link}.2/30"}
        additions.append((Key(kinds.VPC, "", vpc), {"spec": {"vpcPeerings": [other_end]}}))
    yield Part("a peer without routes", (keyed(kinds.VPC, name, {"vpcPeerings": peerings}),), tuple(additions))
    in_use = drawing.choose(drawing.cluster.all(Subnet, underlay=False)).block
    for block in (addresses.OUTSIDE, in_use, drawing.choose(_OTHER_NETWORKS)):
        subnet = drawing.subnet(drawing.name("empty"), block, vpc=name)
        yield Part(f"the peer's empty subnet {block.ipv4}", (subnet,), valid=False)


def _twin(drawing):
    """A VPC whose pod has the addresses of another one, behind a node port."""
    original = drawing.choose(drawing.cluster.all(Pod))
    subnet = drawing.cluster.subnet_of(original)
    name, node_port = drawing.name("twin"), 31000 + drawing.number()
    address = {"ovn.kubernetes.io/ip_address": joined(subnet.block.hosts(original.number, subnet.families))}
    ports = [
        {"name": str(protocol), "protocol": protocol.upper(), "port": port, "nodePort": node_port}
        for protocol, port in SERVER_PORTS.items()
    ]
    service = {"type": "NodePort", "selector": {"app": "twin"}, "ports": ports, "ipFamilyPolicy": "PreferDualStack"}
    objects = (
        keyed(kinds.NAMESPACE, name),
        keyed(kinds.VPC, name, {"namespaces": [name], "defaultSubnet": f"{name}-net"}),
        drawing.subnet(f"{name}-net", subnet.block, subnet.families, vpc=name, namespaces=[name]),
        drawing.pod(original.name, name, address, {"app": "twin"}),
        keyed(kinds.SERVICE, name, service, name),
    )
    node = drawing.choose(NODES)
    targets = [
        (addresses.node_address(node, family), protocol, node_port)
        for family in subnet.families
        for protocol in SERVER_PORTS
    ]
    yield Part(f"a twin of {original.name} in another VPC", objects, targets=tuple(targets))


def _second_subnet_on_vlan(drawing):
    cluster = drawing.cluster
    attached = [attachment.vpc for attachment in cluster.all(Attachment)]
    vpc = drawing.choose((*attached, *attached, drawing.choose(_vpcs(cluster))))
    vlan = drawing.choose(("external", "external", "external", "plant"))
    router = drawing.choose(("u2oInterconnection", "u2oInterconnection", "logicalGateway", "disableGatewayCheck"))
    families = drawing.choose((BOTH_FAMILIES, (4,)))
    subnet = drawing.subnet(drawing.name("floor"), addresses.SECOND_ON_VLAN, families, vpc=vpc, vlan=vlan)
    subnet[1]["spec"][router] = True
    yield Part(f"a subnet of {vpc} with {router} on the VLAN {vlan}", (subnet,))


def _interfaces(drawing):
    """A pod with one or two further interfaces on one attachment."""
    name = drawing.name("multus")
    provider = f"{name}.{name}.ovn"
    config = json.dumps({"cniVersion": "0.3.1", "type": "kube-ovn", "provider": provider})
    networks = drawing.choose((name, f"{name}@one,{name}@two", f"{name}@one,{name}@two"))
    families = drawing.choose(((4,), (6,), BOTH_FAMILIES))
    objects = (
        keyed(kinds.NAMESPACE, name),
        keyed(kinds.NETWORK_ATTACHMENT_DEFINITION, name, {"config": config}, name),
        drawing.subnet(name, None, families, provider=provider),
        drawing.pod(name, name, {"k8s.v1.cni.cncf.io/networks": networks}),
    )
    yield Part(f"a pod with the networks {networks}", objects)


def _addresses(drawing):
    """A pool, a reservation and Vips, with free addresses of a subnet that has pods."""
    subnet = drawing.choose(drawing.cluster.all(Subnet, underlay=False))
    name = drawing.name("spare")

    def fields(number, template):
        return {template.format(family): str(subnet.block.host(number, family)) for family in subnet.families}

    pool = {"subnet": subnet.name, "ips": list(fields(10, "{}").values()), "namespaces": [name]}
    vip = {"subnet": subnet.name, "namespace": subnet.name, "macAddress": "0a:00:00:00:01:01", **fields(11, "v{}ip")}
    vip |= drawing.choose(({"type": "switch_lb_vip"}, {"selector": ["app: web"]}, {}))
    reservation = {"subnet": subnet.name, "podName": name, "namespace": subnet.name, **fields(12, "v{}IpAddress")}
    objects = (
        keyed(kinds.IP_POOL, name, pool | {"enableAddressSet": True}),
        keyed(kinds.VIP, name, vip, annotations={"ovnbridge.io/namespaces": "*"}),
        keyed(kinds.IP, f"{name}-later.{subnet.name}", reservation | {"podName": f"{name}-later"}),
    )
    virtual = {"spec": {"vips": list(fields(13, "{}").values())}}
    yield Part(f"reserved addresses in {subnet.name}", objects, ((Key(kinds.SUBNET, "", subnet.name), virtual),))


def _switch(drawing):
    """Fields of a subnet for DHCP, multicast and new pods."""
    subnet = drawing.choose(drawing.cluster.all(Subnet, underlay=False))
    groups = (
        {"enableDHCP": True, "dhcpV4Options": "lease_time=600", "dhcpV6Options": "dns_server=2001:db8:113::10"},
        {"enableDHCP": True, "enableIPv6RA": True, "ipv6RAConfigs": "address_mode=dhcpv6_stateful,send_periodic=false"},
        {"enableMulticastSnoop": True},
        {"disableGatewayCheck": True, "disableInterConnection": True},
        {"namespaceSelectors": [{"matchLabels": {"example.com/unused": "true"}}]},
    )
    spec = drawing.choose(groups)
    yield Part(f"{joined(spec)} in {subnet.name}", additions=((Key(kinds.SUBNET, "", subnet.name), {"spec": spec}),))
