"""Handles IP objects that users create or edit: allocates reservations, and reverts edits of immutable fields."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile.addresses import holders
from ovnbridge.compile.addresses.claim import REFUSED, claimed
from ovnbridge.compile.lease import AMENDED, EDITED, GRANT, RESERVATION, ip_object, lease_text, of_pod
from ovnbridge.compile.pods.request import mac_problem, skipped
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.workloads.holder import STATEFUL_SET, VIRTUAL_MACHINE
from ovnbridge.engine.admission import Caution, Check, Denial, Request
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Annotations, Event, Fault, Item, Labels, Spec, warning
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.ipam import AddressRequest, Lease, Mode
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP, IPSpec
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import (
    LABEL_IP_RESERVED,
    LABEL_SUBNET,
    MAX_LABEL_LENGTH,
    annotation,
    label_value,
    port_name,
)
from ovnbridge.model.resource import IP as IP_RESOURCE


def reservation_fault(reader: Reader, owner: str) -> Fault | None:
    """Return the validation error of a user-created IP object. Return None if it is valid or is not a reservation."""
    ip = ip_object(reader, owner)
    if ip is None or ip.metadata.deleting or reader.get(RESERVATION, owner) is None:
        return None
    spec = ip.spec
    if not of_pod(ip):
        name = port_name(spec.pod_name or "POD", spec.namespace)
        return Fault(
            "metadata.name", f"an IP object that reserves an address must be named after the port, such as {name}"
        )
    if not spec.subnet:
        return Fault("spec.subnet", "spec.subnet is required")
    for field, text, version in (("v4IpAddress", spec.v4_ip_address, 4), ("v6IpAddress", spec.v6_ip_address, 6)):
        if text and address.host_family(text) != version:
            return Fault(f"spec.{field}", f"{field} {text!r} is not an IPv{version} address")
    if spec.pod_type not in ("", STATEFUL_SET, VIRTUAL_MACHINE):
        message = f"podType {spec.pod_type!r} must be {STATEFUL_SET}, {VIRTUAL_MACHINE} or empty"
        return Fault("spec.podType", message)
    problem = mac_problem(reader, (spec.subnet,), spec.mac_address)
    return Fault("spec.macAddress", f"macAddress: {problem}") if problem else None


def _reservation(reader: Reader, owner: str) -> Iterator[Item]:
    """Allocate the address of an IP object that a user created, and record it in that object."""
    ip = ip_object(reader, owner)
    if ip is None or ip.metadata.deleting or reader.get(RESERVATION, owner) is None:
        return
    if fault := reservation_fault(reader, owner):
        yield warning("IP", owner, REFUSED, fault)
        return
    spec = ip.spec
    view = reader.query(subnet_view, spec.subnet)
    static = address.join(spec.v4_ip_address, spec.v6_ip_address)
    has_mac = view is None or view.is_ovn
    request = AddressRequest(
        subnets=(spec.subnet,),
        addresses=(static,) if static else (),
        mac=spec.mac_address if has_mac else "",
        want_mac=has_mac,
        skip=skipped(reader, (spec.subnet,)),
        mode=Mode.GRANT,
        pod=spec.pod_name,
        namespace=spec.namespace,
        pod_type=spec.pod_type,
    )
    claim = claimed(reader, ("IP", owner), owner, request)
    yield from claim.items
    if claim.lease is not None:
        yield from _record_lease(ip, claim.lease)


def _record_lease(ip: IP, lease: Lease) -> Iterator[Item]:
    """Write the allocated addresses to the IP object, and label it as reserved unless the user set that label."""
    owner = ip.metadata.name
    mark = ip.metadata.label(LABEL_IP_RESERVED) or "true"
    labels: dict[str, str | None] = {LABEL_SUBNET: label_value(lease.subnet), LABEL_IP_RESERVED: mark}
    if len(lease.subnet) <= MAX_LABEL_LENGTH:
        labels[lease.subnet] = ""
    yield Labels("IP", owner, labels)
    yield Spec("IP", owner, {name: value for name, value in _spec_fields(lease).items() if value})


def _record_amendment(reader: Reader, owner: str) -> Iterator[Item]:
    """Update an IP object in place with the addresses that were reallocated after its subnet or request changed."""
    ip = ip_object(reader, owner)
    granted: Lease | None = reader.get(GRANT, owner)
    if ip is None or ip.metadata.deleting or reader.get(RESERVATION, owner) is not None:
        return
    if granted is not None:
        yield Spec("IP", owner, _spec_fields(granted))
        yield Annotations("IP", owner, {AMENDED: lease_text(granted)})


def _spec_fields(lease: Lease) -> dict[str, str]:
    """Return the spec fields of an IP object for a lease."""
    return {
        "ipAddress": address.join(lease.v4, lease.v6),
        "v4IpAddress": lease.v4,
        "v6IpAddress": lease.v6,
        "macAddress": lease.mac,
    }


def _revert_edit(reader: Reader, owner: str) -> Iterator[Item]:
    """Revert an edit of an IP object's immutable fields, and emit a warning."""
    ip = ip_object(reader, owner)
    before: IPSpec | None = reader.get(EDITED, owner)
    if ip is None or before is None or ip.metadata.deleting:
        return
    yield Spec(
        "IP",
        owner,
        {
            "subnet": before.subnet,
            "podName": before.pod_name,
            "podType": before.pod_type,
            "ipAddress": before.ip_address,
            "v4IpAddress": before.v4_ip_address,
            "v6IpAddress": before.v6_ip_address,
            "macAddress": before.mac_address,
        },
    )
    message = f"the addresses of {owner} cannot be changed; they stay {before.ip_address} {before.mac_address}"
    yield Event("IP", owner, "Warning", "ImmutableFieldChanged", message)


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Reject an IP object whose addresses are invalid, in use or changed."""
    new = request.value
    old = request.old
    if not isinstance(new, IP):
        return
    spec = new.spec
    if isinstance(old, IP):
        yield from _check_unchanged(old.spec, spec)
    if not spec.subnet:
        yield Denial("spec.subnet", "a subnet is required")
    if spec.pod_type not in ("", "VirtualMachine", "StatefulSet"):
        yield Denial("spec.podType", f"{spec.pod_type!r} must be StatefulSet, VirtualMachine or empty")
    if spec.mac_address and not address.valid_mac(spec.mac_address):
        yield Denial("spec.macAddress", f"{spec.mac_address!r} is not a MAC address")
    view = reader.query(subnet_view, spec.subnet)
    own_holders = {f"ip {request.key}"}
    pod = reader.get(Pod, f"{spec.namespace}/{spec.pod_name}")
    if pod is not None:
        own_holders.add(f"vip {pod.metadata.annotation(annotation('vip'))}")  # The pod takes over this Vip's address.
    for field, host in (("spec.v4IpAddress", spec.v4_ip_address), ("spec.v6IpAddress", spec.v6_ip_address)):
        former = {f"ip {name}" for name in _former_names(reader, new, host)}
        for holder in sorted(former):
            advice = "delete that IP object before you start the workload under its new name"
            yield Caution(field, f"{host} of subnet {spec.subnet} is held by {holder}: {advice}")
        yield from holders.check_address(reader, spec.subnet, view, field, host, own_holders | former)


def _check_unchanged(old: IPSpec, new: IPSpec) -> Iterator[Denial]:
    """Reject the change of a field that has a value."""
    json_names = dict(zip(new.__struct_fields__, new.__struct_encode_fields__))
    for name in ("subnet", "namespace", "pod_name", "pod_type", "v4_ip_address", "v6_ip_address", "mac_address"):
        before = getattr(old, name)
        if before and before != getattr(new, name):
            yield Denial(f"spec.{json_names[name]}", f"cannot be changed from {before}")


def _former_names(reader: Reader, new: IP, host: str) -> list[str]:
    """Return the IP objects that keep an address for another workload of the same kind and namespace.

    To rename a workload, a user reserves its address under the new name, and then deletes the old IP object.
    """
    if not (new.spec.pod_type and of_pod(new) and address.host_family(host)):
        return []
    return [
        other.metadata.name
        for other in holders.leases_with(reader, new.spec.subnet, host)
        if other.metadata.name != new.metadata.name
        and (other.spec.namespace, other.spec.pod_type) == (new.spec.namespace, new.spec.pod_type)
    ]


FEATURE = Feature(
    name="reservation",
    kinds=(Kind(IP_RESOURCE, IP),),
    units=(
        Unit("ip-reservation", RESERVATION, _reservation),
        Unit("ip-edited", EDITED, _revert_edit),
        Unit("ip-amended", GRANT, _record_amendment),
    ),
    checks=(Check("IP", _check, holders.INDEXES),),
)
