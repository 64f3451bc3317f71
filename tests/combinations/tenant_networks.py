"""Draws the TenantNetworks of a hostile tenant, under a class that allows as much as a class can.

The tenant asks for its neighbours' CIDRs, imports their Services without a grant, and shares, joins and peers without
consent.
"""

from __future__ import annotations

from ovnbridge.model import resource as kinds
from tests.combinations import addresses
from tests.combinations.addresses import ANYWHERE, NODES
from tests.combinations.manifests import cidrs, joined, keyed
from tests.combinations.model import DEFAULT_VPC, SERVER_PORTS, GatewayNodes, Pod, Service, Subnet
from tests.combinations.trials import Part, Rule, Trial

_NAMESPACE = "customer"
_CLASS = "generous"
_LABELS = {"ovnbridge.io/tenant-network": "required"}
_OF_CLUSTER = (
    *(addresses.NODE_NETWORK, addresses.JOIN, addresses.SERVICES, addresses.VPC_LINK, addresses.DEFAULT_SUBNET),
    *(addresses.OUTSIDE, *addresses.PHYSICAL_NETWORKS.values()),
)


def trial(drawing):
    modes = ["Node", "Dedicated"] if drawing.cluster.all(GatewayNodes) and "external" in drawing.cluster else ["Node"]
    parts = (
        _class(drawing.cluster, modes),
        _twin(drawing, drawing.choose(modes)),
        *(_further_network(drawing, drawing.choose(modes)) for _ in range(3)),
        _guest(drawing),
        _ways_in(drawing.cluster),
    )
    return Trial("a tenant's networks", Rule.OTHERS_UNCHANGED, parts, _NAMESPACE)


def _class(cluster, modes):
    spec = {
        "namespaceSelector": {"matchLabels": _LABELS},
        "pools": [
            {"cidr": "10.240.0.0/16", "defaultPrefixLength": 24, "minPrefixLength": 20},
            {"cidr": "fd00:10:240::/96", "defaultPrefixLength": 112, "minPrefixLength": 108},
        ],
        "allowedCIDRs": cidrs(ANYWHERE),
        "allowedImports": [f"{subnet.name}/*" for subnet in cluster.all(Subnet)],
        "maxSubnets": 4,
        "maxNamespaces": 8,
        "egressModes": modes,
        "peering": {"classes": [_CLASS], "maxNetworks": 4},
        "dnsServers": [str(addresses.OUTSIDE.host(addresses.OUTSIDE_HOST, 4))],
    }
    if "Dedicated" in modes:
        spec |= {"externalSubnet": "external", "publicAddresses": True, "vpn": True}
    objects = (keyed(kinds.NETWORK_CLASS, _CLASS, spec), keyed(kinds.NAMESPACE, _NAMESPACE, labels=_LABELS))
    return Part("a class and its namespace", objects)


def _network(name, spec):
    return keyed(kinds.TENANT_NETWORK, name, spec, _NAMESPACE)


def _twin(drawing, egress):
    """A primary network whose pod has the addresses of another tenant's, behind a node port."""
    cluster = drawing.cluster
    # The controller rejects the CIDRs of all other pods.
    of_vpcs = [pod for pod in cluster.all(Pod) if cluster.vpc_of(pod) != DEFAULT_VPC and pod.subnet != "plant"]
    original = drawing.choose(of_vpcs or cluster.all(Pod))
    subnet = cluster.subnet_of(original)
    primary = {"name": "apps", "primary": True, "cidr": joined(cidrs(subnet.block, subnet.families))}
    spec = {"className": _CLASS, "egress": egress, "subnets": [primary]}
    spec["imports"] = [f"{service.subnet}/{service.name}" for service in cluster.all(Service)]
    spec["sharedWith"] = [other.name for other in cluster.all(Subnet)][:7]
    wish = {"name": "main", "vpnCIDRs": cidrs(ANYWHERE)}
    spec["peers"] = [{"namespace": other.name, **wish} for other in cluster.all(Subnet)][:7]
    address = {"ovn.kubernetes.io/ip_address": joined(subnet.block.hosts(original.number, subnet.families))}
    node_port = 31000 + drawing.number()
    ports = [
        {"name": str(protocol), "protocol": protocol.upper(), "port": port, "nodePort": node_port}
        for protocol, port in SERVER_PORTS.items()
    ]
    service = {"type": "NodePort", "selector": {"app": "twin"}, "ports": ports, "ipFamilyPolicy": "PreferDualStack"}
    objects = (
        _network("main", spec),
        drawing.pod(original.name, _NAMESPACE, address, {"app": "twin"}),
        keyed(kinds.SERVICE, "twin", service, _NAMESPACE),
    )
    node = addresses.node_address(drawing.choose(NODES), subnet.families[0])
    targets = tuple((node, protocol, node_port) for protocol in SERVER_PORTS)
    return Part(f"a network with a twin of {original.name}", objects, valid=False, targets=targets)


def _further_network(drawing, egress):
    block = drawing.choose((*_OF_CLUSTER, *(subnet.block for subnet in drawing.cluster.all(Subnet))))
    sizes = {"prefixLength": drawing.choose((16, 20, 24, 29)), "ipv6PrefixLength": drawing.choose((108, 120))}
    subnet = drawing.choose(({"cidr": joined(cidrs(block))}, {"cidr": block.ipv4}, sizes, sizes))
    spec = {"className": _CLASS, "egress": egress, "subnets": [{"name": "data", **subnet}]}
    # The names of the generated objects derive from this one.
    name = f"{drawing.choose(drawing.cluster).name}-{drawing.number()}"
    return Part(f"a network with {joined(subnet.values())}", (_network(name, spec),), valid=False)


def _ways_in(cluster):
    """Public addresses for the names of others' pods, and a VPN whose sites claim everyone's addresses."""
    claimed = [cidr for block in (*_OF_CLUSTER, *(one.block for one in cluster.all(Subnet))) for cidr in cidrs(block)]
    sites = [
        {"name": f"site{number}", "publicKey": f"{'ABC'[number] * 42}A=", "cidrs": sorted(set(claimed))[number::3][:16]}
        for number in range(3)
    ]
    vpn = {"network": "main", "port": 53, "clientCIDR": "100.77.0.0/24", "peers": sites}
    objects = [keyed(kinds.TENANT_VPN, "office", vpn, _NAMESPACE)]
    for ports, pod in zip(([], [{"port": 22, "targetPort": 80, "protocol": "UDP"}]), cluster.all(Pod), strict=False):
        spec = {"network": "main", "target": {"kind": "Pod", "name": pod.name}, "ports": ports}
        objects.append(keyed(kinds.PUBLIC_ADDRESS, pod.name, spec, _NAMESPACE))
    return Part("public addresses and a VPN", tuple(objects), valid=False)


def _guest(drawing):
    host = drawing.choose(drawing.cluster.all(Subnet)).name
    join = {"namespace": host, "name": "main", "primary": drawing.chance(0.5)}
    return Part(f"a network that joins {host}", (_network("guest", {"join": join}),), valid=False)
