"""Compiles the switch port of one network of a pod, with its DHCP options and its security groups."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec

from ovnbridge.compile.bounds import listed
from ovnbridge.compile.gateways import egress_replicas
from ovnbridge.compile.gateways.nat_workload import is_gateway_pod
from ovnbridge.compile.lease import address_columns, lease_value
from ovnbridge.compile.nodes.chassis import chassis_of
from ovnbridge.compile.pods import egress, guest_dhcp, migration
from ovnbridge.compile.pods.address_pairs import extra_addresses
from ovnbridge.compile.pods.context import PodContext
from ovnbridge.compile.pods.guest import has_bridged_guest
from ovnbridge.compile.pods.other_addresses import other_addresses
from ovnbridge.compile.pods.request import PodNetwork
from ovnbridge.compile.policies import security_group
from ovnbridge.compile.rows import switch_port
from ovnbridge.compile.subnets.view import SubnetView
from ovnbridge.compile.switches import dhcp
from ovnbridge.compile.workloads import forwarding
from ovnbridge.compile.workloads.tenancy import denied_annotations, denied_groups
from ovnbridge.compile.workloads.vpn_pods import forwarded_sources
from ovnbridge.engine.items import KEEP_ONLY, Fault, Item, Member, annotation_fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.crd.address import IP
from ovnbridge.model.names import annotation
from ovnbridge.model.ovn import Ref, Value

_DEFAULT_GROUP = "default-securitygroup"
_CHASSIS_OPTION = ("options:requested-chassis",)
"""Not added to the existing port of a running pod, so that a takeover from Kube-OVN does not rewrite every port."""


def add_port(
    reader: Reader, context: PodContext, network: PodNetwork, lease: IP, view: SubnetView, items: list[Item]
) -> None:
    """Add a network's switch port to `items`, with its group memberships and its egress rules."""
    requested = network.requested
    addresses = address_columns(lease_value(lease))
    vips, vips_problem = extra_addresses(reader, context.pod, requested, view)
    # Only a running pod gets here with denied annotations. It keeps what they gave it, and gains nothing.
    denied = denied_annotations(reader, context.pod.metadata.namespace, network.net, requested)
    forwards = _forwarding(reader, network, denied)
    port_security = _port_security(reader, context, network, addresses, vips, forwards=forwards.sends)
    others = (*other_addresses(reader, context, network, view), *forwarded_sources(reader, context.pod, view.name))
    initial = _initial_columns(reader, context, network)
    columns = {
        "addresses": addresses | {"unknown"} if forwards.receives else addresses,
        "port_security": _with(port_security, others),
        **_options_column(reader, context, network),
        **_add_dhcp(reader, context, network, lease, view, items),
    }
    external_ids = _external_ids(context, requested, view, vips)
    items.append(switch_port(network.ip_name, view.name, columns, external_ids, initial=initial))

    if denied:
        items.append(context.invalid(*denied.values()))
    if vips_problem:
        name = annotation("port_vips", network.net.provider)
        items.append(context.invalid(annotation_fault(name, f"annotation {name}: {vips_problem}")))

    port = Ref("Logical_Switch_Port", network.ip_name)
    if groups := requested.get("security_groups"):
        items += _security_group_members(reader, context, port, groups, denied, port_security or addresses)
    egress.add_items(reader, context, network, lease, view, port, denied, items)


def _add_dhcp(
    reader: Reader, context: PodContext, network: PodNetwork, lease: IP, view: SubnetView, items: list[Item]
) -> dict[str, Ref | None]:
    """Add a port's own rows for DHCP to `items`, and return its columns."""
    own = dhcp.own_options(network.requested) if network.requested else {}
    spec = lease.spec
    is_guest = bool(own or view.enable_dhcp) and has_bridged_guest(reader, context.pod, network.net)
    if is_guest and view.enable_dhcp and spec.v4_ip_address:
        own.setdefault(4, reader.query(dhcp.subnet_v4_options, view.name))
    columns = dhcp.port_columns(view, network.ip_name, own, spec.v4_ip_address, spec.v6_ip_address)
    if is_guest:
        defaults = guest_dhcp.defaults(reader, context.pod, network.net, view)
        items += dhcp.guest_rows(reader, view, network.ip_name, own, defaults, context.opts)
        for version in (4, 6):
            if columns[f"dhcpv{version}_options"] and spec.mac_address:
                items += guest_dhcp.request_acls(view, version, spec.mac_address.lower())
    elif own:
        items += dhcp.port_rows(reader, view, network.ip_name, own, context.opts)
    return columns


def _forwarding(reader: Reader, network: PodNetwork, denied: Mapping[str, Fault]) -> forwarding.Forwarding:
    if "layer2_forward" in denied:
        return forwarding.existing(reader, network.ip_name)
    return forwarding.ON if network.requested.get("layer2_forward") == "true" else forwarding.OFF


def _port_security(
    reader: Reader,
    context: PodContext,
    network: PodNetwork,
    addresses: frozenset[str],
    vips: tuple[str, ...],
    *,
    forwards: bool,
) -> frozenset[str]:
    """Return the `port_security` column. It is empty for a port that may send from any address."""
    if network.requested.get("port_security") != "true":
        if not context.opts.port_security or forwards:
            return frozenset()
        if egress_replicas.forwards(reader, context.pod, network.net):
            return frozenset()
    if not addresses or is_gateway_pod(reader, context.pod):
        return frozenset()
    return _with(addresses, vips)


def _with(elements: frozenset[str], hosts: tuple[str, ...]) -> frozenset[str]:
    """Append IP addresses to each element of `port_security`."""
    return frozenset(" ".join((element, *hosts)) for element in elements) if hosts else elements


def _initial_columns(reader: Reader, context: PodContext, network: PodNetwork) -> tuple[str, ...]:
    """Return the columns that are written only to a new port."""
    if network.is_allocated and (not context.machine or migration.has_one_launcher(reader, context.machine)):
        return _CHASSIS_OPTION
    return ()


def _options_column(reader: Reader, context: PodContext, network: PodNetwork) -> Mapping[str, Value]:
    """Return the `requested-chassis` option, which binds the port to the pod's node.

    Without it, a node with a stalled agent could still claim the port for an earlier pod of the same name.
    """
    if context.machine:
        return {"options": migration.port_options(reader, context.machine, network.net.provider, network.ip_name)}
    port_options = reader.query(_node_port_options, context.pod.spec.node_name)
    return {"options": port_options} if port_options else {}


@memoised
def _node_port_options(reader: Reader, node: str) -> Mapping[str, str]:
    """Return the port options for a node's pods, as one shared object."""
    chassis = reader.query(chassis_of, node) if node else ""
    return {"requested-chassis": chassis} if chassis else {}


def _external_ids(
    context: PodContext, requested: Mapping[str, str], view: SubnetView, vips: tuple[str, ...]
) -> dict[str, str]:
    ids = {"pod": f"{context.pod.metadata.namespace}/{context.holder_name}"}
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


def _security_group_members(
    reader: Reader, context: PodContext, port: Ref, groups: str, denied: Mapping[str, Fault], addresses: frozenset[str]
) -> Iterator[Item]:
    """Yield the port's security group memberships. Those in denied groups are preserved, but not added."""
    keep_only: tuple[str, ...] = ()
    if "security_groups" in denied:
        keep_only = denied_groups(reader, context.pod.metadata.namespace, groups)
    allowed = ",".join(name for name in listed(groups) if name not in keep_only)
    members = list(security_group.members(reader, context.key, port, allowed, addresses))
    yield from members
    if not keep_only:
        return
    for item in security_group.members(reader, context.key, port, ",".join(keep_only), addresses):
        if isinstance(item, Member) and item not in members:
            yield msgspec.structs.replace(item, entry=KEEP_ONLY)
