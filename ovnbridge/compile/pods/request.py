"""Validates a pod's annotations for one network, and turns them into an address request.

**The problem.** Many things can choose a pod's address: its annotations, Multus' networks annotation, a Vip, an IPPool,
its namespace, and the address that its StatefulSet or virtual machine had before. Any of them can change at any time.
But the CNI plug-in configures the pod's interface only once.

**The invariant.** A pod that has an address keeps it, whatever changes. For any other pod, the request depends only on
the objects as they are now. `address_request` takes the first case that applies:

1. The pod is allocated, or is the target of a migration, and the IP object exists: keep that lease (`Mode.KEEP`).
2. The pod names a Vip: share the Vip's addresses.
3. The pod is allocated, but the IP object is missing: record the addresses that the annotations name (`Mode.RUN`).
4. The workload's kept lease differs only in the MAC, or in a machine's address: change that part (`Mode.CHANGE`).
5. Otherwise take a static address if the pod requests one, and else a free one (`Mode.TAKE`).

The subnet is the first of: the annotation `logical_switch`, the subnet of a lease that may be kept, the subnet of the
named IPPool, and the subnets of the attachment or the namespace (`candidate_subnets`).

**Example.** The StatefulSet pod db-1 has `ip_pool: 10.16.0.10,10.16.0.11`. Its ordinal selects 10.16.0.11 (case 5). The
controller then annotates the pod as allocated. If a user now edits `ip_pool`, db-1 keeps its address (case 1). The
next pod of that name gets the new one.

A request is not an allocation: `reactor/allocator.py` decides whether the addresses are free.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from ovnbridge.compile.addresses.ippool import namespace_pools, pool_facts
from ovnbridge.compile.bounds import list_faults
from ovnbridge.compile.lease import lease_value, reserved, vip_lease, vip_owner
from ovnbridge.compile.nodes.node import node_addresses
from ovnbridge.compile.options import ROUTER_MAC, options
from ovnbridge.compile.pods.guest import carried_lease, mac_in
from ovnbridge.compile.pods.migration import created_as_target
from ovnbridge.compile.pods.previous_cidr import borders
from ovnbridge.compile.pods.twins import blocked_addresses, probed_addresses
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs.router import vpc_of_namespace
from ovnbridge.compile.workloads.holder import VIRTUAL_MACHINE, ordinal
from ovnbridge.compile.workloads.namespace import namespace_subnets
from ovnbridge.compile.workloads.networks import Net, attached_subnet
from ovnbridge.compile.workloads.sticky import keeps_address, still_fits
from ovnbridge.compile.workloads.tenant_namespaces import deleted_network, waiting_reason
from ovnbridge.compile.workloads.vip import vip_of
from ovnbridge.engine.items import Fault, annotation_fault
from ovnbridge.engine.reader import Reader
from ovnbridge.former import former_names, former_parameters
from ovnbridge.ipam import AddressRequest, Mode, answers
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.kube import Namespace, Pod
from ovnbridge.model.names import LABEL_IP_RESERVED, annotation, router_port_name
from ovnbridge.model.numbers import is_whole

_FAMILIES: Mapping[str, str] = {"ipv4": address.IPV4, "ipv6": address.IPV6}
_ADDRESS: Final = annotation("ip_address")
_MAC: Final = annotation("mac_address")
_CIDR: Final = annotation("cidr")


class PodNetwork(msgspec.Struct, frozen=True):
    """One network of a pod, with its current allocation.

    - `requested`: the user's annotations for this network, by the part of their key after the slash.
    - `holder_name`, `pod_type`: the `podName` and `podType` of the IP object. They can name a virtual machine.
    - `ip_name`, `lease`: the name of the IP object, and that object if it exists.
    - `is_allocated`: the pod's annotations already record an address, so its sandbox may be using it.
    """

    pod: Pod
    net: Net
    requested: Mapping[str, str]
    holder_name: str
    pod_type: str
    ip_name: str
    lease: IP | None
    is_allocated: bool


@former_parameters(what="network")
def annotation_faults(network: PodNetwork) -> list[Fault]:
    """Return the validation errors of a pod's annotations for one network."""
    net = network.net
    requested = network.requested
    annotations = network.pod.metadata.all_annotations()
    faults = _primary_faults(annotations, requested, network.lease) if net.primary else []
    if not requested:
        return faults
    faults += list_faults(requested, net.provider)
    name = annotation("ip_family", net.provider)
    family = requested.get("ip_family", "")
    if family and family not in _FAMILIES:
        faults.append(annotation_fault(name, f"{family!r} in annotation {name} must be ipv4 or ipv6"))
    elif family:
        static = annotations.get(annotation("ip_address", net.provider), "")
        versions = ((part, address.family(part.strip())) for part in static.split(","))
        other = [part for part, version in versions if version and f"ipv{version}" != family]
        if other:
            message = f"{', '.join(other)} is not of the family {family} that annotation {name} requests"
            faults.append(annotation_fault(name, message))
    for suffix in ("ingress_rate", "egress_rate", "ingress_burst", "egress_burst"):
        text = requested.get(suffix, "")
        name = annotation(suffix, net.provider)
        if text and not is_whole(text):
            faults.append(annotation_fault(name, f"{text!r} in annotation {name} must be a non-negative integer"))
    return faults


def _primary_faults(annotations: Mapping[str, str], requested: Mapping[str, str], lease: IP | None) -> list[Fault]:
    """Return the validation errors of the primary network's address annotations."""
    cidr = annotations.get(_CIDR, "")
    given = annotations.get(_ADDRESS, "")
    mac = annotations.get(_MAC, "")
    faults = []
    # Skip values that the controller wrote.
    if lease is None or (given, mac) != (lease.spec.ip_address, lease.spec.mac_address):
        faults = _address_faults(given, cidr, mac)
    if not requested:
        return faults
    gateway = requested.get("north_gateway", "")
    name = annotation("north_gateway")
    if gateway and address.host_family(gateway) is None:
        faults.append(annotation_fault(name, f"{gateway!r} in annotation {name} is not an IP address"))
    for suffix in ("eip", "snat"):
        text = requested.get(suffix, "")
        name = annotation(suffix)
        if not text:
            continue
        families = [address.host_family(entry.strip()) for entry in text.split(",", 2)]
        if None in families or len(set(families)) < len(families):
            message = f"{text!r} in annotation {name} is not valid: write an IP address, or one of each family"
            faults.append(annotation_fault(name, message))
    return faults + _pool_faults(requested.get("ip_pool", ""), cidr)


def _address_faults(given: str, cidr: str, mac: str) -> list[Fault]:
    """Return the validation errors of a static MAC and of `given`, which is one address or one per family."""
    if given.count(",") > 1:
        return [annotation_fault(_ADDRESS, f"annotation {_ADDRESS} has more than one address of the same family")]
    faults = []
    for part in filter(None, given.split(",")):
        if address.family(part.strip()) is None:
            faults.append(annotation_fault(_ADDRESS, f"{part!r} in annotation {_ADDRESS} is not an IP address"))
        elif cidr and not _is_in_cidr(cidr, part.strip()):
            faults.append(annotation_fault(_ADDRESS, f"{part} in annotation {_ADDRESS} is not in cidr {cidr}"))
    faults += _duplicate_family(given, _ADDRESS)
    if mac and not address.valid_mac(mac):
        faults.append(annotation_fault(_MAC, f"{mac!r} in annotation {_MAC} is not a MAC address"))
    return faults


def _pool_faults(text: str, cidr: str) -> list[Fault]:
    """Return the validation errors of an address list in `ip_pool`. An IPPool name is checked where it is used."""
    if not text or not is_list(text):
        return []
    name = annotation("ip_pool")
    parts = text.replace(";", ",").split(",")
    malformed = [part for part in parts if not address.host_family(part.strip())]
    if malformed:
        message = f"{', '.join(map(repr, malformed))} in annotation {name} is not an IP address"
        return [annotation_fault(name, message)]
    faults = []
    for group in groups(text):
        faults += _duplicate_family(group, name)
    if faults or not cidr:
        return faults
    for group in groups(text):
        if not any(_is_in_cidr(cidr, part) for part in group.split(",")):
            faults.append(annotation_fault(name, f"{group} in annotation {name} is not in cidr {cidr}"))
    return faults


def _duplicate_family(group: str, name: str) -> list[Fault]:
    """Return an error if the addresses for one interface include two of the same family."""
    if "," not in group:
        return []
    versions = (address.family(part.strip()) for part in group.split(","))
    families = list(filter(None, versions))
    if len(set(families)) == len(families):
        return []
    return [annotation_fault(name, f"{group} in annotation {name} has more than one address of the same family")]


def _is_in_cidr(cidr: str, text: str) -> bool:
    """Ignore a prefix length in `text`. A malformed address is in no CIDR."""
    try:
        return address.contains(cidr, text.partition("/")[0])
    except ValueError:
        return False


def is_list(text: str) -> bool:
    """Return whether an `ip_pool` annotation is a list of addresses rather than an IPPool name."""
    return ";" in text or "," in text or address.host_family(text.strip()) is not None


def groups(text: str) -> tuple[str, ...]:
    """Split an address list into its entries. Each entry is one address or `v4,v6`."""
    text = text.strip()
    if ";" in text:
        entries = filter(str.strip, text.split(";"))
        return tuple(",".join(map(str.strip, entry.split(","))) for entry in entries)
    parts = [part.strip() for part in text.split(",") if part.strip()]
    if len(parts) == 2 and {address.host_family(part) for part in parts} == {4, 6}:
        return (",".join(parts),)
    return tuple(parts)


@former_parameters(what="network")
def address_request(reader: Reader, network: PodNetwork) -> AddressRequest | str | None:
    """Return the pod's address request, an error message, or None while its namespace or Vip is pending.

    A running pod keeps its addresses, even if its annotations or its subnet change. So does a migrating machine.
    """
    pod = network.pod
    net = network.net
    lease = network.lease
    of_machine = network.pod_type == VIRTUAL_MACHINE
    if lease is not None and (network.is_allocated or (of_machine and created_as_target(pod))):
        return _keep_request(network, lease)
    vip = network.requested.get("vip", "") if net.primary else ""
    if vip:
        return _from_vip(reader, network, vip)
    pool = network.requested.get("ip_pool", "").strip()
    pool_name = "" if not pool or is_list(pool) else pool
    if pool_name and not network.is_allocated and reader.query(pool_facts, pool_name) is None:
        return f"ippool {pool_name} does not exist or is not valid"
    subnets = candidate_subnets(reader, network, pool_name)
    if not subnets:
        return _without_subnet(reader, network)
    if problem := _switch_problem(reader, network) or _deletion_problem(reader, network, subnets[0]):
        return problem
    static = _static_addresses(network, "" if pool_name else pool)
    if isinstance(static, str):
        return static
    mac = _requested_mac(reader, network)
    is_new_mac = lease is None or mac.lower() != lease.spec.mac_address.lower()
    if is_new_mac and net.is_ovn and (problem := mac_problem(reader, subnets, mac)):
        return problem
    request = AddressRequest(
        subnets=subnets,
        addresses=static,
        family=_FAMILIES.get(network.requested.get("ip_family", ""), ""),
        mac=mac if net.is_ovn and address.valid_mac(mac) else "",
        want_mac=net.is_ovn,
        # Omitted once allocated, so that node changes do not recompile the pod.
        skip=_unusable(reader, network, subnets) if lease is None else frozenset(),
        mode=Mode.RUN if network.is_allocated else Mode.TAKE,
        pool=pool_name,
        pools=() if pool or not net.primary else reader.query(namespace_pools, pod.metadata.namespace),
        pod=network.holder_name,
        namespace=pod.metadata.namespace,
        node=pod.spec.node_name,
        pod_type=network.pod_type,
    )
    return request if lease is None else _in_place_of(reader, network, lease, request)


def _requested_mac(reader: Reader, network: PodNetwork) -> str:
    """Return the MAC address for a new interface, or "". That of a running guest's card cannot change."""
    net = network.net
    static = _static_value(network, "mac_address", net.mac)
    if network.pod_type != VIRTUAL_MACHINE or not net.is_ovn:
        return static
    if not network.is_allocated and (carried := carried_lease(reader, network.pod, net)):
        return carried.spec.mac_address
    return static or reader.query(mac_in, f"{network.pod.metadata.namespace}/{network.holder_name}", net)


def _unusable(reader: Reader, network: PodNetwork, subnets: tuple[str, ...]) -> frozenset[str]:
    """Return the addresses that automatic allocation skips for one pod."""
    common = skipped(reader, subnets)
    pod = network.pod
    probed = probed_addresses(reader, pod, subnets[0], pod.spec.node_name) if network.net.primary else None
    return common | probed if probed else common


def _in_place_of(reader: Reader, network: PodNetwork, lease: IP, request: AddressRequest) -> AddressRequest:
    """Adapt the request of a new pod whose workload has kept a lease."""
    if _changes_in_place(reader, lease, request):
        return msgspec.structs.replace(request, mode=Mode.CHANGE, skip=skipped(reader, request.subnets))
    if network.net.primary and not request.addresses and (blocked := blocked_addresses(reader, network.pod, lease)):
        return msgspec.structs.replace(
            request, gives_up=blocked, skip=blocked | _unusable(reader, network, request.subnets)
        )
    return request


def _without_subnet(reader: Reader, network: PodNetwork) -> str | None:
    """Return why a network of a pod has no subnet, or None if the pod's namespace is not known yet."""
    if not network.net.primary:
        provider = network.net.subnet_provider
        return f"NoSubnet: provider {provider} is not bound to any subnet: set spec.provider of a Subnet to it"
    namespace = network.pod.metadata.namespace
    if reader.get(Namespace, namespace) is None:
        return None
    if reason := reader.query(waiting_reason, namespace):
        return f"NoSubnet: {reason}"
    vpc = reader.query(vpc_of_namespace, namespace)
    advice = "list the namespace in a Subnet of that VPC, or set the Vpc's defaultSubnet"
    return f"NoSubnet: vpc {vpc} has no subnet for namespace {namespace}: {advice}"


def _switch_problem(reader: Reader, network: PodNetwork) -> str:
    """Return an error if a new interface in OVN names a subnet that only gives out addresses, otherwise ""."""
    name = annotation("logical_switch", network.net.provider)
    subnet = network.pod.metadata.annotation(name)
    view = reader.query(subnet_view, subnet) if subnet and network.net.is_ovn and not network.is_allocated else None
    if view is None or view.is_ovn:
        return ""
    return f"subnet {subnet} has another provider, and so no switch in OVN: name another subnet in annotation {name}"


def _deletion_problem(reader: Reader, network: PodNetwork, subnet: str) -> str:
    """Return an error if a new interface would be in a deleted tenant network, otherwise ""."""
    deleted = "" if network.is_allocated else reader.query(deleted_network, subnet)
    return f"TenantNetwork {deleted} is deleted, and takes no new pod: create it again" if deleted else ""


def _changes_in_place(reader: Reader, lease: IP, request: AddressRequest) -> bool:
    """Return whether a workload that keeps its addresses requests another MAC address, or a machine another address.

    It then keeps the rest of its lease, and all of it while the requested value is in use.
    """
    view = reader.query(subnet_view, lease.spec.subnet)
    if view is None or not lease.spec.pod_type or reserved(lease):
        return False
    current = lease_value(lease)
    pool = reader.query(pool_facts, request.pool) if request.pool else None
    if answers(current, request, view.cidr_block, pool):
        return False
    rest = msgspec.structs.replace(request, mac="")
    hosts = [host for group in request.addresses for host in group.split(",")]
    if request.pod_type == VIRTUAL_MACHINE and all(_is_in_cidr(view.cidr_block, host) for host in hosts):
        rest = msgspec.structs.replace(rest, addresses=())
    return answers(current, rest, view.cidr_block, pool)


def _keep_request(network: PodNetwork, lease: IP) -> AddressRequest:
    """Return the request that keeps a running pod's current addresses."""
    spec = lease.spec
    pod = network.pod
    addresses = address.join(spec.v4_ip_address, spec.v6_ip_address)
    return AddressRequest(
        subnets=(spec.subnet,),
        addresses=(addresses,) if addresses else (),
        mac=spec.mac_address,
        want_mac=network.net.is_ovn,
        mode=Mode.KEEP,
        pod=network.holder_name,
        namespace=pod.metadata.namespace,
        node=pod.spec.node_name,
        pod_type=network.pod_type,
    )


def skipped(reader: Reader, subnets: Iterable[str]) -> frozenset[str]:
    """Return the addresses that dynamic allocation must skip.

    These are the boundaries of previous CIDRs (`previous_cidr.py`), and in overlay subnets of the default VPC, the node
    addresses.
    """
    views = [reader.query(subnet_view, name) for name in subnets]
    router = options(reader).cluster_router
    subnet_borders = (reader.query(borders, view.name) for view in views if view is not None)
    boundaries = frozenset[str]().union(*subnet_borders)
    if any(view is not None and view.vpc == router and not view.vlan for view in views):
        nodes = reader.query(node_addresses)
        return nodes | boundaries if boundaries else nodes
    return boundaries


def mac_problem(reader: Reader, subnets: Iterable[str], mac: str) -> str:
    """Return an error if a MAC address is malformed or is the gateway's, otherwise ""."""
    if not mac:
        return ""
    if not address.valid_mac(mac):
        return f"{mac!r} is not a MAC address"
    for name in subnets:
        view = reader.query(subnet_view, name)
        if view is None:
            continue
        router_mac = reader.get(ROUTER_MAC, router_port_name(view.vpc, name))
        if router_mac and router_mac.lower() == mac.lower():
            return f"AddressConflict: MAC {mac} belongs to the gateway"
    return ""


def candidate_subnets(reader: Reader, network: PodNetwork, pool_name: str) -> tuple[str, ...]:
    """Return the candidate subnets in order of preference."""
    net = network.net
    lease = network.lease
    annotations = network.pod.metadata.all_annotations()
    if net.is_ovn or not network.is_allocated:
        given = annotations.get(annotation("logical_switch", net.provider))
        if given:
            return (given,)
    if lease is not None and _stays_in_subnet(reader, network, lease):
        return (lease.spec.subnet,)
    config = reader.query(pool_facts, pool_name) if pool_name else None
    if config is not None:
        return (config.subnet,)
    if not net.primary:
        subnet = attached_subnet(reader, net)
        return (subnet,) if subnet else ()
    namespace = network.pod.metadata.namespace
    return () if reader.query(waiting_reason, namespace) else reader.query(namespace_subnets, namespace)


def _stays_in_subnet(reader: Reader, network: PodNetwork, lease: IP) -> bool:
    """Return whether a new pod that names no subnet stays in that of its workload's IP object."""
    if not lease.spec.pod_type:
        return True
    if not reader.query(keeps_address, network.ip_name) or reader.query(deleted_network, lease.spec.subnet):
        return False
    if network.pod_type != VIRTUAL_MACHINE or reserved(lease):
        return True
    return still_fits(reader, network.ip_name, lease, network.pod.metadata.all_annotations())


def _static_value(network: PodNetwork, suffix: str, requested: str) -> str:
    """Return a static IP or MAC address from the interface's annotation, the networks annotation or the provider's."""
    annotations = network.pod.metadata.all_annotations()
    net = network.net
    by_interface = annotation(f"{suffix}.{net.interface}", net.attachment) if net.interface else ""
    specific = annotations.get(by_interface, "") or requested
    return specific or annotations.get(annotation(suffix, net.provider), "")


@former_parameters(what="network")
def foreign_mac(network: PodNetwork) -> str:
    """Return the MAC address requested for an interface of another CNI plugin, or "". No IP object records it."""
    mac = _static_value(network, "mac_address", network.net.mac)
    return mac if address.valid_mac(mac) else ""


def _static_addresses(network: PodNetwork, pool: str) -> tuple[str, ...] | str:
    """Return the static addresses to try in order, or an error message."""
    requested = _static_value(network, "ip_address", network.net.ips)
    hosts = (part.strip().partition("/")[0] for part in requested.split(","))
    parts = list(filter(None, hosts))
    if not all(map(address.host_family, parts)):
        return f"{requested!r} is not an IP address"
    if parts:
        return (",".join(map(address.canonical, parts)),)
    if not pool:
        return ()
    entries = groups(pool)
    number = ordinal(network.pod)
    if number is None:
        return entries
    if number >= len(entries):
        pool_annotation = annotation("ip_pool", network.net.provider)
        return f"annotation {pool_annotation} has no address for ordinal {number}"
    return (entries[number],)


def _from_vip(reader: Reader, network: PodNetwork, name: str) -> AddressRequest | str | None:
    """Return the request for a Vip's addresses, an error message, or None until the Vip is assigned to a pod."""
    vip = vip_of(reader, name)
    lease = vip_lease(vip) if vip is not None else None
    if vip is None or lease is None:
        return f"vip {name} does not exist or has no address"
    user = vip.metadata.label(LABEL_IP_RESERVED)
    if not user and network.lease is None and not vip.metadata.deleting:
        return None  # The Vip's label is about to name a pod.
    if user != network.ip_name:
        return f"vip {name} is used by {user}" if user else f"vip {name} is being taken over"
    return AddressRequest(
        subnets=(lease.subnet,),
        addresses=(address.join(lease.v4, lease.v6),),
        mac=lease.mac,
        shares=vip_owner(name),
        pod=network.holder_name,
        namespace=network.pod.metadata.namespace,
        node=network.pod.spec.node_name,
        pod_type=network.pod_type,
    )


former_names(__name__, asked="address_request", Asked="ovnbridge.compat.unused:Asked")
