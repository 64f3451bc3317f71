"""Compiles a Pod into address claims, switch ports, port group memberships, annotations and events.

All networks of a pod (`workloads/networks.py`) pass the same steps: `allocation.py` claims the addresses, `port.py`
and `egress.py` build the rows, and `annotations.py` records the result. The annotations of all networks are written
in one patch.

This runs for every pod at startup, so the steps append to one list instead of chaining generators.
"""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile import group_names
from ovnbridge.compile.addresses.claim import REFUSED
from ovnbridge.compile.announcement import BGP, invalid_bgp_events
from ovnbridge.compile.lease import AWAITED, STATIC_POD, lease_of, own_lease
from ovnbridge.compile.nodes import groups as node_groups
from ovnbridge.compile.options import external_id, options, ours
from ovnbridge.compile.ownership import name_of
from ovnbridge.compile.pods import admission, migration, previous_cidr, restored, twins, u2o_gateway
from ovnbridge.compile.pods.allocation import allocate
from ovnbridge.compile.pods.annotations import UnusableSubnet, network_annotations, pod_subnet, records_interface
from ovnbridge.compile.pods.context import PodContext
from ovnbridge.compile.pods.other_addresses import PARTIAL_POLICIES
from ovnbridge.compile.pods.port import add_port
from ovnbridge.compile.pods.request import PodNetwork, is_list
from ovnbridge.compile.switches import localnet
from ovnbridge.compile.workloads import forwarding, networks
from ovnbridge.compile.workloads.holder import VIRTUAL_MACHINE, alive, holder, is_allocated, name_conflict
from ovnbridge.compile.workloads.networks import (
    LEASE_INTERFACE,
    Net,
    detached,
    renamed_requests,
    requested_annotations,
    requested_nets,
)
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Annotations, Claim, Event, Hold, Item, warning
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.ipam import AddressRequest, Mode
from ovnbridge.model.crd.address import IP
from ovnbridge.model.interconnection import is_transit_switch
from ovnbridge.model.kube import Namespace, Pod
from ovnbridge.model.multus import NetworkAttachmentDefinition
from ovnbridge.model.names import (
    OVN_PROVIDER,
    annotation,
    localnet_port_name,
    mcast_owner,
    node_group,
    node_port_name,
    port_name,
)
from ovnbridge.model.ovn import Ref
from ovnbridge.model.resource import NAMESPACE, NETWORK_ATTACHMENT_DEFINITION, POD


def _pod_items(reader: Reader, key: str) -> list[Item]:
    """Compile each network of a pod. The problem of one network does not stop the others."""
    pod = reader.get(Pod, key)
    if pod is None or pod.spec.host_network or not alive(pod):
        return []
    holder_name, pod_type = holder(reader, pod)
    machine = f"{pod.metadata.namespace}/{holder_name}" if pod_type == VIRTUAL_MACHINE else ""
    current = pod.metadata.all_annotations()
    requested = requested_annotations(current, OVN_PROVIDER)
    nets, faults = requested_nets(reader, pod)
    context = PodContext(key, pod, holder_name, pod_type, options(reader), machine, requested, len(nets) > 1)
    items: list[Item] = [context.invalid(*faults)] if faults else []
    items += invalid_bgp_events("Pod", key, current.get(BGP, ""))
    annotations: dict[str, str | None] = {**detached(current, nets)}
    for net in nets:
        if conflict := name_conflict(reader, pod, net.provider):
            items.append(warning("Pod", key, REFUSED, conflict))
        elif renamed := renamed_requests(pod, net, nets):
            annotations.update(renamed)  # The address is allocated when the pod has them.
        elif _is_restored(reader, context, net):
            _add_restored_network(reader, context, net, items, annotations)
        else:
            _add_network(reader, context, net, items, annotations)
    if machine or not current.keys().isdisjoint(migration.PEER_ANNOTATIONS):
        annotations.update(migration.peer_annotations(reader, machine, pod))
    if annotations:
        # Share the dict if equal, to save memory.
        items.append(Annotations("Pod", key, current if current == annotations else annotations))
    return items


def _is_restored(reader: Reader, context: PodContext, net: Net) -> bool:
    """Return whether a pod that has not started is annotated with addresses, and has no IP object for them."""
    if not (restored.has_not_started(context.pod) and is_allocated(context.pod, net.provider)):
        return False
    namespace = context.pod.metadata.namespace
    owner = port_name(context.holder_name, namespace, net.provider)
    return own_lease(reader, owner, namespace, context.holder_name) is None


def _add_restored_network(
    reader: Reader, context: PodContext, net: Net, items: list[Item], annotations: dict[str, str | None]
) -> None:
    """Request a restored pod's recorded addresses, and remove the records if the pod cannot have them."""
    attempt: list[Item] = []
    if not restored.recorded_elsewhere(reader, context.pod, net):
        _add_network(reader, context, net, attempt, annotations)
        if not any(isinstance(item, Event) for item in attempt):
            items += attempt
            return
    # Without its claim, the allocator would forget the refusal before the pod is patched.
    items += [item for item in attempt if isinstance(item, Claim)]
    annotations.update(restored.records(reader, context.pod, net.provider))


def _gives_address_back(reader: Reader, network: PodNetwork, lease: IP) -> bool:
    """Return whether a pod cannot start with an address that the controller has chosen (`twins.py`)."""
    pod = network.pod
    if not (network.is_allocated and network.net.primary and restored.has_not_started(pod)):
        return False
    if not twins.cannot_start(reader, pod, lease):
        return False
    has_own_choice = network.net.ips or network.requested.get("vip") or is_list(network.requested.get("ip_pool", ""))
    return not has_own_choice and restored.is_only_recorded(pod, network.net.provider, "ip_address")


def _add_network(
    reader: Reader, context: PodContext, net: Net, items: list[Item], annotations: dict[str, str | None]
) -> None:
    """Add one network's items to `items` and its annotations to `annotations`."""
    network = _pod_network(reader, context, net)
    lease = allocate(reader, context, network, items)
    if lease is None:
        return
    if _gives_address_back(reader, network, lease):
        annotations.update(restored.records(reader, context.pod, net.provider))
        return
    subnet = reader.query(pod_subnet, lease.spec.subnet, net.provider, net.is_ovn)
    if isinstance(subnet, UnusableSubnet):
        _keep_rows(reader, context, network, lease, items)
        if not network.is_allocated:
            items.append(context.warning("CreateOVNPortFailed", f"subnet {lease.spec.subnet}: {subnet.reason}"))
        return
    # Only one of a virtual machine's launchers compiles the machine's port.
    owns_port = not context.machine or migration.serves(reader, context.machine, net.provider, context.key)
    if subnet.view.is_ovn and net.is_ovn and owns_port:
        add_port(reader, context, network, lease, subnet.view, items)
    if subnet.view.vlan and (
        lost := u2o_gateway.problem(context.pod, net.provider, subnet.view.name, subnet.view.u2o_ip)
    ):
        items.append(context.warning(u2o_gateway.REASON, f"{lost}: recreate the pod"))
    if "kubernetes.io/config.mirror" in context.pod.metadata.all_annotations():
        items.append(Annotations("IP", network.ip_name, {STATIC_POD: "true"}))
    if context.pod_type and owns_port and records_interface(context, net):
        items.append(Annotations("IP", network.ip_name, {LEASE_INTERFACE: net.interface}))
    annotations.update(network_annotations(context, network, lease, subnet))


def _pod_network(reader: Reader, context: PodContext, net: Net) -> PodNetwork:
    """Return what the pod requests for a network, with its current allocation."""
    pod = context.pod
    current = pod.metadata.all_annotations()
    requested = context.primary_requested if net.primary else requested_annotations(current, net.provider)
    owner = port_name(context.holder_name, pod.metadata.namespace, net.provider)
    lease = own_lease(reader, owner, pod.metadata.namespace, context.holder_name)
    has_address = current.get(annotation("allocated", net.provider)) == "true"
    if lease is not None and lease.metadata.deleting and not has_address:
        lease = None  # A previous pod's IP object is being deleted. The new one may have another address.
    return PodNetwork(pod, net, requested, context.holder_name, context.pod_type, owner, lease, has_address)


def _keep_rows(reader: Reader, context: PodContext, network: PodNetwork, lease: IP, items: list[Item]) -> None:
    """Add the items that keep an unusable subnet's rows, and the port's existing group memberships."""
    items.append(Hold(lease.spec.subnet))
    node = context.pod.spec.node_name
    if not (network.net.is_ovn and node):
        return
    port = Ref("Logical_Switch_Port", network.ip_name)
    for group in (node_group(node), group_names.gateway_group(reader, lease.spec.subnet, node)):
        items += node_groups.members(context.opts, group, lease, port, keep_only=True)


def compiled_port(row: ActualRow) -> bool:
    """Return whether the controller owns a switch port.

    It owns the ports of pods, nodes, subnets and Vips, and the ports to routers. It does not own those of transit
    switches and unimplemented features.
    """
    kind = row.columns.get("type") or ""
    name = name_of(row)
    subnet = external_id(row, "ls")
    if not ours(row) or kind not in {"", "router", "localnet", "virtual"} or is_transit_switch(subnet):
        return False
    if kind == "localnet":
        return name == localnet_port_name(subnet)
    if kind or name == mcast_owner(subnet):
        return True
    namespace, _, pod = external_id(row, "pod").partition("/")
    if pod:
        primary = port_name(pod, namespace)
        return name == primary or name.startswith(f"{primary}.")
    # A Vip's port is `<vip>.<namespace>`. An OvnEip's port is named after the OvnEip or a node, and is held.
    return name.startswith(node_port_name("")) or "." in name


def _awaited_static_pod(reader: Reader, owner: str) -> Iterator[Item]:
    """Keep a static pod's address when the controller starts while the pod has no mirror pod.

    The kubelet recreates a deleted mirror pod and keeps the sandbox. A controller that saw the deletion keeps the pod
    in its World (`reactor/overdue.py`). A controller that starts later has only the IP object, which is therefore
    marked. It keeps no port for it, because it does not know the pod's labels and so could enforce no policy.
    """
    lease = lease_of(reader, owner) if reader.get(AWAITED, owner) else None
    if lease is None:
        return
    spec = lease.spec
    if reader.get(Pod, f"{spec.namespace}/{spec.pod_name}") is None:
        request = AddressRequest(subnets=(spec.subnet,), mode=Mode.KEEP, pod=spec.pod_name, namespace=spec.namespace)
        yield Claim(owner, request)


_STATIC_POD_UNIT = Unit("static-pod", AWAITED, _awaited_static_pod)


FEATURE = Feature(
    name="pod",
    kinds=(
        Kind(POD, Pod),
        Kind(NAMESPACE, Namespace),
        Kind(NETWORK_ATTACHMENT_DEFINITION, NetworkAttachmentDefinition, optional=True),
    ),
    units=(Unit("pod", "Pod", _pod_items), _STATIC_POD_UNIT),
    indexes=(*networks.INDEXES, *localnet.INDEXES, *previous_cidr.INDEXES, twins.INDEX, PARTIAL_POLICIES),
    facts=(restored.FACT, forwarding.FACT),
    owns={"Logical_Switch_Port": compiled_port},
    checks=(admission.CHECK,),
    writes=(Write(POD, ("patch",)),),
    not_in_kube_ovn=(),
)
