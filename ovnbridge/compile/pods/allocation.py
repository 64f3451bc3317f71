"""Checks what a pod requests for one network, and claims its addresses there."""

from __future__ import annotations

import msgspec

from ovnbridge.compile.addresses.claim import REFUSED, claimed
from ovnbridge.compile.gateways.nat_workload import is_gateway_pod
from ovnbridge.compile.lease import lease_value, reserved
from ovnbridge.compile.pods import restored
from ovnbridge.compile.pods.context import PodContext
from ovnbridge.compile.pods.guest import carried_lease
from ovnbridge.compile.pods.request import PodNetwork, address_request, annotation_faults, foreign_mac
from ovnbridge.compile.pods.reservation import reservation_fault
from ovnbridge.compile.workloads.holder import is_allocated, launchers
from ovnbridge.compile.workloads.networks import Net
from ovnbridge.compile.workloads.tenancy import (
    choice_faults,
    chosen_mac_problem,
    node_faults,
    restricted,
    static_problem,
)
from ovnbridge.compile.workloads.vip import vip_with_port
from ovnbridge.engine.items import Event, Fault, Item, annotation_fault
from ovnbridge.engine.reader import Reader
from ovnbridge.ipam import AddressRequest, generated_mac
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.names import MAX_NAME_LENGTH, annotation


def allocate(reader: Reader, context: PodContext, network: PodNetwork, items: list[Item]) -> IP | None:
    """Add a network's claim and events to `items`. Return its IP object once the pod may use the addresses."""
    pod = context.pod
    namespace = pod.metadata.namespace
    requested = network.requested
    faults = annotation_faults(network)
    if len(network.ip_name) > MAX_NAME_LENGTH:
        faults = [Fault("metadata.name", f"{network.ip_name} is too long for the name of an IP object")]
    if faults:
        items.append(context.invalid(*faults))
        if network.lease is None:
            return None

    is_running = network.is_allocated and network.lease is not None
    # An administrator chose the networks of a NAT gateway's pod.
    checks_tenancy = not is_running and not is_gateway_pod(reader, pod)
    if checks_tenancy:
        faults = choice_faults(reader, namespace, network.net, pod.metadata.all_annotations(), requested)
        if faults:
            items.append(context.invalid(*faults))
            return None
    if requested:
        faults = list(node_faults(reader, namespace, network.net, requested))
        if faults:
            items.append(context.invalid(*faults))

    request = _checked_request(reader, context, network, checks_tenancy=checks_tenancy)
    if isinstance(request, Event):
        items.append(request)
        return None
    return _claim(reader, context, network, request, items)


def _checked_request(
    reader: Reader, context: PodContext, network: PodNetwork, *, checks_tenancy: bool
) -> AddressRequest | Event | None:
    """Return the pod's address request, the event that rejects it, or None if it must wait."""
    request = address_request(reader, network)
    if network.lease is None:
        vip = vip_with_port(reader, network.ip_name, context.holder_name)
        if vip:
            message = f"the port name {network.ip_name} is already used by vip {vip}: rename one of them"
            return context.warning(REFUSED, message)
    if isinstance(request, str):
        return context.warning(REFUSED, request)
    if request is not None and checks_tenancy:
        if fault := _static_address_fault(reader, network, request):
            return context.invalid(fault)
        if fault := _mac_fault(reader, network, request):
            if network.net.is_ovn and restored.is_only_recorded(network.pod, network.net.provider, "mac_address"):
                return msgspec.structs.replace(request, mac="")  # A restored pod keeps its addresses, with a new MAC.
            return context.invalid(fault)
    return request


def _static_address_fault(reader: Reader, network: PodNetwork, request: AddressRequest) -> Fault | None:
    """Return why the pod's namespace may not request one of its static addresses. An existing lease stays valid."""
    if not request.addresses or request.shares or not reader.query(restricted, request.namespace):
        return None
    leased: list[str] = []
    if network.lease is not None:
        leased = address.join(network.lease.spec.v4_ip_address, network.lease.spec.v6_ip_address).split(",")
    for host in ",".join(request.addresses).split(","):
        if host in leased or not address.host_family(host):
            continue
        for subnet in request.subnets:
            if problem := static_problem(reader, request.namespace, subnet, host):
                return annotation_fault(annotation("ip_address", network.net.provider), problem)
    return None


def _mac_fault(reader: Reader, network: PodNetwork, request: AddressRequest) -> Fault | None:
    """Return why the pod's namespace may not request its MAC address. An existing lease, or a Vip's, stays valid."""
    mac = request.mac if network.net.is_ovn else foreign_mac(network)
    if not mac or request.shares:
        return None
    if restored.is_in_use(reader, network.pod, network.net, network.ip_name, mac):
        return None  # Its IP object is lost.
    lease = network.lease
    # The lease of another plugin's interface has no MAC address to compare with.
    if lease is not None and (not network.net.is_ovn or lease.spec.mac_address.lower() == mac.lower()):
        return None
    carried = carried_lease(reader, network.pod, network.net)
    if carried is not None and mac == generated_mac(carried.spec.subnet, carried.metadata.name):
        return None  # The controller generated it, so it needs no grant.
    for subnet in request.subnets:
        if problem := chosen_mac_problem(reader, request.namespace, subnet, mac):
            return annotation_fault(annotation("mac_address", network.net.provider), problem)
    return None


def _claim(
    reader: Reader, context: PodContext, network: PodNetwork, request: AddressRequest | None, items: list[Item]
) -> IP | None:
    """Add the claim for a request to `items`. Return the IP object, unless it is missing or does not fit."""
    lease = network.lease
    is_ready = lease is not None
    if request is not None:
        recorded = lease_value(lease) if lease is not None else None
        claim = claimed(reader, ("Pod", context.key), network.ip_name, request, recorded=recorded)
        if claim.lease is None:
            if lease is not None and _used_by_predecessor(reader, context, network.net):
                return None  # The lease changes when the machine's previous launcher has ended.
            is_ready = False
        items += claim.items
    if is_ready:
        return lease
    if problem := _reservation_problem(reader, network.ip_name, lease):
        items.append(context.warning(REFUSED, problem))
    return None  # Wait for the allocation, or for a previous pod's IP object to be replaced.


def _used_by_predecessor(reader: Reader, context: PodContext, net: Net) -> bool:
    """Return whether another launcher of the pod's virtual machine still has its addresses in a network."""
    if not context.machine:
        return False
    others = (pod for pod in launchers(reader, context.machine) if pod.metadata.key != context.key)
    return any(is_allocated(pod, net.provider) for pod in others)


def _reservation_problem(reader: Reader, owner: str, lease: IP | None) -> str | None:
    """Return the error of the address reservation that a pod waits for."""
    if lease is None:
        if fault := reservation_fault(reader, owner):
            return f"cannot allocate the address that IP object {owner} reserves: {fault.message}"
    elif reserved(lease):
        return f"the reservation {owner} of {lease.spec.ip_address} does not match the pod's request"
    return None
