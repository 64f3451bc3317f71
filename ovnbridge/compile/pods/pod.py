"""Compiles a Pod into address claims, switch ports, port group memberships, annotations and events.

All networks of a pod (`workloads/networks.py`) are handled the same way. The annotations of all networks are written in
one patch.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec

from ovnbridge.compile import priorities
from ovnbridge.compile.addresses.claim import REFUSED, claimed
from ovnbridge.compile.announcement import BGP, invalid_bgp_events
from ovnbridge.compile.bounds import listed
from ovnbridge.compile.gateways import egress_replicas
from ovnbridge.compile.gateways.nat_workload import is_gateway_pod
from ovnbridge.compile.lease import _STATIC_POD, address_columns, lease_value, own_lease, reserved
from ovnbridge.compile.nat import pod as pod_nat
from ovnbridge.compile.nodes import groups as node_groups
from ovnbridge.compile.nodes.chassis import chassis_of
from ovnbridge.compile.options import Options, external_id, options, ours
from ovnbridge.compile.ownership import name_of
from ovnbridge.compile.pods import _restored, _static, migration, previous_cidr
from ovnbridge.compile.pods import admission as pod_check
from ovnbridge.compile.pods.address_pairs import extra_addresses
from ovnbridge.compile.pods.request import Asked, address_request, annotation_faults, foreign_mac
from ovnbridge.compile.pods.reservation import reservation_fault
from ovnbridge.compile.policies import security_group
from ovnbridge.compile.rows import router_policy, switch_port
from ovnbridge.compile.subnets.view import DISTRIBUTED, SubnetView, subnet_view
from ovnbridge.compile.switches import dhcp, localnet
from ovnbridge.compile.switches.u2o import ungrouped
from ovnbridge.compile.workloads import networks as nets
from ovnbridge.compile.workloads._holder import is_allocated, launchers, name_conflict
from ovnbridge.compile.workloads._interfaces import LEASE_INTERFACE
from ovnbridge.compile.workloads.networks import (
    Net,
    _renamed_requests,
    _requested_nets,
    detached,
    requested_annotations,
)
from ovnbridge.compile.workloads.sticky import VIRTUAL_MACHINE, alive, holder
from ovnbridge.compile.workloads.tenancy import (
    choice_faults,
    denied_annotations,
    denied_groups,
    node_faults,
    restricted,
    static_problem,
)
from ovnbridge.compile.workloads.vip import vip_with_port
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.engine import Reader, Unit
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import (
    STANDS,
    Annotations,
    Claim,
    Event,
    Fault,
    Hold,
    Item,
    Member,
    annotation_fault,
    warning,
)
from ovnbridge.ipam import AddressRequest
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.underlay import Vlan
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.interconnection import is_transit_switch
from ovnbridge.model.kube import Namespace, NetworkAttachmentDefinition, Pod
from ovnbridge.model.names import (
    _INTERFACE,
    LONGEST_NAME,
    MCAST_PREFIX,
    OVN_PROVIDER,
    _own_annotation,
    annotation,
    localnet_port_name,
    mcast_owner,
    node_group,
    node_port_name,
    port_name,
    subnet_node_group,
)
from ovnbridge.model.ovn import Ref, Value
from ovnbridge.model.resource import NAMESPACE, NETWORK_ATTACHMENT_DEFINITION, POD

_DEFAULT_GROUP = "default-securitygroup"
_NEW = ("options:requested-chassis",)
"""Not added to the existing port of a running pod, so that a takeover from Kube-OVN does not rewrite every port."""
_FORWARDING = ("addresses", "port_security")
"""The columns that annotation layer2_forward changes."""
_OF_SUBNET = ("logical_router", "vlan_id", "provider_network")
"""Annotations that a pod has only in some subnets."""


class _Pod(msgspec.Struct, frozen=True):
    """The values that all networks of a pod share.

    `own` is the name under which the pod holds its addresses. `wishes` are the user's annotations for the primary
    network. `machine` is the key of the virtual machine that owns the ports, or "".
    """

    key: str
    pod: Pod
    own: str
    pod_type: str
    opts: Options
    machine: str
    wishes: Mapping[str, str]

    def warning(self, reason: str, message: str) -> Event:
        """Return a Warning event for the pod."""
        return Event("Pod", self.key, "Warning", reason, message)

    def wrong(self, *faults: Fault) -> Event:
        """Return the Warning event for validation errors of the pod."""
        return warning("Pod", self.key, "ValidatePodNetworkFailed", *faults)


class _Place(msgspec.Struct, frozen=True):
    """A subnet, and the annotations that all its pods have in common for one provider."""

    view: SubnetView
    annotations: Mapping[str, str | None]


# This runs for every pod at startup, so it appends to one list instead of chaining generators.
def _pod(reader: Reader, key: str) -> list[Item]:
    pod = reader.get(Pod, key)
    if pod is None or pod.spec.host_network or not alive(pod):
        return []
    own, pod_type = holder(reader, pod)
    machine = f"{pod.metadata.namespace}/{own}" if pod_type == VIRTUAL_MACHINE else ""
    current = pod.metadata.all_annotations()
    me = _Pod(key, pod, own, pod_type, options(reader), machine, requested_annotations(current, OVN_PROVIDER))
    nets, faults = _requested_nets(reader, pod)
    items: list[Item] = [me.wrong(*faults)] if faults else []
    items += invalid_bgp_events("Pod", key, current.get(BGP, ""))
    annotations: dict[str, str | None] = {**detached(current, nets)}
    for net in nets:
        if conflict := name_conflict(reader, pod, net.provider):
            items.append(warning("Pod", key, REFUSED, Fault("metadata.name", conflict, yields=True)))
        elif renamed := _renamed_requests(pod, net, nets):
            annotations.update(renamed)  # The address is allocated when the pod has them.
        elif _is_copy(reader, me, net):
            _copied_net(reader, me, net, items, annotations)
        else:
            _net(reader, me, net, items, annotations)
    if annotations:
        # Share the dict if equal, to save memory.
        items.append(Annotations("Pod", key, current if current == annotations else annotations))
    return items


def _is_copy(reader: Reader, me: _Pod, net: Net) -> bool:
    """Return whether a pod that has not started is annotated with addresses, and has no IP object for them."""
    if not (_restored.has_not_started(me.pod) and is_allocated(me.pod, net.provider)):
        return False
    namespace = me.pod.metadata.namespace
    return own_lease(reader, port_name(me.own, namespace, net.provider), namespace, me.own) is None


def _copied_net(reader: Reader, me: _Pod, net: Net, items: list[Item], annotations: dict[str, str | None]) -> None:
    """Request a restored pod's recorded addresses, and remove the records if the pod cannot have them."""
    attempt: list[Item] = []
    if not _restored.recorded_elsewhere(reader, me.pod, net):
        _net(reader, me, net, attempt, annotations)
        if not any(isinstance(item, Event) for item in attempt):
            items += attempt
            return
    # Without its claim, the allocator would forget the refusal before the pod is patched.
    items += [item for item in attempt if isinstance(item, Claim)]
    annotations.update(_restored.records(reader, me.pod, net.provider))


def _net(reader: Reader, me: _Pod, net: Net, items: list[Item], annotations: dict[str, str | None]) -> None:
    """Add one network's items to `items` and its annotations to `annotations`."""
    pod, current = me.pod, me.pod.metadata.all_annotations()
    requested = me.wishes if net.primary else requested_annotations(current, net.provider)
    owner = port_name(me.own, pod.metadata.namespace, net.provider)
    lease = own_lease(reader, owner, pod.metadata.namespace, me.own)
    runs = current.get(annotation("allocated", net.provider)) == "true"
    if lease is not None and lease.metadata.deleting and not runs:
        lease = None  # A previous pod's IP object is being deleted. The new one may have another address.
    what = Asked(pod, net, requested, me.own, me.pod_type, owner, lease, runs)
    faults = annotation_faults(what)
    if len(owner) > LONGEST_NAME:
        faults = [Fault("metadata.name", f"{owner} is too long for the name of an IP object")]
    if faults:
        items.append(me.wrong(*faults))
        if lease is None:
            return
    # An administrator chose the networks of a NAT gateway's pod.
    checked = not (runs and lease is not None) and not is_gateway_pod(reader, pod)
    if checked and (faults := choice_faults(reader, pod.metadata.namespace, net, current, requested)):
        items.append(me.wrong(*faults))
        return
    if requested and (faults := list(node_faults(reader, pod.metadata.namespace, net, requested))):
        items.append(me.wrong(*faults))
    request = address_request(reader, what)
    if lease is None and (vip := vip_with_port(reader, owner, me.own)):
        request = f"the port name {owner} is already used by vip {vip}: rename one of them"
    if isinstance(request, str):
        items.append(me.warning("AcquireAddressFailed", request))
        return
    if request is not None and checked and (fault := _static_fault(reader, what, request)):
        items.append(me.wrong(fault))
        return
    recorded = lease_value(lease) if lease is not None else None
    held = claimed(reader, ("Pod", me.key), owner, request, recorded=recorded) if request is not None else None
    if held is not None and held.lease is None and lease is not None and _used_by_predecessor(reader, me, net):
        return  # The lease changes when the machine's previous launcher has ended.
    if held is not None:
        items += held.items
    if lease is None or (held is not None and held.lease is None):
        if problem := _reservation(reader, owner, lease):
            items.append(me.warning("AcquireAddressFailed", problem))
        return  # Wait for the allocation, or for a previous pod's IP object to be replaced.
    place = reader.query(_place, lease.spec.subnet, net.provider, net.is_ovn)
    if isinstance(place, str):
        items.append(Hold(lease.spec.subnet))
        if net.is_ovn and pod.spec.node_name:  # Keep the port's existing group memberships.
            port = Ref("Logical_Switch_Port", owner)
            for group in (node_group(pod.spec.node_name), me.opts.gateway_group(lease.spec.subnet, pod.spec.node_name)):
                items += node_groups.members(me.opts, group, lease, port, keep_only=True)
        if not runs:
            items.append(me.warning("CreateOVNPortFailed", f"subnet {lease.spec.subnet}: {place}"))
        return
    serves = not me.machine or migration.serves(reader, me.machine, net.provider, me.key)
    if place.view.is_ovn and net.is_ovn and serves:
        items += _port(reader, me, what, lease, place.view)
    if "kubernetes.io/config.mirror" in current:
        items.append(Annotations("IP", owner, {_STATIC_POD: "true"}))
    if me.pod_type and serves and _records_interface(me, net):
        items.append(Annotations("IP", owner, {LEASE_INTERFACE: net.interface}))
    annotations.update(_annotations(me, what, lease, place))


def _used_by_predecessor(reader: Reader, me: _Pod, net: Net) -> bool:
    """Return whether another launcher of the pod's virtual machine still has its addresses in a network."""
    others = (pod for pod in launchers(reader, me.machine) if pod.metadata.key != me.key) if me.machine else ()
    return any(is_allocated(pod, net.provider) for pod in others)


def _records_interface(me: _Pod, net: Net) -> bool:
    """Return whether to record which interface has a network's short name.

    A takeover leaves running pods unchanged, except launchers, to which KubeVirt can add an interface at any time.
    """
    if not _has_short_name(net):
        return False
    is_recorded = me.pod.metadata.annotation(_own_annotation(_INTERFACE, net.provider))
    return bool(me.machine or is_recorded) or not is_allocated(me.pod, net.provider)


def _has_short_name(net: Net) -> bool:
    """Return whether a pod names a network's interface, and the provider does not."""
    return net.is_ovn and bool(net.interface) and net.provider == net.subnet_provider


def _static_fault(reader: Reader, what: Asked, request: AddressRequest) -> Fault | None:
    """Return why the pod's namespace may not request one of its static addresses. An existing lease stays valid."""
    if not request.addresses or request.shares or not reader.query(restricted, request.namespace):
        return None
    held = _addresses(what.lease).split(",") if what.lease is not None else ()
    for host in (host for group in request.addresses for host in group.split(",") if host not in held):
        for subnet in request.subnets if address.host_family(host) else ():
            if problem := static_problem(reader, request.namespace, subnet, host):
                return annotation_fault(annotation("ip_address", what.net.provider), problem)
    return None


def _reservation(reader: Reader, owner: str, lease: IP | None) -> str:
    """Return the error of the address reservation that a pod waits for, or ""."""
    if lease is not None:
        error = reserved(lease)
        return f"the reservation {owner} of {lease.spec.ip_address} does not match the pod's request" if error else ""
    fault = reservation_fault(reader, owner)
    return f"cannot allocate the address that IP object {owner} reserves: {fault.message}" if fault else ""


def _port(reader: Reader, me: _Pod, what: Asked, lease: IP, view: SubnetView) -> list[Item]:
    pod, net, requested, owner = what.pod, what.net, what.wishes, what.owner
    addresses = address_columns(lease_value(lease))
    vips, problem = extra_addresses(reader, pod, requested, view)
    own = dhcp.own_options(requested) if requested else {}
    security = frozenset[str]()
    # Only a running pod gets here with denied annotations. Its rows keep their values, and nothing is added.
    denied = denied_annotations(reader, pod.metadata.namespace, net, requested)
    forwards = requested.get("layer2_forward") == "true" and "layer2_forward" not in denied
    if requested.get("port_security") == "true" or (
        me.opts.port_security and not forwards and not egress_replicas.forwards(reader, pod, net)
    ):
        security = frozenset(" ".join((element, *vips)) for element in addresses)
    if security and is_gateway_pod(reader, pod):
        security = frozenset()
    kept_unbound = _NEW if what.runs and (not me.machine or migration.has_one_launcher(reader, me.machine)) else ()
    row = switch_port(
        owner,
        view.name,
        {
            "addresses": addresses | {"unknown"} if forwards else addresses,
            "port_security": security,
            **_chassis(reader, me, what),
            **dhcp.port_columns(view, owner, own, lease.spec.v4_ip_address, lease.spec.v6_ip_address),
        },
        _external_ids(me, requested, view, vips),
        initial=(*kept_unbound, *_FORWARDING) if "layer2_forward" in denied else kept_unbound,
    )
    items: list[Item] = [*dhcp.port_rows(reader, view, owner, own, me.opts), row] if own else [row]
    if denied:
        items.append(me.wrong(*denied.values()))
    if problem:
        name = annotation("port_vips", net.provider)
        items.append(me.wrong(annotation_fault(name, f"annotation {name}: {problem}")))
    node, port = pod.spec.node_name, Ref("Logical_Switch_Port", owner)
    if groups := requested.get("security_groups"):
        kept = denied_groups(reader, pod.metadata.namespace, groups) if "security_groups" in denied else ()
        items += _groups(reader, me, port, groups, kept, security or addresses)
    annotated = net.primary and pod_nat.requested(requested)
    if annotated:
        items += pod_nat.ignored(reader, me.key, view)
    if not node:
        return items
    in_default = _of_default_vpc(view, me.opts)
    if in_default or view.vlan:  # The node can reach these pods without a custom VPC's router.
        items += node_groups.members(me.opts, node_group(node), lease, port)
    if not in_default:
        return items
    if view.logical:
        # A running pod whose namespace may not use the addresses stays in its gateway's port group.
        has_nat = annotated and me.opts.enable_eip_snat and denied.keys().isdisjoint(pod_nat.SUFFIXES)
        rerouted = not has_nat and bool(_north_gateway(me))
        barred = rerouted and reader.query(restricted, pod.metadata.namespace)
        # The annotations translate only the primary network. The pod's other ports must not use the node's address.
        excluded = not net.primary and me.opts.enable_eip_snat and pod_nat.requested(me.wishes)
        if view.gateway_type == DISTRIBUTED and not has_nat and not excluded and (barred or not rerouted):
            group = me.opts.gateway_group(view.name, node)
            items += node_groups.members(me.opts, group, lease, port, keep_only=barred)
        if has_nat:
            items += pod_nat.items(reader, pod, lease, view)
        elif net.primary and rerouted:
            items += _egress_policy(me, lease, view, barred=barred)
    elif ungrouped(view, me.opts):
        items.append(Member("Port_Group", subnet_node_group(view.name, node), "ports", port))
    return items


def _groups(
    reader: Reader, me: _Pod, port: Ref, names: str, kept: tuple[str, ...], addresses: frozenset[str]
) -> Iterator[Item]:
    """Yield the port's security group memberships. Memberships in the groups `kept` are preserved, but not added."""
    joined = ",".join(name for name in listed(names) if name not in kept)
    wanted = list(security_group.members(reader, me.key, port, joined, addresses))
    yield from wanted
    for item in security_group.members(reader, me.key, port, ",".join(kept), addresses) if kept else ():
        if isinstance(item, Member) and item not in wanted:
            yield msgspec.structs.replace(item, entry=STANDS)


def _chassis(reader: Reader, me: _Pod, what: Asked) -> Mapping[str, Value]:
    """Return the `requested-chassis` option, which binds the port to the pod's node.

    Without it, a node with a stalled agent could still claim the port for an earlier pod of the same name.
    """
    if me.machine:
        return {"options": migration.port_options(reader, me.machine, what.net.provider, what.owner)}
    own = reader.query(_claimed_by, me.pod.spec.node_name)
    return {"options": own} if own else {}


def _claimed_by(reader: Reader, node: str) -> Mapping[str, str]:
    """Return the port options for a node's pods, as one shared object. Memoised query."""
    chassis = reader.query(chassis_of, node) if node else ""
    return {"requested-chassis": chassis} if chassis else {}


def _of_default_vpc(view: SubnetView, opts: Options) -> bool:
    return view.is_ovn and view.vpc == opts.cluster_router


def _north_gateway(me: _Pod) -> str:
    return address.shortest(me.wishes.get("north_gateway", ""))


def _egress_policy(me: _Pod, lease: IP, view: SubnetView, *, barred: bool) -> Iterator[Item]:
    """Yield the egress policy of a pod with `north_gateway`, for its address of the gateway's family."""
    gateway = _north_gateway(me)
    version = address.host_family(gateway)
    if version is None or barred:  # The annotation checks report this.
        for own in _addresses(lease).split(","):
            yield Hold(
                Ref("Logical_Router_Policy", (view.vpc, priorities.POD_EGRESS, f"ip{address.family(own)}.src == {own}"))
            )
    elif own := lease.spec.v4_ip_address if version == 4 else lease.spec.v6_ip_address:
        match = f"ip{version}.src == {own}"
        yield router_policy(view.vpc, priorities.POD_EGRESS, match, "reroute", {gateway}, {"subnet": view.name})
    else:
        name = annotation("north_gateway")
        message = f"annotation {name} is {gateway}, and the pod has no IPv{version} address"
        yield me.wrong(annotation_fault(name, message))


def _external_ids(me: _Pod, requested: Mapping[str, str], view: SubnetView, vips: tuple[str, ...]) -> dict[str, str]:
    ids = {"pod": f"{me.pod.metadata.namespace}/{me.own}"}
    groups = listed(requested.get("security_groups", ""))
    if groups:
        ids["security_groups"] = "/".join(groups)
        ids |= {f"associated_sg_{group}": "true" for group in groups}
    # Kube-OVN compares with the literal name, regardless of `--cluster-router`.
    if view.vpc != "ovn-cluster" and _DEFAULT_GROUP not in groups:
        ids[f"associated_sg_{_DEFAULT_GROUP}"] = "false"
    if vips:
        ids |= {"vips": ",".join(vips), "attach-vips": "true"}
    return ids


def _addresses(lease: IP) -> str:
    return address.join(lease.spec.v4_ip_address, lease.spec.v6_ip_address)


def _annotations(me: _Pod, what: Asked, lease: IP, place: _Place) -> dict[str, str | None]:
    """Return the pod's annotations for one network."""
    net = what.net
    current, provider = me.pod.metadata.all_annotations(), net.provider
    values = {**place.annotations}
    values[annotation("ip_address", provider)] = _addresses(lease)
    values[annotation("mac_address", provider)] = lease.spec.mac_address or foreign_mac(what) or None
    if net.is_ovn:
        kind = annotation("pod_nic_type", provider)
        values[kind] = current.get(kind) or me.opts.pod_nic_type
    if me.pod_type == VIRTUAL_MACHINE:
        values[annotation("virtualmachine", provider)] = me.own
    if me.pod.spec.node_name:
        values[annotation("routed", provider)] = "true"
    if _records_interface(me, net):
        values[_own_annotation(_INTERFACE, provider)] = net.interface
    values.update(_restored.requests(me.pod, provider))
    values.update(previous_cidr.outgrown(current, provider, place.view.cidr_block))
    for suffix in _OF_SUBNET:  # Remove annotations that no longer apply to the subnet.
        key = annotation(suffix, provider)
        if current.get(key) and key not in values:
            values[key] = None
    return values


def _place(reader: Reader, subnet: str, provider: str, is_ovn: bool) -> _Place | str:
    """Return what a subnet's pods share for one provider, or the reason why the subnet is unusable. Memoised query."""
    view = reader.query(subnet_view, subnet)
    if view is None:
        return "it is currently invalid"
    if view.is_ovn and reader.get(Vpc, view.vpc) is None:
        return f"vpc {view.vpc} does not exist"
    values: dict[str, str | None] = {
        "allocated": "true",
        "cidr": view.cidr_block,
        "gateway": view.gateway,
        "logical_switch": view.name if is_ovn else None,
        "pod_nic_type": None,
    }
    if view.vpc and (view.needs_router or view.u2o):
        values["logical_router"] = view.vpc
    vlan = reader.get(Vlan, view.vlan) if view.vlan else None
    if vlan is not None:
        values["vlan_id"] = str(vlan.spec.id)
        values["provider_network"] = vlan.spec.provider
    return _Place(view, {annotation(suffix, provider): value for suffix, value in values.items()})


def compiled_port(row: ActualRow) -> bool:
    """Return whether the controller owns a switch port.

    It owns the ports of pods, nodes, subnets and Vips, and the ports to routers. It does not own those of transit
    switches and unimplemented features.
    """
    kind, name = row.columns.get("type") or "", name_of(row)
    subnet = external_id(row, "ls")
    if not ours(row) or kind not in {"", "router", "localnet", "virtual"} or is_transit_switch(subnet):
        return False
    if kind == "localnet" or name.startswith(MCAST_PREFIX):
        return name in (localnet_port_name(subnet), mcast_owner(subnet))
    if kind:
        return True
    namespace, _, pod = external_id(row, "pod").partition("/")
    if pod:
        primary = port_name(pod, namespace)
        return name == primary or name.startswith(f"{primary}.")
    # A Vip's port is `<vip>.<namespace>`. An OvnEip's port is named after the OvnEip or a node, and is held.
    return name.startswith(node_port_name("")) or "." in name


FEATURE = Feature(
    name="pod",
    kinds=(
        Kind(POD, Pod),
        Kind(NAMESPACE, Namespace),
        Kind(NETWORK_ATTACHMENT_DEFINITION, NetworkAttachmentDefinition, optional=True),
    ),
    units=(Unit("pod", "Pod", _pod), _static.UNIT),
    indexes=(*nets.INDEXES, *localnet.INDEXES, *previous_cidr.INDEXES),
    owns={"Logical_Switch_Port": compiled_port},
    checks=(pod_check.CHECK,),
    writes=(Write(POD, ("patch",)),),
)
