"""OvnEip → an address from the ledger, labels, status and finalizer. Type `lsp` also gets a switch port."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile import deletion
from ovnbridge.compile.addresses import eips, holders
from ovnbridge.compile.addresses.claim import REFUSED, claimed
from ovnbridge.compile.addresses.ippool import pool_facts
from ovnbridge.compile.announcement import BGP, invalid_bgp_events
from ovnbridge.compile.indexes import IPPOOLS_BY_SUBNET
from ovnbridge.compile.lease import eip_lease, eip_owner, others_lease
from ovnbridge.compile.nat import contention, uplinks
from ovnbridge.compile.options import options, unknown
from ovnbridge.compile.ownership import port_scope
from ovnbridge.compile.rows import switch_port
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs import attachments, external, next_hops
from ovnbridge.compile.vpcs.external import CREATED_FOR
from ovnbridge.compile.workloads.tenancy import is_excluded
from ovnbridge.engine.admission import DELETE, Caution, Check, Denial, Request
from ovnbridge.engine.feature import Feature, Kind, LeaseRecord
from ovnbridge.engine.items import (
    Absent,
    Annotations,
    Finalizer,
    Hold,
    Item,
    Labels,
    Spec,
    Status,
    presentable,
    warning,
)
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.ipam import Lease
from ovnbridge.model import address
from ovnbridge.model.address_record import address_record
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.ovn_nat import OvnEip, OvnEipStatus
from ovnbridge.model.crd.tenant import TenantNetwork
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.external_gateway import ROUTER_ADDRESSES
from ovnbridge.model.names import FINALIZER, LABEL_SUBNET, annotation, label_value
from ovnbridge.model.public_objects import holder_of
from ovnbridge.model.resource import OVN_EIP
from ovnbridge.model.tenant_objects import owner_of

_KIND: Final = "OvnEip"
_INVALID: Final = "ValidateOvnEipFailed"
_INCOMPLETE: Final = "OvnEipIncomplete"


@memoised
def eip_type(reader: Reader, name: str) -> str:
    """Return the type of an OvnEip, or "" if it does not exist. The type is fixed with the address."""
    eip = reader.get(OvnEip, name)
    if eip is None:
        return ""
    if eip.status.type and eip_lease(eip) is not None:
        return eip.status.type
    return eip.spec.type or "nat"


def address_labels(v4: str, v6: str) -> dict[str, str | None]:
    """Return the labels by which Kube-OVN and its users find the objects that use an address."""
    text = v6.replace(":", "-")
    # A label value must begin and end with a letter or digit.
    if text.startswith("-"):
        text = f"0{text}"
    if text.endswith("-"):
        text = f"{text}0"
    return {annotation("eip_v4_ip"): v4, annotation("eip_v6_ip"): text}


def _eip(reader: Reader, name: str) -> Iterator[Item]:
    eip = reader.get(OvnEip, name)
    if eip is None:
        return
    recorded = eip_lease(eip)
    kind = reader.query(eip_type, name)
    subnet = recorded.subnet if recorded else eip.spec.external_subnet or options(reader).external_gateway_switch
    if eip.metadata.deleting:
        in_use = _blocked_deletion(reader, name)
        if in_use is None:
            # The controller creates the OvnEip of an attached router again, with the port's addresses.
            yield Finalizer(_KIND, name, FINALIZER, present=False)
            return
        yield deletion.waits(_KIND, name, in_use)
    elif eip.metadata.label(external.CREATED_FOR) and _is_unused(reader, name, subnet):
        yield Absent(_KIND, name)
        return
    yield Finalizer(_KIND, name, FINALIZER)
    yield from _allocate(reader, eip, kind, subnet, recorded)


def _is_unused(reader: Reader, name: str, subnet: str) -> bool:
    """Return whether neither a rule nor a router port needs an OvnEip."""
    return not contention.users(reader, name) and not _is_of_attached_router(reader, name, subnet)


def _recorded_address(reader: Reader, eip: OvnEip) -> str:
    """Return the address that a tenant's object records for its OvnEip."""
    if holder := holder_of(eip):
        resource = reader.get(holder.kind, holder.key)
        return address_record(resource).public if resource is not None else ""
    owner = owner_of(reader.get(Vpc, eip.metadata.label(CREATED_FOR)))
    network = reader.get(TenantNetwork, owner.key) if owner is not None else None
    return address_record(network).egress if network is not None else ""


def _former_address(reader: Reader, eip: OvnEip, subnet: str) -> str:
    """Return the address that a tenant's restored object had, unless the allocator would never choose it."""
    recorded = _recorded_address(reader, eip)
    view = reader.query(subnet_view, subnet)
    if not recorded or view is None:
        return ""
    hosts = [host for host in address.split(recorded) if address.host_family(host)]
    pools = filter(None, (reader.query(pool_facts, name) for name in reader.by(IPPOOLS_BY_SUBNET, subnet)))
    is_in_pool = any(pool.contains(host) for pool in pools for host in hosts)
    return "" if is_in_pool or any(is_excluded(view, host) for host in hosts) else ",".join(hosts)


def _allocate(reader: Reader, eip: OvnEip, kind: str, subnet: str, recorded: Lease | None) -> Iterator[Item]:
    """Validate an OvnEip, claim its addresses, and yield the result. An invalid one only keeps those that it has."""
    name = eip.metadata.name
    if recorded:
        fault = eips.edit_fault(eip, recorded, ("type", eip.spec.type, kind))
    else:
        fault = eips.spec_fault(reader, eip, subnet) or eips.subnet_fault(reader, subnet)
    lease = recorded
    failure = None
    if fault is not None:
        reason = _INCOMPLETE if fault.waits else _INVALID
        failure = _not_ready(reason, fault.message)
        yield warning(_KIND, name, reason, fault)
    if recorded or fault is None:
        request = eips.request(eip, subnet, recorded)
        if not (recorded or request.addresses) and (former := _former_address(reader, eip, subnet)):
            request = replace(request, addresses=(former, ""))
        claim = claimed(reader, (_KIND, name), eip_owner(name), request, recorded=recorded)
        yield from claim.items
        lease = claim.lease
        if claim.refusal:
            failure = _not_ready(REFUSED, claim.refusal)
    if lease is not None:
        yield from _allocated_items(reader, eip, kind, lease, failure)
    elif failure is not None:
        yield Status(_KIND, name, OvnEipStatus(conditions=(failure,)), after_commit=False)


def _allocated_items(reader: Reader, eip: OvnEip, kind: str, lease: Lease, failure: Condition | None) -> Iterator[Item]:
    """Yield the labels, the announcement, the port and the status of an OvnEip that has its addresses."""
    name = eip.metadata.name
    yield from _defaults_and_labels(name, eip, lease, kind)
    yield from _announcement(reader, eip, lease)
    port_problem = ""
    if kind == "lsp":
        port_problem = _port_problem(reader, name, lease)
        if port_problem:
            yield Hold(port_scope(name))
        else:
            yield _port(name, lease)
            port_problem = next_hops.node_problem(reader, name)
    if port_problem and failure is None:
        failure = _not_ready(_INCOMPLETE, port_problem)
    used = (use for use in ("dnat", "fip", "snat") if reader.query(contention.in_use, name, use))
    status = OvnEipStatus(
        conditions=(failure or Condition(type="Ready", status="True", reason="Reconciled"),),
        type=kind,
        nat=",".join(used),
        ready=not port_problem,
        v4_ip=lease.v4,
        v6_ip=lease.v6,
        mac_address=lease.mac,
    )
    # The status is the record of the allocation, so it must not wait for OVN.
    yield Status(_KIND, name, status, after_commit=False)


def _not_ready(reason: str, problem: str) -> Condition:
    return Condition(type="Ready", status="False", reason=reason, message=presentable(problem))


def _blocked_deletion(reader: Reader, name: str) -> str | None:
    """Return the message that names the rules which block the deletion. As in Kube-OVN, a RouterLBRule does not."""
    users = [user for user in contention.users(reader, name) if user.kind != "RouterLBRule"]
    if not users:
        return None
    return deletion.in_use(f"OvnEip {name}", "rule", list(map(str, users)))


def _is_of_attached_router(reader: Reader, name: str, subnet: str) -> bool:
    vpc = name.removesuffix(f"-{subnet}")
    if vpc == name:
        return False
    return subnet in reader.query(attachments.attached_subnets, vpc) or unknown(reader, "ConfigMap")


def _defaults_and_labels(name: str, eip: OvnEip, lease: Lease, kind: str) -> Iterator[Item]:
    """Yield the spec fields and labels that Kube-OVN writes."""
    if missing := eips.defaults(eip, lease, ("type", eip.spec.type, kind)):
        yield Spec(_KIND, name, missing)
    labels = {LABEL_SUBNET: label_value(lease.subnet), annotation("ovn_eip_type"): kind}
    yield Labels(_KIND, name, {**labels, **address_labels(lease.v4, lease.v6)})


@memoised
def is_announced(reader: Reader, name: str) -> bool:
    """Return whether an OvnEip requests a BGP announcement."""
    eip = reader.get(OvnEip, name)
    return eip is not None and eip.metadata.annotation(BGP) == "true"


def _announcement(reader: Reader, eip: OvnEip, lease: Lease) -> Iterator[Item]:
    """Yield the next hop that the speakers announce. An OvnEip has one while a VPC with an external port uses it."""
    name = eip.metadata.name
    hops = ""
    yield from invalid_bgp_events(_KIND, name, eip.metadata.annotation(BGP))
    vpc = contention.vpc_of_eip(reader, name) if is_announced(reader, name) else ""
    link = reader.query(uplinks.uplink, vpc, lease.subnet) if vpc else None
    if link is not None and link.exists:
        port = reader.query(attachments.attachment, vpc, link.subnet)
        if isinstance(port, str):
            return  # the port is held, and so is its announcement
        hops = ",".join(network.partition("/")[0] for network in port.networks)
    if hops or eip.metadata.annotation(ROUTER_ADDRESSES):
        yield Annotations(_KIND, name, {ROUTER_ADDRESSES: hops or None})


def _port_problem(reader: Reader, name: str, lease: Lease) -> str:
    view = reader.query(subnet_view, lease.subnet)
    if view is None or not view.is_ovn:
        return f"subnet {lease.subnet} is not valid, or has no switch in OVN: correct the subnet"
    return others_lease(reader, name, "", "")


def _port(name: str, lease: Lease) -> Item:
    addresses = frozenset({" ".join(filter(None, (lease.mac, lease.v4, lease.v6)))})
    return switch_port(name, lease.subnet, {"addresses": addresses}, {next_hops.PORT_MARK: name})


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Warn that a deletion will wait. Reject a requested address that another object has."""
    eip = request.old if request.operation == DELETE else request.value
    if not isinstance(eip, OvnEip):
        return
    subnet = eip.spec.external_subnet or options(reader).external_gateway_switch
    if request.operation == DELETE:
        if in_use := _blocked_deletion(reader, request.key):
            yield Caution("", in_use)
    elif request.changes_spec and eip_lease(eip) is None:
        for field, text in (("spec.v4Ip", eip.spec.v4_ip), ("spec.v6Ip", eip.spec.v6_ip)):
            if not address.host_family(text):
                continue
            if other := holders.holder(reader, subnet, text, own={f"eip {request.key}"}):
                yield Denial(field, f"{text} of subnet {subnet} is held by {other}: request another address, or none")


FEATURE: Final = Feature(
    name="ovn-eip",
    kinds=(Kind(OVN_EIP, OvnEip),),
    units=(Unit("ovn-eip", _KIND, _eip),),
    indexes=contention.INDEXES,
    owns={"Logical_Switch_Port": next_hops.own_port},
    checks=(Check(_KIND, _check, holders.INDEXES),),
    leases=(LeaseRecord(_KIND, eip_owner, eip_lease),),
    not_in_kube_ovn=(),
)
