"""Pod → address claims, switch ports, port group memberships, annotations, events.

Every network of a pod (`compile/workloads/networks.py`) is served alike; the pod's annotations are written in one
patch.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec

from ovnbridge.compile import priorities
from ovnbridge.compile.addresses.claim import claimed
from ovnbridge.compile.announcement import BGP, misunderstood
from ovnbridge.compile.bounds import listed
from ovnbridge.compile.lease import address_columns, lease_value, own_lease, reserved
from ovnbridge.compile.nodes.chassis import chassis_of
from ovnbridge.compile.options import Options, external_id, options, ours
from ovnbridge.compile.ownership import name_of
from ovnbridge.compile.pods import admission as pod_check
from ovnbridge.compile.pods import previous_cidr
from ovnbridge.compile.pods.address_pairs import further_addresses
from ovnbridge.compile.pods.request import Asked, annotation_faults, asked, foreign_mac
from ovnbridge.compile.pods.reservation import reservation_fault
from ovnbridge.compile.policies import security_group
from ovnbridge.compile.rows import router_policy, switch_port
from ovnbridge.compile.subnets.view import DISTRIBUTED, SubnetView, subnet_view
from ovnbridge.compile.switches import dhcp, localnet
from ovnbridge.compile.switches.u2o import ungrouped
from ovnbridge.compile.workloads import networks as nets
from ovnbridge.compile.workloads.networks import Net, detached, pod_nets, wishes
from ovnbridge.compile.workloads.sticky import VIRTUAL_MACHINE, alive, holder, serving_pod
from ovnbridge.compile.workloads.tenancy import (
    choice_faults,
    node_faults,
    refused_groups,
    refused_wishes,
    restricted,
    static_problem,
)
from ovnbridge.compile.workloads.vip import vip_with_port
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.engine import Reader, Unit
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import STANDS, Annotations, Event, Fault, Hold, Item, Member, annotation_fault, warning
from ovnbridge.ipam import AddressRequest
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.underlay import Vlan
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.interconnection import is_transit_switch
from ovnbridge.model.kube import Namespace, NetworkAttachmentDefinition, Pod
from ovnbridge.model.names import (
    LONGEST_NAME,
    MCAST_PREFIX,
    OVN_PROVIDER,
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
"""Not added to the existing port of a running pod: a takeover would rewrite every pod's port."""
_FORWARDING = ("addresses", "port_security")
"""The columns that annotation layer2_forward changes."""
_OF_SUBNET = ("logical_router", "vlan_id", "provider_network")
"""Annotations that pods of some subnets have."""


class _Pod(msgspec.Struct, frozen=True):
    """A pod with what its networks have in common. `own` is the name that it holds its addresses by; `wishes` are its
    annotations about its primary network."""

    key: str
    pod: Pod
    own: str
    pod_type: str
    opts: Options
    serves: bool
    wishes: Mapping[str, str]

    def warning(self, reason: str, message: str) -> Event:
        """A warning on the pod."""
        return Event("Pod", self.key, "Warning", reason, message)

    def wrong(self, *faults: Fault) -> Event:
        """What is wrong with the pod itself."""
        return warning("Pod", self.key, "ValidatePodNetworkFailed", *faults)


class _Place(msgspec.Struct, frozen=True):
    """A subnet, and what the annotations of all its pods in one network say alike."""

    view: SubnetView
    annotations: Mapping[str, str | None]


# Of 50,000 pods each runs once at a start: their items go into one list instead of through generators.
def _pod(reader: Reader, key: str) -> list[Item]:
    pod = reader.get(Pod, key)
    if pod is None or pod.spec.host_network or not alive(pod):
        return []
    own, pod_type = holder(reader, pod)
    machine = f"{pod.metadata.namespace}/{own}"
    serves = pod_type != VIRTUAL_MACHINE or reader.query(serving_pod, machine) == key
    told = pod.metadata.all_annotations()
    me = _Pod(key, pod, own, pod_type, options(reader), serves, wishes(told, OVN_PROVIDER))
    nets, faults = pod_nets(reader, pod)
    items: list[Item] = [me.wrong(*faults)] if faults else []
    items += misunderstood("Pod", key, told.get(BGP, ""))
    notes: dict[str, str | None] = {**detached(told, nets)}
    for net in nets:
        _net(reader, me, net, items, notes)
    if notes:
        items.append(Annotations("Pod", key, told if told == notes else notes))  # one dict where it has no others
    return items


def _net(reader: Reader, me: _Pod, net: Net, items: list[Item], notes: dict[str, str | None]) -> None:
    """Add one network's items to `items`, and what the pod's annotations are to say of it to `notes`."""
    pod, told = me.pod, me.pod.metadata.all_annotations()
    wished = me.wishes if net.primary else wishes(told, net.provider)
    owner = port_name(me.own, pod.metadata.namespace, net.provider)
    lease = own_lease(reader, owner, pod.metadata.namespace, me.own)
    runs = told.get(annotation("allocated", net.provider)) == "true"
    if lease is not None and lease.metadata.deleting and not runs:
        lease = None  # a predecessor's, on its way out; the next one may say another address
    what = Asked(pod, net, wished, me.own, me.pod_type, owner, lease, runs)
    faults = annotation_faults(what)
    if len(owner) > LONGEST_NAME:
        faults = [Fault("metadata.name", f"{owner} is too long for the name of an IP object")]
    if faults:
        items.append(me.wrong(*faults))
        if lease is None:
            return
    if not (runs and lease is not None) and (
        faults := choice_faults(reader, pod.metadata.namespace, net, told, wished)
    ):
        items.append(me.wrong(*faults))
        return
    if wished and (faults := list(node_faults(reader, pod.metadata.namespace, net, wished))):
        items.append(me.wrong(*faults))
    request = asked(reader, what)
    if lease is None and (vip := vip_with_port(reader, owner, me.own)):
        request = f"its port would be {owner}, which is the port of vip {vip}: one of the two needs another name"
    if isinstance(request, str):
        items.append(me.warning("AcquireAddressFailed", request))
        return
    if request is not None and not (runs and lease is not None) and (fault := _static_fault(reader, what, request)):
        items.append(me.wrong(fault))
        return
    recorded = lease_value(lease) if lease is not None else None
    held = claimed(reader, ("Pod", me.key), owner, request, recorded=recorded) if request is not None else None
    if held is not None:
        items += held.items
    if lease is None or (held is not None and held.lease is None):
        if problem := _reservation(reader, owner, lease):
            items.append(me.warning("AcquireAddressFailed", problem))
        return  # to be answered; a predecessor's lease is exchanged
    place = reader.query(_place, lease.spec.subnet, net.provider, net.is_ovn)
    if isinstance(place, str):
        items.append(Hold(lease.spec.subnet))
        if net.is_ovn and pod.spec.node_name:  # what it is a member of, it stays
            port = Ref("Logical_Switch_Port", owner)
            groups = (node_group(pod.spec.node_name), me.opts.gateway_group(lease.spec.subnet, pod.spec.node_name))
            items += [Member("Port_Group", group, "ports", port, STANDS) for group in groups]
        if not runs:
            items.append(me.warning("CreateOVNPortFailed", f"subnet {lease.spec.subnet}: {place}"))
        return
    if place.view.is_ovn and net.is_ovn and me.serves:
        items += _port(reader, me, what, lease, place.view)
    notes.update(_annotations(me, what, lease, place))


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
    """What is wrong with the reservation that a pod waits for, "" when nothing is or there is none."""
    if lease is not None:
        wrong = reserved(lease)
        return f"the reservation {owner} of {lease.spec.ip_address} is not what is asked for" if wrong else ""
    fault = reservation_fault(reader, owner)
    return f"cannot allocate the address that IP object {owner} reserves: {fault.message}" if fault else ""


def _port(reader: Reader, me: _Pod, what: Asked, lease: IP, view: SubnetView) -> list[Item]:
    pod, net, wished, owner = what.pod, what.net, what.wishes, what.owner
    addresses = address_columns(lease_value(lease))
    vips, problem = further_addresses(reader, pod, wished, view)
    own = dhcp.own_options(wished) if wished else {}
    security = frozenset[str]()
    # Only a running pod gets here with refused annotations. Its rows keep what they have and gain nothing.
    refused = refused_wishes(reader, pod.metadata.namespace, net, wished)
    forwards = wished.get("layer2_forward") == "true" and "layer2_forward" not in refused
    if wished.get("port_security") == "true" or (me.opts.port_security and not forwards):
        security = frozenset(" ".join((element, *vips)) for element in addresses)
    row = switch_port(
        owner,
        view.name,
        {
            "addresses": addresses | {"unknown"} if forwards else addresses,
            "port_security": security,
            **_chassis(reader, me),
            **dhcp.port_columns(view, owner, own, lease.spec.v4_ip_address, lease.spec.v6_ip_address),
        },
        _external_ids(me, wished, view, vips),
        initial=(*_NEW, *_FORWARDING) if "layer2_forward" in refused else _NEW if what.runs else (),
    )
    items: list[Item] = [*dhcp.port_rows(reader, view, owner, own, me.opts), row] if own else [row]
    if refused:
        items.append(me.wrong(*refused.values()))
    if problem:
        name = annotation("port_vips", net.provider)
        items.append(me.wrong(annotation_fault(name, f"annotation {name}: {problem}")))
    node, port = pod.spec.node_name, Ref("Logical_Switch_Port", owner)
    if groups := wished.get("security_groups"):
        kept = refused_groups(reader, pod.metadata.namespace, groups) if "security_groups" in refused else ()
        items += _groups(reader, me, port, groups, kept, security or addresses)
    if not node:
        return items
    in_default = _of_default_vpc(view, me.opts)
    if in_default or view.vlan:  # what the node reaches without a router of somebody's own
        items.append(Member("Port_Group", node_group(node), "ports", port))
    if not in_default:
        return items
    if view.logical:
        own_way = _translated(me) or bool(_north_gateway(me))
        # Under strict tenancy the annotations eip and snat do not take a pod out of its gateway's port group.
        stays = not own_way or (not _north_gateway(me) and reader.query(restricted, me.pod.metadata.namespace))
        barred = bool(_north_gateway(me)) and reader.query(restricted, pod.metadata.namespace)
        if view.gateway_type == DISTRIBUTED and (stays or barred):
            group = me.opts.gateway_group(view.name, node)
            items.append(Member("Port_Group", group, "ports", port, None if stays else STANDS))
        if net.primary and own_way:
            items += _way_out(me, lease, view, barred=barred)
    elif ungrouped(view, me.opts):
        items.append(Member("Port_Group", subnet_node_group(view.name, node), "ports", port))
    return items


def _groups(
    reader: Reader, me: _Pod, port: Ref, names: str, kept: tuple[str, ...], addresses: frozenset[str]
) -> Iterator[Item]:
    """Yield the port's memberships in security groups. It stays in the groups `kept`, and does not join them."""
    joined = ",".join(name for name in listed(names) if name not in kept)
    wanted = list(security_group.members(reader, me.key, port, joined, addresses))
    yield from wanted
    for item in security_group.members(reader, me.key, port, ",".join(kept), addresses) if kept else ():
        if isinstance(item, Member) and item not in wanted:
            yield msgspec.structs.replace(item, entry=STANDS)


def _chassis(reader: Reader, me: _Pod) -> Mapping[str, Value]:
    """Only the pod's own node may claim its port: the agent of the node where a pod of that name was before may hang.

    A virtual machine's port is on two nodes while it migrates.
    """
    own = reader.query(_claimed_by, me.pod.spec.node_name) if me.pod_type != VIRTUAL_MACHINE else None
    return {"options": own} if own else {}


def _claimed_by(reader: Reader, node: str) -> Mapping[str, str]:
    """Options of the ports of a node's pods (memoised question): one value for all of them."""
    chassis = reader.query(chassis_of, node) if node else ""
    return {"requested-chassis": chassis} if chassis else {}


def _of_default_vpc(view: SubnetView, opts: Options) -> bool:
    return view.is_ovn and view.vpc == opts.cluster_router


def _translated(me: _Pod) -> bool:
    """Whether the pod has an external address of its own, and does not leave through its node."""
    return me.opts.enable_eip_snat and bool(me.wishes.get("eip") or me.wishes.get("snat"))


def _north_gateway(me: _Pod) -> str:
    return address.shortest(me.wishes.get("north_gateway", ""))


def _way_out(me: _Pod, lease: IP, view: SubnetView, *, barred: bool) -> Iterator[Item]:
    """The policy of a pod with a gateway of its own, for its address of that family. Those of EIPs,
    which are IPv4 only, are not compiled here."""
    gateway = _north_gateway(me)
    if _translated(me):
        yield Hold(
            Ref("Logical_Router_Policy", (view.vpc, priorities.POD_EGRESS, f"ip4.src == {lease.spec.v4_ip_address}"))
        )
        return
    version = address.host_family(gateway)
    if version is None or barred:  # which has been told with the other annotations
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


def _external_ids(me: _Pod, wished: Mapping[str, str], view: SubnetView, vips: tuple[str, ...]) -> dict[str, str]:
    ids = {"pod": f"{me.pod.metadata.namespace}/{me.own}"}
    groups = listed(wished.get("security_groups", ""))
    if groups:
        ids["security_groups"] = "/".join(groups)
        ids |= {f"associated_sg_{group}": "true" for group in groups}
    # The literal name, whatever the flag `--cluster-router` says.
    if view.vpc != "ovn-cluster" and _DEFAULT_GROUP not in groups:
        ids[f"associated_sg_{_DEFAULT_GROUP}"] = "false"
    if vips:
        ids |= {"vips": ",".join(vips), "attach-vips": "true"}
    return ids


def _addresses(lease: IP) -> str:
    return address.join(lease.spec.v4_ip_address, lease.spec.v6_ip_address)


def _annotations(me: _Pod, what: Asked, lease: IP, place: _Place) -> dict[str, str | None]:
    """What the pod's annotations say of one network."""
    net = what.net
    told, provider = me.pod.metadata.all_annotations(), net.provider
    values = {**place.annotations}
    values[annotation("ip_address", provider)] = _addresses(lease)
    values[annotation("mac_address", provider)] = lease.spec.mac_address or foreign_mac(what) or None
    if net.is_ovn:
        kind = annotation("pod_nic_type", provider)
        values[kind] = told.get(kind) or me.opts.pod_nic_type
    if me.pod_type == VIRTUAL_MACHINE:
        values[annotation("virtualmachine", provider)] = me.own
    if me.pod.spec.node_name:
        values[annotation("routed", provider)] = "true"
    values.update(previous_cidr.outgrown(told, provider, place.view.cidr_block))
    for suffix in _OF_SUBNET:  # what its subnet was before
        key = annotation(suffix, provider)
        if told.get(key) and key not in values:
            values[key] = None
    return values


def _place(reader: Reader, subnet: str, provider: str, is_ovn: bool) -> _Place | str:
    """Where all pods of a subnet are in one network (memoised question); a text says why none can be there."""
    view = reader.query(subnet_view, subnet)
    if view is None:
        return "it is not valid at present"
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
    """Ports of pods, nodes, subnets and Vips, and those towards routers; not those of gateways and so on."""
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
        values = row.columns.get("options")
        if isinstance(values, Mapping) and "activation-strategy" in values:
            return False  # of a virtual machine that migrates, which is not compiled here
        primary = port_name(pod, namespace)
        return name == primary or name.startswith(f"{primary}.")
    # `<vip>.<namespace>`; an OvnEip's port has the name of the OvnEip, or of a node, and is held.
    return name.startswith(node_port_name("")) or "." in name


FEATURE = Feature(
    name="pod",
    kinds=(
        Kind(POD, Pod),
        Kind(NAMESPACE, Namespace),
        Kind(NETWORK_ATTACHMENT_DEFINITION, NetworkAttachmentDefinition, optional=True),
    ),
    units=(Unit("pod", "Pod", _pod),),
    indexes=(*nets.INDEXES, *localnet.INDEXES, *previous_cidr.INDEXES),
    owns={"Logical_Switch_Port": compiled_port},
    checks=(pod_check.CHECK,),
    writes=(Write(POD, ("patch",)),),
)
