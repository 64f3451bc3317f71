"""Compiles a Vip: reserves an address without a pod, creates its port, and tracks the pods that may use it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.compile import deletion
from ovnbridge.compile.addresses import holders
from ovnbridge.compile.addresses.claim import REFUSED, Claimed, claimed
from ovnbridge.compile.bounds import listed
from ovnbridge.compile.indexes import PODS_BY_ADDRESS_PAIR, VIPS_BY_ADDRESS, VIPS_BY_SUBNET
from ovnbridge.compile.lease import (
    GRANT,
    lease_of,
    others_lease,
    own_lease,
    vip_lease,
    vip_owner,
    vip_subnet,
)
from ovnbridge.compile.options import ROUTER_MAC
from ovnbridge.compile.rows import switch_port
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import SubnetView, subnet_holder, subnet_view
from ovnbridge.compile.unsupported import with_condition
from ovnbridge.compile.workloads.holder import alive, holder, is_holder
from ovnbridge.compile.workloads.networks import allocated_providers, pod_nets
from ovnbridge.compile.workloads.tenancy import restricted, vip_entitled
from ovnbridge.engine.admission import CREATE, DELETE, Caution, Check, Denial, Request
from ovnbridge.engine.feature import Feature, Kind, LeaseRecord
from ovnbridge.engine.items import Event, Fault, Finalizer, Hold, Item, Labels, Spec, Status, presentable, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.ipam import AddressRequest, Lease, Mode
from ovnbridge.model import address
from ovnbridge.model.crd.address import Vip, VipStatus
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import (
    FINALIZER,
    LABEL_IP_RESERVED,
    LABEL_SUBNET,
    OVN_PROVIDER,
    annotation,
    label_value,
    port_name,
    router_port_name,
    vip_object_port_name,
)
from ovnbridge.model.ovn import Value
from ovnbridge.model.public_objects import holder_of
from ovnbridge.model.resource import VIP

SWITCH_LB: Final = "switch_lb_vip"
HOST_VM: Final = "kube_host_vm_vip"


def vip_of(reader: Reader, name: str) -> Vip | None:
    """Return the Vip with this name, or None."""
    return reader.get(Vip, name)


def allowed_pairs(reader: Reader, names: str, namespace: str, subnet: str) -> tuple[str, ...]:
    """Return the addresses of the Vips in a pod's `aaps` annotation that are in the pod's namespace and subnet."""
    hosts: dict[str, None] = {}
    for name in listed(names):
        vip = vip_of(reader, name)
        if vip is None or vip.spec.namespace != namespace or vip_subnet(vip) != subnet:
            continue
        hosts.update(dict.fromkeys(text for text in (vip.status.v4_ip, vip.status.v6_ip) if text))
    return tuple(hosts)


def _vip(reader: Reader, name: str) -> Iterator[Item]:
    """Allocate a Vip's address. Its rows are compiled only after its status has recorded that address."""
    vip = vip_of(reader, name)
    if vip is None:
        return
    lease = vip_lease(vip)
    user = _taking_ip_object(reader, name, vip)
    if vip.metadata.deleting:
        if not user:  # A pod that only names it in `aaps` loses the address pair.
            yield Finalizer("Vip", name, FINALIZER, present=False)
            return
        yield deletion.waits("Vip", name, deletion.in_use(f"vip {name}", "pod", [user]))
    yield Finalizer("Vip", name, FINALIZER)
    subnet = vip_subnet(vip)
    if lease is None and _awaits_router(reader, vip, subnet):
        return
    claim = _claim(reader, name, vip, subnet, lease)
    yield from claim.items
    if lease is None and claim.refusal:
        failed = Condition(type="Ready", status="False", reason=REFUSED, message=presentable(claim.refusal))
        failed_status = VipStatus(conditions=(failed,), type=vip.spec.type)
        yield Status("Vip", name, failed_status, after_commit=False)
    granted = claim.lease
    if granted is None:
        return
    granted = msgspec.structs.replace(granted, mac=_router_mac(reader, vip, granted.subnet) or granted.mac)
    yield from _record_lease(reader, name, vip, granted, user)
    if lease is not None:
        yield from _rows(reader, name, vip, lease)


def _claim(reader: Reader, name: str, vip: Vip, subnet: str, lease: Lease | None) -> Claimed:
    """Validate a Vip and claim its addresses. An invalid Vip only keeps those that it has."""
    fault = _spec_fault(reader, vip, subnet) if lease is None else _edit_fault(vip, lease)
    owner = vip_owner(name)
    granted = reader.get(GRANT, owner)
    events: tuple[Item, ...] = ()
    if fault is not None:
        events = (warning("Vip", name, REFUSED, fault),)
        if lease is None:
            return Claimed(granted, events, fault.message)
    request = _address_request(reader, name, vip, subnet, lease)
    claim = claimed(reader, ("Vip", name), owner, request, recorded=lease)
    return msgspec.structs.replace(claim, items=events + claim.items)


def _rows(reader: Reader, name: str, vip: Vip, lease: Lease) -> Iterator[Item]:
    """Yield the port of an allocated Vip, or keep the rows of its subnet while that is unusable."""
    view = reader.query(subnet_view, lease.subnet)
    if view is None or (view.is_ovn and reader.get(Vpc, view.vpc) is None):
        yield Hold(lease.subnet)
    elif view.is_ovn:
        yield from _port(reader, name, vip, lease, view)


def _edit_fault(vip: Vip, lease: Lease) -> Fault | None:
    """Return the first field of a Vip that was changed after the allocation."""
    spec = vip.spec
    # A `switch_lb_vip` uses its router's MAC address, which can change.
    mac = "" if spec.type == SWITCH_LB else spec.mac_address.lower()
    for field, given, assigned in (
        ("subnet", spec.subnet, lease.subnet),
        ("v4ip", spec.v4_ip, lease.v4),
        ("v6ip", spec.v6_ip, lease.v6),
        ("macAddress", mac, lease.mac.lower()),
    ):
        if given and given != assigned:
            message = f"{field} cannot be changed from {assigned or 'nothing'} to {given}: the address is assigned"
            return Fault(f"spec.{field}", message)
    return None


def _spec_fault(reader: Reader, vip: Vip, subnet: str) -> Fault | None:
    """Return the first validation error of a Vip that has no address yet."""
    spec = vip.spec
    if not subnet:
        return Fault("spec.subnet", "subnet is required")
    view = reader.query(subnet_view, subnet)
    if view is None:
        message = f"subnet {subnet} does not exist or is not valid"
        return Fault("spec.subnet", message, waits=reader.query(described, subnet) is None)
    if not view.cidr_block:
        return Fault("spec.subnet", f"subnet {subnet} manages no addresses")
    for field, text, version in (("v4ip", spec.v4_ip, 4), ("v6ip", spec.v6_ip, 6)):
        if not text:
            continue
        if address.host_family(text) != version:
            return Fault(f"spec.{field}", f"{field} {text!r} is not an IPv{version} address")
        if text != text.lower():
            return Fault(f"spec.{field}", f"{field} {text} must be in lower case")
        if not address.contains(view.cidr_block, text):
            return Fault(f"spec.{field}", f"{field} {text} is not in subnet {subnet} {view.cidr_block}")
    if spec.mac_address and not address.valid_mac(spec.mac_address):
        return Fault("spec.macAddress", f"macAddress {spec.mac_address!r} is not a MAC address")
    return None


def _address_request(reader: Reader, name: str, vip: Vip, subnet: str, lease: Lease | None) -> AddressRequest:
    static = address.join(vip.spec.v4_ip, vip.spec.v6_ip)
    uses_router_mac = bool(_router_mac(reader, vip, subnet))
    return AddressRequest(
        subnets=(subnet,),
        addresses=(static,) if static and lease is None else (),
        mac="" if uses_router_mac or lease is not None else vip.spec.mac_address,
        want_mac=not uses_router_mac,
        mode=Mode.GRANT if lease is None else Mode.KEEP,
        pod=name,
        namespace=vip.spec.namespace,
    )


def _router_mac(reader: Reader, vip: Vip, subnet: str) -> str:
    """Return the router port's MAC address for a Vip of type `switch_lb_vip`, or "" for other types."""
    view = reader.query(subnet_view, subnet)
    if vip.spec.type != SWITCH_LB or view is None:
        return ""
    port = router_port_name(view.vpc, view.name)
    if view.u2o_mac:
        return view.u2o_mac
    known: str | None = reader.get(ROUTER_MAC, port)
    if known is not None:
        return known
    return address.derived_mac("router-port", port) if view.is_ovn and view.needs_router else ""


def _awaits_router(reader: Reader, vip: Vip, subnet: str) -> bool:
    """Return whether a `switch_lb_vip` in a U2O subnet must wait until the router's MAC address is allocated."""
    view = reader.query(subnet_view, subnet)
    return vip.spec.type == SWITCH_LB and view is not None and view.u2o and not view.u2o_mac


def _taking_ip_object(reader: Reader, name: str, vip: Vip) -> str:
    """Return the name of the IP object that takes over the Vip's address (pod annotation `vip`), or "".

    The current holder keeps the address, even while a StatefulSet pod is being recreated. Otherwise the oldest
    requesting pod gets it.
    """
    present = vip.metadata.label(LABEL_IP_RESERVED)
    present_lease = lease_of(reader, present) if present else None
    if present_lease is not None:
        leased = (present_lease.spec.v4_ip_address, present_lease.spec.v6_ip_address)
        if leased == (vip.status.v4_ip, vip.status.v6_ip):
            return present
    users: dict[str, tuple[str, str]] = {}
    for key in reader.by("pod-vip", name):
        pod = reader.get(Pod, key)
        if pod is None or not alive(pod) or pod.spec.host_network or not _may_take(reader, pod, vip):
            continue
        nets, _ = pod_nets(reader, pod)
        if any(net.primary for net in nets):  # Only the network of provider `ovn` can take a Vip's address.
            holder_name, _ = holder(reader, pod)
            users[port_name(holder_name, pod.metadata.namespace)] = (pod.metadata.creation_timestamp, key)
    if present in users:
        return present
    if not users or vip.metadata.deleting:
        return ""
    return min(users, key=lambda owner: users[owner])


def _may_take(reader: Reader, pod: Pod, vip: Vip) -> bool:
    """Return whether a pod may use the Vip and is not already running with a different address."""
    if not vip_entitled(vip, pod.metadata.namespace) and reader.query(restricted, pod.metadata.namespace):
        return False
    runs = pod.metadata.annotation(annotation("allocated")) == "true"
    annotated = address.shortest(pod.metadata.annotation(annotation("ip_address")))
    return not runs or annotated == address.join(vip.status.v4_ip, vip.status.v6_ip)


def _record_lease(reader: Reader, name: str, vip: Vip, lease: Lease, user: str) -> Iterator[Item]:
    """Write the allocated address to the Vip. The status is written last, and is the record of the allocation."""
    values = {"v4ip": lease.v4, "v6ip": lease.v6, "macAddress": lease.mac}
    given = {"v4ip": vip.spec.v4_ip, "v6ip": vip.spec.v6_ip, "macAddress": vip.spec.mac_address}
    missing = {field: value for field, value in values.items() if value and not given[field]}
    if missing:
        yield Spec("Vip", name, missing)
    yield Labels("Vip", name, {LABEL_SUBNET: label_value(lease.subnet), LABEL_IP_RESERVED: user})
    # Leave an allocated status without a selector unchanged: Kube-OVN may have written it that way.
    omits_selector = vip_lease(vip) is not None and not vip.status.selector
    selector = () if omits_selector else vip.spec.selector
    status = VipStatus(
        conditions=with_condition(reader, vip, ()),
        type=vip.spec.type,
        v4_ip=lease.v4,
        v6_ip=lease.v6,
        mac=lease.mac,
        selector=selector,
    )
    yield Status("Vip", name, status, after_commit=False)


@memoised
def balanced(reader: Reader, subnet: str) -> tuple[str, ...]:
    """Return a subnet's `switch_lb_vip` addresses, for which its router port proxies ARP."""
    hosts: list[str] = []
    for name in reader.by(VIPS_BY_SUBNET, subnet):
        vip = vip_of(reader, name)
        if vip is None or vip.spec.type != SWITCH_LB:
            continue
        lease = vip_lease(vip)
        if lease is not None:
            hosts += filter(None, (lease.v4, lease.v6))
    return tuple(sorted(hosts))


def vip_port(name: str, vip: Vip, provider: str = OVN_PROVIDER) -> str:
    """Return the name of a Vip's switch port, or "" if it has none."""
    return vip_object_port_name(name, vip.spec.namespace, vip.spec.type, provider)


def vip_with_port(reader: Reader, port: str, pod: str) -> str:
    """Return the name of the Vip whose port name collides with this pod's port, or ""."""
    for name in (pod, port):
        vip = vip_of(reader, name)
        if vip is not None and vip_lease(vip) is not None and vip_port(name, vip) == port:
            return name
    return ""


def _port(reader: Reader, name: str, vip: Vip, lease: Lease, view: SubnetView) -> Iterator[Item]:
    """Yield a Vip's port: an ordinary one for a load balancer or a host's machine, otherwise a virtual one."""
    port = vip_port(name, vip, view.provider)
    if not port:
        return
    if taken := others_lease(reader, port, "", ""):
        yield Event("Vip", name, "Warning", "CreateOVNPortFailed", taken)
        return
    mac = _router_mac(reader, vip, view.name) or lease.mac
    addresses = " ".join(part for part in (mac, lease.v4, lease.v6) if part)
    if vip.spec.type in (SWITCH_LB, HOST_VM):
        # If this unbound port also had the router's MAC address, OVN could deliver the router's packets to it.
        by_router = vip.spec.type == SWITCH_LB and view.needs_router
        columns: dict[str, Value] = {"addresses": frozenset() if by_router else frozenset({addresses})}
        if vip.spec.type == SWITCH_LB:
            columns["options"] = {"arp_proxy": "true"}
        yield switch_port(port, view.name, columns)
    else:
        parents = ",".join(_virtual_parents(reader, name, vip, lease.subnet))
        hosts = {port: address.join(lease.v4, lease.v6)}
        if lease.v4 and lease.v6 and holder_of(vip):  # OVN routes only to a virtual port with a single address.
            hosts = {port: lease.v4, f"{port}:ipv6": lease.v6}
        for virtual_port, host in hosts.items():
            virtual = {"virtual-ip": host, **({"virtual-parents": parents} if parents else {})}
            yield switch_port(virtual_port, view.name, {"type": "virtual", "options": virtual})


def _virtual_parents(reader: Reader, name: str, vip: Vip, subnet: str) -> Iterator[str]:
    """Yield the virtual parents: ports of the pods in the Vip's namespace that match its selector and list it in
    `aaps`.
    """
    wanted = {}
    for entry in vip.spec.selector:
        label, _, value = entry.replace(" ", "").partition(":")
        wanted[label] = value
    for key in reader.by(PODS_BY_ADDRESS_PAIR, f"{vip.spec.namespace}/{name}"):
        pod = reader.get(Pod, key)
        if pod is None or not alive(pod) or pod.spec.host_network:
            continue
        labels = pod.metadata.all_labels()
        if any(labels.get(label) != value for label, value in wanted.items()):
            continue
        holder_name, _ = holder(reader, pod)
        yield from _ports_in_subnet(reader, pod, holder_name, subnet)


def _ports_in_subnet(reader: Reader, pod: Pod, holder_name: str, subnet: str) -> Iterator[str]:
    """Yield the names of a pod's allocated ports in a subnet."""
    namespace = pod.metadata.namespace
    for provider in sorted(allocated_providers(pod.metadata.all_annotations())):
        port = port_name(holder_name, namespace, provider)
        lease = own_lease(reader, port, namespace, holder_name)
        if lease is not None and lease.spec.subnet == subnet and is_holder(reader, pod, lease):
            yield port


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Warn that a Vip's deletion waits for its pods, and reject a Vip without a subnet or with an address in use."""
    if request.operation == DELETE:
        if users := reader.by("admission-pod-vip", request.key):
            yield Caution("", deletion.in_use(f"vip {request.key}", "pod", users))
        return
    new = request.value
    if not isinstance(new, Vip):
        return
    spec = new.spec
    if not spec.subnet:
        yield Denial("spec.subnet", "a subnet is required")
    elif request.operation == CREATE and reader.query(described, spec.subnet) is None:
        yield Denial("spec.subnet", f"subnet {spec.subnet} does not exist: correct the name, or create it first")
    if spec.mac_address and not address.valid_mac(spec.mac_address):
        yield Denial("spec.macAddress", f"{spec.mac_address!r} is not a MAC address")
    view = reader.query(subnet_view, spec.subnet)
    yield from holders.check_address(reader, spec.subnet, view, "spec.v4ip", spec.v4_ip, {f"vip {request.key}"})
    yield from holders.check_address(reader, spec.subnet, view, "spec.v6ip", spec.v6_ip, {f"vip {request.key}"})


def _by_address_user(pod: Pod) -> Iterable[str]:
    """Return the Vip in a pod's `vip` annotation."""
    name = pod.metadata.annotation(annotation("vip")).strip()
    return (name,) if name else ()


def _by_vip(pod: Pod) -> tuple[str, ...]:
    name = pod.metadata.annotation(annotation("vip"))
    return (name,) if name else ()


def _by_pair(pod: Pod) -> tuple[str, ...]:
    names = pod.metadata.annotation(annotation("aaps"))
    return tuple(f"{pod.metadata.namespace}/{name}" for name in listed(names)) if names else ()


def _by_subnet(vip: Vip) -> tuple[str, ...]:
    return (vip_subnet(vip),) if vip_lease(vip) is not None else ()


def _by_address(vip: Vip) -> tuple[str, ...]:
    return tuple(f"{vip_subnet(vip)}|{text}" for text in (vip.status.v4_ip, vip.status.v6_ip) if text)


INDEXES = (
    Index(VIPS_BY_SUBNET, "Vip", _by_subnet),
    subnet_holder("Vip", _by_subnet),
    Index(VIPS_BY_ADDRESS, "Vip", _by_address),
    Index("pod-vip", "Pod", _by_vip),
    Index(PODS_BY_ADDRESS_PAIR, "Pod", _by_pair),
)


FEATURE = Feature(
    name="vip",
    kinds=(Kind(VIP, Vip),),
    units=(Unit("vip", "Vip", _vip),),
    indexes=INDEXES,
    checks=(Check("Vip", _check, (*holders.INDEXES, Index("admission-pod-vip", "Pod", _by_address_user))),),
    leases=(LeaseRecord("Vip", vip_owner, vip_lease, shared_with=lambda vip: vip.metadata.label(LABEL_IP_RESERVED)),),
    not_in_kube_ovn=(),
)
