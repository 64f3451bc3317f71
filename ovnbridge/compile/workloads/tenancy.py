"""Enforces `--tenancy`: which subnets, IPPools, Vips, security groups and static addresses a namespace may use.

In Kube-OVN, any user who can create pods can request any of them. With `--tenancy=strict`, a namespace may use its own
subnets, the unbound subnets of its VPC, and whatever an administrator grants. The pod's unit applies these rules, so
the webhook and the controller agree. A running pod keeps what it has, and gains nothing if its annotations are edited.

`model/inputs.py` lists every input with its rule. `services/permissions.py` has the rules for Services.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile.addresses.ippool import pool_facts
from ovnbridge.compile.announcement import POLICIES
from ovnbridge.compile.bounds import listed
from ovnbridge.compile.indexes import IPPOOLS_BY_SUBNET, VIPS_BY_ADDRESS, VPC_DNS_BY_SUBNET
from ovnbridge.compile.lease import vip_subnet
from ovnbridge.compile.options import STRICT, options
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.vpcs.isolation import has_foreign_vpc, same_vlan
from ovnbridge.compile.vpcs.router import vpc_of_namespace
from ovnbridge.compile.vpcs.submariner import global_ips
from ovnbridge.compile.workloads.namespace import namespace_subnets
from ovnbridge.compile.workloads.networks import NETWORKS, Net, attached_subnet
from ovnbridge.compile.workloads.tenant_namespaces import requires_network
from ovnbridge.compile.workloads.vpn_pods import VIPS
from ovnbridge.engine.items import Fault, annotation_fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.former import former_names, former_parameters
from ovnbridge.model import address
from ovnbridge.model.cluster_access import counts_only_in_vpc
from ovnbridge.model.crd.address import IPPool, Vip
from ovnbridge.model.crd.security import SecurityGroup
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.grants import (
    ALLOW_BGP,
    EVERYTHING,
    EXTERNAL_IPS,
    MIRROR_TARGETS,
    NETWORK_ADMIN,
    NOTHING,
    Grants,
    grants_of,
)
from ovnbridge.model.kube import Namespace, Service
from ovnbridge.model.mirror import tunnel
from ovnbridge.model.names import OVN_PROVIDER, annotation

NAMESPACES: Final = "ovnbridge.io/namespaces"
"""Annotation of a Subnet, Vip or SecurityGroup: additional namespaces that may use it, or `*` for all."""
SUBNETS: Final = "ovnbridge.io/subnets"
"""Annotation of a Namespace: additional subnets that its pods may use."""
MAC_ADDRESSES: Final = "ovnbridge.io/mac-addresses"
"""Annotation of a Namespace: the MAC addresses that its pods may request on a shared physical network, or `*`."""


@memoised
def granted(reader: Reader, namespace: str) -> Grants:
    """Return what an administrator, or Globalnet, has granted to a namespace."""
    if options(reader).tenancy != STRICT:
        return EVERYTHING
    resource = reader.get(Namespace, namespace)
    grants = grants_of(resource) if resource is not None else NOTHING
    return replace(grants, external_ips=(*grants.external_ips, *global_ips(reader, namespace)))


@memoised
def restricted(reader: Reader, namespace: str) -> bool:
    """Return whether strict tenancy applies to a namespace."""
    return not granted(reader, namespace).unrestricted


@former_parameters(wishes="requested")
def choice_faults(
    reader: Reader, namespace: str, net: Net, notes: Mapping[str, str], requested: Mapping[str, str]
) -> list[Fault]:
    """Return an error for each annotation of a new pod that requests something its namespace may not use.

    `notes` are all of the pod's annotations. `requested` are the user's annotations for this network, by suffix.
    """
    if not reader.query(restricted, namespace):
        return []
    problems = _choice_problems(reader, namespace, net, notes, requested)
    return [annotation_fault(name, message) for name, message in problems if message]


def _choice_problems(
    reader: Reader, namespace: str, net: Net, annotations: Mapping[str, str], requested: Mapping[str, str]
) -> Iterator[tuple[str, str | None]]:
    """Yield pairs of an annotation name and its error message, which is empty if the annotation is permitted."""
    name = annotation("logical_switch", net.provider)
    given = annotations.get(name, "")
    # An administrator who bound a subnet to an attachment has granted it to the attachment's namespace.
    is_own_attachment = net.attachment.rpartition(".")[2] == namespace
    attached = "" if net.primary else attached_subnet(reader, net)
    if given and not (is_own_attachment and given == attached):
        yield name, reader.query(subnet_problem, namespace, given)
    elif attached and not is_own_attachment:
        yield NETWORKS, reader.query(subnet_problem, namespace, attached)
    if not requested:
        return
    if pool := requested.get("ip_pool", "").strip():
        yield annotation("ip_pool", net.provider), pool_problem(reader, namespace, pool)
    if net.primary and requested.get("vip"):
        yield annotation("vip"), _vip_problem(reader, namespace, requested["vip"])
    for suffix, problem in _port_problems(reader, namespace, net, requested):
        yield annotation(suffix, net.provider), problem


@former_parameters(wishes="requested")
def denied_annotations(reader: Reader, namespace: str, net: Net, requested: Mapping[str, str]) -> dict[str, Fault]:
    """Return the annotations that would change the port of a running pod and are not permitted, by suffix."""
    if not requested or not reader.query(restricted, namespace):
        return {}
    problems = _port_problems(reader, namespace, net, requested)
    return {suffix: annotation_fault(annotation(suffix, net.provider), problem) for suffix, problem in problems}


def _port_problems(reader: Reader, namespace: str, net: Net, requested: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    reserved = f"requires a namespace with the label {NETWORK_ADMIN}=true"
    if requested.get("north_gateway"):
        yield "north_gateway", f"annotation {annotation('north_gateway', net.provider)} {reserved}"
    if net.primary:
        yield from _nat_problems(reader, namespace, requested)
    if requested.get("layer2_forward") == "true":
        yield "layer2_forward", f"annotation {annotation('layer2_forward', net.provider)} {reserved}"
    if groups := denied_groups(reader, namespace, requested.get("security_groups", "")):
        advice = f"an administrator can list it in annotation {NAMESPACES} of the SecurityGroup"
        yield "security_groups", f"namespace {namespace} may not use security group {', '.join(groups)}: {advice}"


def _nat_problems(reader: Reader, namespace: str, requested: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    for suffix in ("eip", "snat"):
        entries = listed(requested.get(suffix, ""))
        hosts = (address.shortest(text) for text in entries if address.host_family(text))
        denied = [host for host in hosts if not reader.query(granted, namespace).may_take(host)]
        if denied:
            advice = f"an administrator can list it in annotation {EXTERNAL_IPS} of the Namespace"
            yield suffix, f"namespace {namespace} may not use the external address {denied[0]}: {advice}"


def denied_groups(reader: Reader, namespace: str, names: str) -> tuple[str, ...]:
    """Return the listed security groups that exist and are not granted to the namespace.

    Membership needs a grant because other groups trust the members' addresses, and because a group's rules take
    precedence over NetworkPolicies.
    """
    denied = []
    for name in listed(names):
        group = reader.get(SecurityGroup, name)
        if group is not None and not _lists_name(group.metadata.annotation(NAMESPACES), namespace):
            denied.append(name)
    return tuple(denied)


@former_parameters(wishes="requested")
def node_faults(reader: Reader, namespace: str, net: Net, requested: Mapping[str, str]) -> Iterator[Fault]:
    """Yield an error for each pod annotation that speakers and node agents ignore because it is not granted."""
    if net.primary and requested.get("bgp") in POLICIES:
        problem = bgp_problem(reader, namespace)
        if problem:
            yield annotation_fault(annotation("bgp"), problem)
    target = tunnel(requested.get("mirror", ""))
    if target is not None and not reader.query(granted, namespace).may_mirror_to(target["remote_ip"]):
        advice = f"an administrator can list the address in annotation {MIRROR_TARGETS} of the Namespace"
        message = f"namespace {namespace} may not mirror packets to {target['remote_ip']}: {advice}"
        yield annotation_fault(annotation("mirror", net.provider), message)


def bgp_problem(reader: Reader, namespace: str) -> str:
    """Return why speakers ignore the annotation `bgp` in a namespace, or ""."""
    if reader.query(granted, namespace).may_announce():
        return ""
    advice = f"an administrator can set annotation {ALLOW_BGP}=true on the Namespace"
    return f"namespace {namespace} may not use annotation {annotation('bgp')}: {advice}"


def most_log_lines(reader: Reader, namespace: str) -> int:
    """Return the maximum ACL log rate per second for a namespace. The limit protects the nodes' shared disks."""
    return 1000 if reader.query(restricted, namespace) else 2**32 - 1


def static_problem(reader: Reader, namespace: str, subnet: str, host: str, *, of_service: bool = False) -> str:
    """Return why a namespace may not request this static address, or "".

    The ledger knows only the addresses that it allocated. Hosts outside the cluster use excluded addresses. A pod can
    displace such a host only on a physical network, but a Service's address is served on every switch.
    """
    view = reader.query(subnet_view, subnet)
    if view is None or not address.contains(view.cidr_block, host):
        return ""
    if reader.query(granted, namespace).may_take(host) or has_alone(reader, namespace, subnet):
        return ""
    if _is_of_own_attachment(namespace, view):
        return ""
    if (of_service or view.vlan or not view.is_ovn) and is_excluded(view, host):
        advice = f"an administrator can list it in annotation {EXTERNAL_IPS} of Namespace {namespace}"
        return f"{host} is in excludeIps of subnet {subnet}: {advice}"
    for name in reader.by(IPPOOLS_BY_SUBNET, subnet):
        pool = reader.get(IPPool, name)
        config = reader.query(pool_facts, name)
        is_foreign = pool is not None and pool.spec.namespaces and namespace not in pool.spec.namespaces
        if is_foreign and config is not None and config.contains(host):
            return f"{host} is in ippool {name}, which is reserved for other namespaces: request another address"
    return ""


def _is_of_own_attachment(namespace: str, view: SubnetView) -> bool:
    """Return whether a subnet belongs to one of the namespace's attachments."""
    attachment_namespace = view.provider.removesuffix(f".{OVN_PROVIDER}").rpartition(".")[2]
    return attachment_namespace == namespace and namespace != OVN_PROVIDER


def chosen_mac_problem(reader: Reader, namespace: str, subnet: str, mac: str) -> str:
    """Return why a namespace may not request this MAC address, or "".

    The ledger does not know the MAC addresses of a physical network's hosts, and a pod with one would get their frames.
    """
    view = reader.query(subnet_view, subnet)
    if view is None or (view.is_ovn and not view.vlan) or not reader.query(restricted, namespace):
        return ""
    if reader.query(_has_vlan_alone, namespace, subnet):
        return ""
    resource = reader.get(Namespace, namespace)
    permitted = resource.metadata.annotation(MAC_ADDRESSES) if resource is not None else ""
    if _lists_name(permitted.lower(), mac.lower()):
        return ""
    advice = f"an administrator can list it in annotation {MAC_ADDRESSES} of Namespace {namespace}"
    return f"MAC address {mac} needs a grant, because subnet {subnet} is on a shared physical network: {advice}"


@memoised
def _has_vlan_alone(reader: Reader, namespace: str, subnet: str) -> bool:
    """Return whether all subnets of a subnet's VLAN are this namespace's, and no other VPC uses it."""
    view = reader.query(subnet_view, subnet)
    if view is None or reader.query(has_foreign_vpc, subnet):
        return False
    segment = same_vlan(reader, view)
    return all(has_alone(reader, namespace, one.name) or _is_of_own_attachment(namespace, one) for one in segment)


def balancer_fault(reader: Reader, service: Service, subnet: str, pool: str) -> Fault | None:
    """Return why a Service of type LoadBalancer may not get its address from this subnet or IPPool."""
    namespace = service.metadata.namespace
    wanted = service.spec.load_balancer_ip
    if not reader.query(restricted, namespace):
        return None
    if (pool or subnet) != options(reader).service_address_pool:  # All namespaces may use the flag's pool.
        problem = pool_problem(reader, namespace, pool) if pool else reader.query(subnet_problem, namespace, subnet)
        if problem := problem or private_pool_problem(reader, namespace, subnet, wanted or ""):
            return Fault("metadata.annotations", problem)
    if not wanted:
        return None
    problem = static_problem(reader, namespace, subnet, wanted, of_service=True)
    return Fault("spec.loadBalancerIP", problem) if problem else None


def private_pool_problem(reader: Reader, namespace: str, subnet: str, host: str) -> str:
    """Return an error if a subnet's addresses count only in its VPC. Nodes serve a LoadBalancer's to everyone."""
    resource = reader.query(described, subnet)
    if resource is None or not counts_only_in_vpc(resource, options(reader).cluster_router):
        return ""
    # The allocator chooses the address of the other family, so the grant must have all of those.
    others = (
        net
        for net in map(address.network, address.prefixes(resource.spec.cidr_block))
        if net.version != address.family(host)
    )
    ends = [str(end) for net in others for end in (net[0], net[-1])]
    if all(map(reader.query(granted, namespace).may_take, (host, *ends))):
        return ""
    return (
        f"the addresses of subnet {subnet} count only in its VPC, so a LoadBalancer cannot have one:"
        " use the cluster IP, or a pool that an administrator has published"
    )


def is_excluded(view: SubnetView, host: str) -> bool:
    """Return whether an address is in a subnet's `excludeIps`."""
    return address.is_among(host, view.exclude_ips)


def has_alone(reader: Reader, namespace: str, subnet: str) -> bool:
    """Return whether a subnet is bound to this namespace and to no other."""
    resource = reader.query(described, subnet)
    return resource is not None and resource.spec.namespaces == (namespace,) and not resource.spec.namespace_selectors


@memoised
def namespace_vpcs(reader: Reader, namespace: str) -> tuple[str, ...]:
    """Return the sorted VPCs of a namespace and of its subnets."""
    views = (reader.query(subnet_view, name) for name in reader.query(namespace_subnets, namespace))
    vpcs = {reader.query(vpc_of_namespace, namespace)}
    vpcs.update(view.vpc for view in views if view is not None)
    return tuple(sorted(vpcs))


@memoised
def subnet_problem(reader: Reader, namespace: str, name: str) -> str:
    """Return why a namespace may not use a subnet, or ""."""
    if name == options(reader).node_switch:
        return f"subnet {name} is reserved for nodes"
    subnet = reader.get(Subnet, name)
    own_subnets = reader.query(namespace_subnets, namespace)
    if subnet is None or name in own_subnets or _lists_name(subnet.metadata.annotation(NAMESPACES), namespace):
        return ""
    if namespace == options(reader).namespace and any(reader.any(one, name) for one in (VPC_DNS_BY_SUBNET, VIPS.name)):
        return ""  # The subnet has the pods of a VpcDns or of a TenantVPN.
    namespace_object = reader.get(Namespace, namespace)
    if namespace_object is not None and _lists_name(namespace_object.metadata.annotation(SUBNETS), name):
        return ""
    spec = subnet.spec
    view = reader.query(subnet_view, name)
    bound = spec.namespaces or spec.namespace_selectors or spec.private
    denied = f"namespace {namespace} may not use subnet {name}"
    advice = f"an administrator can list it in annotation {NAMESPACES}"
    if view is None or bound or view.vpc not in reader.query(namespace_vpcs, namespace):
        return f"{denied}: {advice}"
    if view.vpc == options(reader).cluster_router and reader.query(requires_network, namespace):
        return f"{denied}, because it is confined to tenant networks: {advice}"
    if reader.query(has_foreign_vpc, name):
        return f"{denied}, because the router of another VPC is on its network: {advice}"
    return ""


def pool_problem(reader: Reader, namespace: str, name: str) -> str:
    """Return why a namespace may not use an IPPool, or "". A value that names no pool, such as a list, passes."""
    pool = reader.get(IPPool, name)
    config = reader.query(pool_facts, name)
    if pool is None or config is None:
        return ""
    if pool.spec.namespaces and namespace not in pool.spec.namespaces:
        return f"ippool {name} is reserved for other namespaces"
    return reader.query(subnet_problem, namespace, config.subnet)


def _vip_problem(reader: Reader, namespace: str, name: str) -> str | None:
    vip = reader.get(Vip, name)
    if vip is None or vip_entitled(vip, namespace):
        return None
    return f"namespace {namespace} may not use vip {name}: list it in the Vip's spec.namespace or {NAMESPACES}"


def vip_entitled(vip: Vip, namespace: str) -> bool:
    """Return whether the pods of a namespace may use a Vip."""
    return vip.spec.namespace == namespace or _lists_name(vip.metadata.annotation(NAMESPACES), namespace)


def extra_address_problem(reader: Reader, namespace: str, view: SubnetView, texts: Iterable[str]) -> str:
    """Return why a port may not use these additional addresses (annotation `port_vips`), or "".

    In a shared subnet, each address must belong to a permitted Vip. Otherwise it could later be allocated to another
    namespace.
    """
    if not reader.query(restricted, namespace):
        return ""
    alone = has_alone(reader, namespace, view.name)
    for text in texts:
        if not alone and not has_vip(reader, namespace, view.name, text):
            return f"{text} is not the address of a Vip for namespace {namespace} in subnet {view.name}"
        if not address.contains(view.cidr_block, text) or text in address.split(view.gateway):
            return f"{text} is not a pod address in subnet {view.name}"
    return ""


def has_vip(reader: Reader, namespace: str, subnet: str, text: str) -> bool:
    """Return whether a Vip that the namespace may use has this address of a subnet."""
    for name in reader.by(VIPS_BY_ADDRESS, f"{subnet}|{text}"):
        vip = reader.get(Vip, name)
        if vip is not None and vip_subnet(vip) == subnet and vip_entitled(vip, namespace):
            return True
    return False


def _lists_name(text: str, name: str) -> bool:
    return name in listed(text) or text.strip() == "*"


former_names(
    __name__,
    refused_wishes="denied_annotations",
    refused_groups="denied_groups",
    further_problem="extra_address_problem",
)
