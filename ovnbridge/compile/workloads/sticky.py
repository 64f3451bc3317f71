"""Keeps the addresses of StatefulSet pods and virtual machines while their pods are recreated.

An IP object with a `podType` can outlive its pod. This module yields a second claim for it while the workload still
needs the address. The switch port is also kept, without its port groups. The address is released when neither claim
remains.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from ovnbridge.compile.addresses.ippool import pool_facts
from ovnbridge.compile.lease import STICKY, address_columns, lease_of, lease_value
from ovnbridge.compile.options import options, unknown
from ovnbridge.compile.rows import switch_port
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.workloads import forwarding
from ovnbridge.compile.workloads.holder import (
    INDEXES,
    INSTANCE,
    ORDINAL,
    STATEFUL_SET,
    VIRTUAL_MACHINE,
    provider_of,
    users,
)
from ovnbridge.compile.workloads.namespace import namespace_subnets
from ovnbridge.compile.workloads.networks import pod_nets
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Claim, Hold, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.former import former_names
from ovnbridge.ipam import AddressRequest, Mode
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Pod, StatefulSet
from ovnbridge.model.kubevirt import VirtualMachine, VirtualMachineInstance
from ovnbridge.model.names import OVN_PROVIDER, annotation
from ovnbridge.model.ovn import Value
from ovnbridge.model.resource import STATEFUL_SET as STATEFUL_SETS
from ovnbridge.model.resource import VIRTUAL_MACHINE as VIRTUAL_MACHINES
from ovnbridge.model.resource import VIRTUAL_MACHINE_INSTANCE as INSTANCES
from ovnbridge.model.tenant_objects import owner_of


@memoised
def keeps_address(reader: Reader, owner: str) -> bool:
    """Return whether an IP object is kept after its pod is deleted."""
    lease = lease_of(reader, owner)
    if lease is None:
        return False
    if lease.spec.pod_type == STATEFUL_SET:
        return _stateful_set_keeps(reader, owner, lease)
    if lease.spec.pod_type == VIRTUAL_MACHINE:
        return options(reader).keep_vm_ip and _vm_keeps(reader, owner, lease)
    return False


def _stateful_set_keeps(reader: Reader, owner: str, lease: IP) -> bool:
    spec = lease.spec
    match = ORDINAL.fullmatch(spec.pod_name)
    if unknown(reader, STATEFUL_SET):
        return True
    if match is None:
        return False
    stateful_set = reader.get(StatefulSet, f"{spec.namespace}/{match[1]}")
    if stateful_set is None or stateful_set.metadata.deleting:
        return False
    start = stateful_set.spec.ordinals.start if stateful_set.spec.ordinals is not None else 0
    if int(match[2]) >= start + stateful_set.spec.replicas:
        return False
    return still_fits(reader, owner, lease, stateful_set.spec.template.metadata.all_annotations())


def still_fits(reader: Reader, owner: str, lease: IP, annotations: Mapping[str, str]) -> bool:
    """Return whether a new pod with these annotations could get the subnet and the addresses of an IP object."""
    spec = lease.spec
    provider = provider_of(owner, lease)
    wanted = annotations.get(annotation("logical_switch", provider), "")
    if wanted:
        if wanted != spec.subnet:
            return False
    elif provider == OVN_PROVIDER and not _subnet_is_available(reader, lease, annotations):
        return False
    view = reader.query(subnet_view, spec.subnet)
    if view is None or not view.cidr_block:
        return True
    hosts = filter(None, (spec.v4_ip_address, spec.v6_ip_address))
    return all(address.contains(view.cidr_block, host) for host in hosts)


def _subnet_is_available(reader: Reader, lease: IP, annotations: Mapping[str, str]) -> bool:
    """Return whether the subnet is still available to the pods, through their namespace or their annotations."""
    spec = lease.spec
    if spec.pod_type == VIRTUAL_MACHINE and _requests_own_address(lease, annotations):
        return True
    named = annotations.get(annotation("ip_pool"), "")
    pool = reader.query(pool_facts, named) if named and address.host_family(named) is None else None
    if pool is not None and pool.subnet == spec.subnet:
        return True
    return spec.subnet in reader.query(namespace_subnets, spec.namespace) or _is_in_own_network(reader, lease)


def _is_in_own_network(reader: Reader, lease: IP) -> bool:
    """Return whether an address is in the primary subnet of its namespace's network, which may have been pruned."""
    subnet = reader.query(described, lease.spec.subnet)
    vpc = reader.get(Vpc, subnet.spec.vpc) if subnet is not None else None
    owner = owner_of(vpc)
    if vpc is None or owner is None:
        return False
    return owner.namespace == lease.spec.namespace and vpc.spec.default_subnet == lease.spec.subnet


def _requests_own_address(lease: IP, annotations: Mapping[str, str]) -> bool:
    """Return whether annotations request a Vip or an address of the IP object. No other subnet could serve them."""
    static_addresses = annotations.get(annotation("ip_address"), "")
    pool_addresses = annotations.get(annotation("ip_pool"), "")
    static = f"{static_addresses},{pool_addresses}"
    parts = static.replace(";", ",").split(",")
    hosts = {address.shortest(part.strip().partition("/")[0]) for part in parts}
    leased = {address.shortest(host) for host in (lease.spec.v4_ip_address, lease.spec.v6_ip_address) if host}
    return bool(annotations.get(annotation("vip")) or hosts & leased)


def _vm_keeps(reader: Reader, owner: str, lease: IP) -> bool:
    key = f"{lease.spec.namespace}/{lease.spec.pod_name}"
    vm = reader.get(VirtualMachine, key)
    if vm is not None:
        if vm.metadata.deleting:
            return False
        template = vm.spec.template
        if template is None or users(reader, lease):
            return True  # The launcher's annotations decide. A mutating webhook may have added some.
        return still_fits(reader, owner, lease, template.metadata.all_annotations())
    if unknown(reader, VIRTUAL_MACHINE) or unknown(reader, INSTANCE):
        return True
    instance = reader.get(VirtualMachineInstance, key)
    if instance is None or instance.metadata.deleting:
        return False
    return not any(reference.kind == VIRTUAL_MACHINE for reference in instance.metadata.owner_references or ())


def _kept_address(reader: Reader, owner: str) -> Iterator[Item]:
    """Keep the address and the port of a StatefulSet's pod or a virtual machine between its pods."""
    lease = lease_of(reader, owner)
    if lease is None or lease.metadata.deleting or not reader.query(keeps_address, owner):
        return
    spec = lease.spec
    pods = users(reader, lease)
    if pods and not any(_is_attached(reader, pod, provider_of(owner, lease)) for pod in pods):
        return  # The network was detached from the pod, so release its address.
    yield Claim(
        owner,
        AddressRequest(
            subnets=(spec.subnet,), mode=Mode.KEEP, pod=spec.pod_name, namespace=spec.namespace, pod_type=spec.pod_type
        ),
    )
    if pods:
        return  # The pod's unit compiles the port.
    view = reader.query(subnet_view, spec.subnet)
    if view is None or (view.is_ovn and reader.get(Vpc, view.vpc) is None):
        yield Hold(spec.subnet)
    elif view.is_ovn:
        addresses = address_columns(lease_value(lease))
        if forwarding.existing(reader, owner).receives:
            addresses |= {"unknown"}
        columns: dict[str, Value] = {"addresses": addresses}
        if spec.pod_type == VIRTUAL_MACHINE:
            columns["options"] = {}  # A stopped machine may start on any node.
        ids = {"pod": f"{spec.namespace}/{spec.pod_name}"}
        # Keep what the previous pod configured: security groups and additional addresses.
        yield switch_port(owner, view.name, columns, ids, initial=("external_ids",))


def _is_attached(reader: Reader, pod: Pod, provider: str) -> bool:
    """Return whether a pod is attached to a network. Assume so if its network annotations have errors."""
    nets, problems = pod_nets(reader, pod)
    return bool(problems) or any(net.provider == provider for net in nets)


FEATURE = Feature(
    name="workload",
    kinds=(
        Kind(STATEFUL_SETS, StatefulSet),
        Kind(VIRTUAL_MACHINES, VirtualMachine, optional=True),
        Kind(INSTANCES, VirtualMachineInstance, optional=True),
    ),
    units=(Unit("sticky", STICKY, _kept_address),),
    indexes=INDEXES,
)


former_names(
    __name__,
    INDEXES="ovnbridge.compile.workloads.holder:INDEXES",
    STATEFUL_SET="ovnbridge.compile.workloads.holder:STATEFUL_SET",
    VIRTUAL_MACHINE="ovnbridge.compile.workloads.holder:VIRTUAL_MACHINE",
    alive="ovnbridge.compile.workloads.holder:alive",
    holder="ovnbridge.compile.workloads.holder:holder",
    launchers="ovnbridge.compile.workloads.holder:launchers",
    ordinal="ovnbridge.compile.workloads.holder:ordinal",
    provider_of="ovnbridge.compile.workloads.holder:provider_of",
    virtual_machine="ovnbridge.compile.workloads.holder:virtual_machine",
    serving_pod="ovnbridge.compat.unused:serving_pod",
)
