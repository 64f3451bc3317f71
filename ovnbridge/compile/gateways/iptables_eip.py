"""Allocates the addresses of an IptablesEIP, and binds them to its gateway."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile import deletion
from ovnbridge.compile.addresses import eips
from ovnbridge.compile.addresses.claim import claimed
from ovnbridge.compile.announcement import BGP
from ovnbridge.compile.gateways import iptables_slots, nat_progress, nat_setup
from ovnbridge.compile.lease import iptables_eip_lease, iptables_eip_owner
from ovnbridge.compile.nat.eip import address_labels
from ovnbridge.compile.qos import policy
from ovnbridge.compile.subnets.view import subnet_holder, subnet_view
from ovnbridge.engine.feature import Feature, Kind, LeaseRecord
from ovnbridge.engine.items import Annotations, Fault, Finalizer, Item, Labels, Spec, Status, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.ipam import Lease
from ovnbridge.model import address
from ovnbridge.model.crd.nat_gateway import IptablesEIP, IptablesEIPStatus, VpcNatGateway
from ovnbridge.model.names import FINALIZER, LABEL_SUBNET, annotation, label_value
from ovnbridge.model.nat_gateway import BINDING, GATEWAY, Binding, Limit, binding_of, encode
from ovnbridge.model.resource import IPTABLES_EIP

_KIND: Final = "IptablesEIP"
_BY_ADDRESS: Final = "iptables-eip-address"


class Placed(msgspec.Struct, frozen=True):
    """An EIP as its rules see it. The addresses are "" until it has them."""

    gateway: str = ""
    v4: str = ""
    v6: str = ""


@memoised
def placed(reader: Reader, name: str) -> Placed | None:
    """Return an EIP's gateway and addresses, or None if it does not exist."""
    eip = reader.get(IptablesEIP, name)
    if eip is None:
        return None
    lease = iptables_eip_lease(eip)
    gateway = eip.metadata.label(GATEWAY)
    return Placed(gateway, lease.v4, lease.v6) if lease is not None and gateway else Placed()


def has_address(reader: Reader, gateway: str, host: str) -> bool:
    """Return whether an EIP of a gateway has an address."""
    return reader.any(_BY_ADDRESS, f"{gateway} {host}")


def _eip(reader: Reader, name: str) -> Iterator[Item]:
    """Allocate an IptablesEIP's address and bind it. A deleted EIP keeps both while it is in use."""
    eip = reader.get(IptablesEIP, name)
    if eip is None:
        return
    lease = iptables_eip_lease(eip)
    subnet = lease.subnet if lease else _requested_subnet(reader, eip)
    in_use = _blocked_deletion(reader, eip) if eip.metadata.deleting and lease else None
    fault = eips.edit_fault(eip, lease) if lease else _spec_fault(reader, eip, subnet)
    if lease or not (fault or eip.metadata.deleting):
        request = eips.request(eip, subnet, lease)
        claim = claimed(reader, (_KIND, name), iptables_eip_owner(name), request, recorded=lease)
        yield from claim.items
        lease = claim.lease
        if claim.refusal:
            fault = Fault("spec", f"{claim.refusal}: request another address, or free one", waits=True)
    if eip.metadata.deleting and not in_use:
        yield from _release(reader, eip)
        return
    if in_use:
        yield deletion.waits(_KIND, name, in_use)
    yield Finalizer(_KIND, name, FINALIZER)
    if lease is not None:
        yield from _bind(reader, eip, lease, fault)
    elif fault is not None:
        yield warning(_KIND, name, nat_progress.reason(_KIND, fault), fault)
        status = IptablesEIPStatus(conditions=(nat_progress.ready_condition(_KIND, fault, ""),))
        yield Status(_KIND, name, status, after_commit=False)


def _release(reader: Reader, eip: IptablesEIP) -> Iterator[Item]:
    """Take the address off the pod, and only then let the object go, so that two hosts never have the address."""
    name = eip.metadata.name
    gateway = eip.spec.nat_gw_dp
    if eip.metadata.label(GATEWAY):
        yield Labels(_KIND, name, {GATEWAY: None})
        return
    outage = reader.query(nat_progress.outage, gateway)
    if not eip.status.ip or (outage and outage.empty) or nat_progress.has_released(reader, gateway, _hosts(eip)):
        yield Finalizer(_KIND, name, FINALIZER, present=False)
        return
    message = f"the deletion finishes when the address is off the pod of VpcNatGateway {gateway}: see its events"
    ready = nat_progress.ready_condition(_KIND, None, message)
    not_ready = msgspec.structs.replace(eip.status, ready=False, conditions=(ready,))
    yield Status(_KIND, name, not_ready, after_commit=False)


def _bind(reader: Reader, eip: IptablesEIP, lease: Lease, fault: Fault | None) -> Iterator[Item]:
    """Record an EIP's binding and status. An EIP that cannot move stays on its current gateway."""
    name = eip.metadata.name
    current = eip.metadata.label(GATEWAY)
    qos = policy.bound(reader, eip)
    misplaced = _gateway_fault(reader, eip, lease.subnet)
    gateway = current if misplaced else eip.spec.nat_gw_dp
    binding = _binding(reader, eip, lease, qos.limits)
    fault = fault or misplaced or qos.fault
    if fault is not None:
        yield warning(_KIND, name, nat_progress.reason(_KIND, fault), fault)
    labels = {GATEWAY: gateway, LABEL_SUBNET: lease.subnet, annotation("qos"): qos.name}
    labels |= {key: value or "" for key, value in address_labels(lease.v4, lease.v6).items()}
    yield Labels(_KIND, name, {key: label_value(value) or None for key, value in labels.items()})
    yield Annotations(_KIND, name, {BINDING: encode(binding)})
    yield from _defaults(reader, eip, lease, gateway)
    was_ready = eip.status.ready and gateway == current
    recorded = was_ready or (gateway == current and binding_of(eip) == binding)
    waiting = nat_progress.pending(reader, gateway, recorded=recorded, was_ready=was_ready, wanted=[binding])
    uses = []
    for use in iptables_slots.KINDS.values():
        if reader.query(iptables_slots.is_used, gateway, binding.hosts, use):
            uses.append(use)
    status = IptablesEIPStatus(
        conditions=(nat_progress.ready_condition(_KIND, fault, waiting),),
        ready=not waiting,
        ip=lease.v4 or lease.v6,
        nat=",".join(uses),
        qos_policy=qos.name,
    )
    yield Status(_KIND, name, status, after_commit=False)


def _binding(reader: Reader, eip: IptablesEIP, lease: Lease, limits: tuple[Limit, ...]) -> Binding:
    """Return what the gateway configures for an EIP. An invalid subnet keeps the former addresses."""
    view = reader.query(subnet_view, lease.subnet)
    announced = eip.metadata.annotation(BGP) == "true"
    if view is None:
        before = binding_of(eip)
        if before is not None:
            return msgspec.structs.replace(before, limits=limits, announced=announced)
    pairs = view.pairs() if view is not None else ()
    addresses = []
    gateways = []
    for host in filter(None, (lease.v4, lease.v6)):
        pair = next(((cidr, gateway) for cidr, gateway in pairs if address.contains(cidr, host)), None)
        if pair is None:
            addresses.append(str(address.network(host)))
            continue
        cidr, gateway = pair
        addresses.append(address.with_mask(host, cidr))
        if gateway:
            gateways.append(address.canonical(gateway))
    return Binding(
        subnet=lease.subnet, addresses=tuple(addresses), gateways=tuple(gateways), limits=limits, announced=announced
    )


def _defaults(reader: Reader, eip: IptablesEIP, lease: Lease, gateway: str) -> Iterator[Item]:
    setup = reader.query(nat_setup.setup, gateway)
    namespace = setup.workload.partition("/")[0] if isinstance(setup, nat_setup.Setup) else ""
    if missing := eips.defaults(eip, lease, ("namespace", eip.spec.namespace, namespace)):
        yield Spec(_KIND, eip.metadata.name, missing)


def _requested_subnet(reader: Reader, eip: IptablesEIP) -> str:
    """Return the subnet of an EIP without an address. The default is its gateway's."""
    if eip.spec.external_subnet:
        return eip.spec.external_subnet
    gateway = reader.get(VpcNatGateway, eip.spec.nat_gw_dp)
    if gateway is None or not gateway.spec.external_subnets:
        return nat_setup.DEFAULT_EXTERNAL_SUBNET
    return gateway.spec.external_subnets[0]


def _gateway_fault(reader: Reader, eip: IptablesEIP, subnet: str) -> Fault | None:
    name = eip.spec.nat_gw_dp
    view = reader.query(subnet_view, subnet)
    if not name:
        return Fault("spec.natGwDp", "set natGwDp to the name of a VpcNatGateway")
    setup = reader.query(nat_setup.setup, name)
    if setup is None or label_value(name) != name:
        return Fault("spec.natGwDp", f"VpcNatGateway {name} does not exist: create it, or name another one", True)
    moves = eip.metadata.label(GATEWAY) != name or not eip.status.ip
    if moves and view and isinstance(setup, nat_setup.Setup) and not nat_setup.same_network(setup.outer, view):
        advice = "name a subnet with the same provider, or another gateway"
        return Fault("spec.externalSubnet", f"VpcNatGateway {name} is not attached to subnet {subnet}: {advice}")
    return None


def _spec_fault(reader: Reader, eip: IptablesEIP, subnet: str) -> Fault | None:
    """Validate an EIP that has no address yet."""
    misplaced = _gateway_fault(reader, eip, subnet)
    if misplaced and misplaced.waits and eip.spec.external_subnet:
        misplaced = None  # A requested address is reserved before its gateway exists, so that no pod takes it.
    return eips.spec_fault(reader, eip, subnet) or misplaced or eips.subnet_fault(reader, subnet)


def _hosts(eip: IptablesEIP) -> tuple[str, ...]:
    lease = iptables_eip_lease(eip)
    return tuple(filter(None, (lease.v4, lease.v6))) if lease else ()


def _blocked_deletion(reader: Reader, eip: IptablesEIP) -> str | None:
    """Return the message that names the rules which block the deletion, if there are any."""
    name = eip.metadata.name
    users = iptables_slots.users(reader, name, eip.metadata.label(GATEWAY), _hosts(eip))
    return deletion.in_use(f"IptablesEIP {name}", "rule", users) if users else None


def _by_address(eip: IptablesEIP) -> list[str]:
    return [f"{eip.metadata.label(GATEWAY)} {host}" for host in _hosts(eip)]


def _by_subnet(eip: IptablesEIP) -> tuple[str, ...]:
    lease = iptables_eip_lease(eip)
    return (lease.subnet,) if lease is not None else ()


FEATURE: Final = Feature(
    name="iptables-eip",
    kinds=(Kind(IPTABLES_EIP, IptablesEIP),),
    units=(Unit("iptables-eip", _KIND, _eip),),
    indexes=(Index(_BY_ADDRESS, _KIND, _by_address), subnet_holder(_KIND, _by_subnet)),
    leases=(LeaseRecord(_KIND, iptables_eip_owner, iptables_eip_lease),),
)
