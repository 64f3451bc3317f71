"""Creates the objects of a TenantNetwork, keeps the fields that follow from its spec, and keeps its finalizer.

Each object is created only when the ones that it names exist and are the network's. So none is invalid meanwhile, and
none refers to an object of someone else. An administrator may set all other fields, such as a Vpc's routes.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile.options import unknown
from ovnbridge.compile.switches.dhcp import RA_DEFAULTS
from ovnbridge.compile.tenants import classes, existing, holders, members, routes, succession
from ovnbridge.compile.tenants.design import Design, design_of
from ovnbridge.compile.tenants.existing import ATTACHMENT, KIND, RULE, Network
from ovnbridge.compile.tenants.subnets import NewSubnet
from ovnbridge.compile.vpcs.cluster_ranges import overlapping
from ovnbridge.compile.workloads.networks import KUBE_OVN
from ovnbridge.compile.workloads.tenancy import NAMESPACES
from ovnbridge.engine.items import Annotations, Claim, Finalizer, Item, Object, Spec
from ovnbridge.engine.reader import Reader
from ovnbridge.ipam.prefixes import PREFIX_OWNER, PrefixRequest
from ovnbridge.model import address, cluster_access, tenant_objects
from ovnbridge.model.crd.ovn_nat import OvnEip, OvnSnatRule
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.tenant import DEDICATED_EGRESS, NODE_EGRESS
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Namespace
from ovnbridge.model.names import FINALIZER, ISOLATION, OVN_PROVIDER, router_port_name
from ovnbridge.model.resource import NETWORK_ATTACHMENT_DEFINITION, OVN_SNAT_RULE, SUBNET, VPC, Resource
from ovnbridge.model.tenant_objects import owner_of, without_none

_CNI_SOCKET: Final = "/run/openvswitch/kube-ovn-daemon.sock"


def compile_network(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the items of one TenantNetwork."""
    network = reader.query(existing.network_of, key)
    if network is None or network.is_guest or network.resource.metadata.deleting:
        return  # `removal.py` has the objects of a deleted network, so an error in its spec cannot hold them.
    design = reader.query(design_of, key)
    if network.vpc is None:
        if former := reader.query(succession.predecessor, key):
            yield from succession.take_over(reader, network, former)
        elif not design.problems:
            yield _new_vpc(reader, network, design)
        return
    vpc = network.vpc.metadata.name
    yield Annotations("Vpc", vpc, _vpc_annotations(reader, network, design))
    yield Spec("Vpc", vpc, _vpc_fields(reader, network, design))
    yield from routes.of_network(reader, network, network.vpc)
    yield from bindings(network.vpc, network.subnets.values(), design.primary, design.namespaces)
    for new in design.new_subnets:
        yield _new_subnet(reader, network, design, new)
    for name, subnet in network.subnets.items():
        yield from _subnet_items(reader, network, design, subnet)
        if not subnet.metadata.deleting:
            yield from _attachment(reader, network, name, subnet)
            yield from _rule(reader, network, design, name)


def finalizer(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the finalizer of one TenantNetwork."""
    network = reader.query(existing.network_of, key)
    if network is not None:
        is_deleted = network.resource.metadata.deleting
        yield Finalizer(KIND, key, FINALIZER, present=not is_deleted or _has_remains(reader, network))


def _has_remains(reader: Reader, network: Network) -> bool:
    """Return whether a deleted network still has objects, or as a guest, is still recorded in those of its host."""
    if succession.leaves_objects(reader, network):
        return network.vpc is not None and bool(network.vpc.spec.namespaces)
    if existing.objects_of(reader, network.owner):
        return not _outlives_namespace(reader, network)
    join = network.resource.spec.join
    host = reader.query(existing.network_of, members.host_key(join)) if join is not None else None
    if host is None or host.vpc is None:
        return False
    namespace = network.resource.metadata.namespace
    is_recorded = namespace in host.guests or namespace in host.vpc.spec.namespaces
    is_other = namespace != host.owner.namespace
    return is_other and is_recorded and _is_being_removed(reader, host, namespace)


def _is_being_removed(reader: Reader, host: Network, guest: str) -> bool:
    """Return whether a host is about to remove a guest. One that is deleted or has failed must not hold the guest."""
    try:
        return not host.resource.metadata.deleting and guest not in reader.query(design_of, host.key).guests
    except Exception:  # noqa: BLE001 - the host's unit records it
        return False


def _outlives_namespace(reader: Reader, network: Network) -> bool:
    """Return whether only the pods of other namespaces would keep the owner's in Terminating.

    `removal.py` deletes the objects when those pods have ended.
    """
    namespace = reader.get(Namespace, network.owner.namespace)
    if namespace is None or not namespace.metadata.deleting:
        return False
    subnets = [subnet.metadata for subnet in network.subnets.values()]
    users = {user for subnet in subnets for user in existing.users_of(reader, subnet.name)}
    return bool(users) and network.owner.namespace not in users and all(subnet.deleting for subnet in subnets)


def bindings(vpc: Vpc, subnets: Iterable[Subnet], primary: str, namespaces: tuple[str, ...]) -> Iterator[Spec]:
    """Bind namespaces to a Vpc and its primary Subnet.

    A Subnet is invalid while it lists a namespace that its Vpc does not. So a namespace enters the Vpc first, and
    leaves it last.
    """
    still_listed: set[str] = set()
    for subnet in subnets:
        name = subnet.metadata.name
        wanted = [namespace for namespace in namespaces if name == primary and namespace in vpc.spec.namespaces]
        yield Spec("Subnet", name, {"namespaces": wanted or None})
        still_listed.update(subnet.spec.namespaces)
    kept = still_listed.intersection(vpc.spec.namespaces)
    yield Spec("Vpc", vpc.metadata.name, {"namespaces": sorted({*namespaces, *kept}) or None})


def _body(
    network: Network, resource: Resource, key: str, annotations: Mapping[str, str | None], spec: Mapping[str, Any]
) -> dict[str, Any]:
    """Return an object with the network's marks. Values of None are left out."""
    namespace, _, name = key.rpartition("/")
    metadata = {
        "name": name,
        "namespace": namespace or None,
        "labels": {tenant_objects.OWNER_UID: network.owner.uid},
        "annotations": without_none({tenant_objects.OWNER: network.key, **annotations}),
    }
    body = {"apiVersion": resource.api_version, "kind": resource.kind}
    return {**body, "metadata": without_none(metadata), "spec": without_none(spec)}


# -- The Vpc


def _new_vpc(reader: Reader, network: Network, design: Design) -> Object:
    name = tenant_objects.vpc_name(network.key)
    # An upgraded cluster does not isolate VPCs by default, and the tenants share their external subnet.
    annotations = {ISOLATION: "true", **_vpc_annotations(reader, network, design)}
    spec = {**_vpc_fields(reader, network, design), "namespaces": list(design.namespaces) or None}
    return Object("Vpc", name, _body(network, VPC, name, annotations, spec))


def _vpc_annotations(reader: Reader, network: Network, design: Design) -> dict[str, str | None]:
    return {
        cluster_access.CLUSTER_ACCESS: "true",
        tenant_objects.CLASS_NAME: network.class_name,
        tenant_objects.EGRESS: design.egress.mode,
        tenant_objects.GUESTS: ",".join(design.guests) or None,
        **classes.governed(reader, network.class_name, design.imports, network.vpc),
    }


def _vpc_fields(reader: Reader, network: Network, design: Design) -> dict[str, Any]:
    needed = (design.egress.external_subnet, *holders.external_subnets(reader, network))
    external = list(dict.fromkeys(filter(None, needed)))
    present = network.vpc.spec.extra_external_subnets if network.vpc is not None else ()
    fields: dict[str, Any] = {"defaultSubnet": design.primary or None, "enableExternal": True if external else None}
    has_all = external and present[:1] == (external[0],) and set(external) <= set(present)
    if not has_all:  # Otherwise keep those that an administrator has added after them.
        fields["extraExternalSubnets"] = external or None
    return fields


# -- Subnets


def _new_subnet(reader: Reader, network: Network, design: Design, new: NewSubnet) -> Object | Claim:
    entry = new.entry
    name = tenant_objects.subnet_name(network.key, entry.name)
    cidrs = new.cidr_block or ",".join(choices[0].pool for choices in new.families)
    annotations = {
        tenant_objects.SUBNET_NAME: entry.name,
        tenant_objects.SUBNET_REQUEST: msgspec.json.encode(entry).decode(),
    }
    spec = {
        "vpc": tenant_objects.vpc_name(network.key),
        "cidrBlock": new.cidr_block or None,
        "provider": OVN_PROVIDER if entry.primary else tenant_objects.provider_name(network.key, entry.name),
        "enableDHCP": True,
        "enableIPv6RA": True if address.split(cidrs)[1] else None,
        **_subnet_fields(reader, network, design, cidrs),
    }
    if spec["enableIPv6RA"] and not entry.primary:  # OVN cannot advertise a prefix without a default route.
        spec["ipv6RAConfigs"] = f"{RA_DEFAULTS},router_preference=LOW"
    body = _body(network, SUBNET, name, annotations, spec)
    if new.cidr_block:
        return Object("Subnet", name, body)
    pools = ",".join(choice.pool for choices in new.families for choice in choices)
    skipped = tuple(str(used.network) for used in reader.query(overlapping, pools))
    return Claim(f"{PREFIX_OWNER}{name}", PrefixRequest(new.families, body, skipped))


def _subnet_items(reader: Reader, network: Network, design: Design, subnet: Subnet) -> Iterator[Item]:
    name = subnet.metadata.name
    yield Spec("Subnet", name, _subnet_fields(reader, network, design, subnet.spec.cidr_block))
    if subnet.spec.provider != OVN_PROVIDER:
        yield Annotations("Subnet", name, {NAMESPACES: ",".join(design.guests) or None})


def _subnet_fields(reader: Reader, network: Network, design: Design, cidr_block: str) -> dict[str, Any]:
    """Return the fields of a Subnet that can change. The name servers stay while they are not known."""
    fields: dict[str, Any] = {"natOutgoing": design.egress.mode == NODE_EGRESS}
    servers = reader.query(classes.dns_servers, network.class_name)
    if servers is None:
        return fields
    for version, cidr in zip((4, 6), address.split(cidr_block), strict=True):
        of_family = ";".join(server for server in servers if address.family(server) == version)
        value = f"{{{of_family}}}" if ";" in of_family else of_family
        fields[f"dhcpV{version}Options"] = f"dns_server={value}" if cidr and value else None
    return fields


def _attachment(reader: Reader, network: Network, name: str, subnet: Subnet) -> Iterator[Item]:
    key = tenant_objects.attachment_key(network.key, name)
    if subnet.spec.provider == OVN_PROVIDER or unknown(reader, ATTACHMENT) or reader.get(ATTACHMENT, key) is not None:
        return
    provider = tenant_objects.provider_name(network.key, name)
    config = {"cniVersion": "0.3.1", "type": KUBE_OVN, "provider": provider, "server_socket": _CNI_SOCKET}
    annotations = {tenant_objects.SUBNET_NAME: name}
    body = _body(network, NETWORK_ATTACHMENT_DEFINITION, key, annotations, {"config": json.dumps(config)})
    yield Object(ATTACHMENT, key, body)


def egress_eip(network: Network, design: Design) -> str:
    """Return the name of the OvnEip of the router's external port.

    The port needs an external address anyway, so SNAT uses that one, and a network takes no second.
    """
    return router_port_name(tenant_objects.vpc_name(network.key), design.egress.external_subnet)


def _rule(reader: Reader, network: Network, design: Design, name: str) -> Iterator[Item]:
    if design.egress.mode != DEDICATED_EGRESS:
        return
    subnet = tenant_objects.subnet_name(network.key, name)
    eip = egress_eip(network, design)
    spec = {"ovnEip": eip, "vpcSubnet": subnet}
    rule = reader.get(OvnSnatRule, subnet)
    if owner_of(rule) == network.owner:
        yield Spec(RULE, subnet, spec)
    elif rule is None and reader.get(OvnEip, eip) is not None:
        yield Object(RULE, subnet, _body(network, OVN_SNAT_RULE, subnet, {tenant_objects.SUBNET_NAME: name}, spec))
