"""Computes the annotations in which the controller records one network of a pod."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from ovnbridge.compile.pods import previous_cidr, restored, u2o_gateway
from ovnbridge.compile.pods.context import PodContext
from ovnbridge.compile.pods.request import PodNetwork, foreign_mac
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.workloads.holder import VIRTUAL_MACHINE, is_allocated
from ovnbridge.compile.workloads.networks import Net
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.underlay import Vlan
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import INTERFACE_SUFFIX, annotation, own_annotation

_OF_SOME_SUBNETS = ("logical_router", "vlan_id", "provider_network")
"""Annotations that a pod has only in some subnets."""


class UsableSubnet(msgspec.Struct, frozen=True):
    """A subnet, and the annotations that all its pods have in common for one provider."""

    view: SubnetView
    annotations: Mapping[str, str | None]


class UnusableSubnet(msgspec.Struct, frozen=True):
    """The reason why a subnet can have no new ports."""

    reason: str


@memoised
def pod_subnet(reader: Reader, subnet: str, provider: str, is_ovn: bool) -> UsableSubnet | UnusableSubnet:
    """Return what a subnet's pods share for one provider."""
    view = reader.query(subnet_view, subnet)
    if view is None:
        return UnusableSubnet("it is currently invalid")
    if view.is_ovn and reader.get(Vpc, view.vpc) is None:
        return UnusableSubnet(f"vpc {view.vpc} does not exist")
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
    by_annotation = {annotation(suffix, provider): value for suffix, value in values.items()}
    return UsableSubnet(view, by_annotation)


def network_annotations(
    context: PodContext, network: PodNetwork, lease: IP, subnet: UsableSubnet
) -> dict[str, str | None]:
    """Return the pod's annotations for one network."""
    net = network.net
    provider = net.provider
    current = context.pod.metadata.all_annotations()
    values = {**subnet.annotations}
    values[annotation("ip_address", provider)] = address.join(lease.spec.v4_ip_address, lease.spec.v6_ip_address)
    values[annotation("mac_address", provider)] = lease.spec.mac_address or foreign_mac(network) or None
    if net.is_ovn:
        key = annotation("pod_nic_type", provider)
        values[key] = current.get(key) or context.opts.pod_nic_type
    if context.pod_type == VIRTUAL_MACHINE:
        values[annotation("virtualmachine", provider)] = context.holder_name
    if context.pod.spec.node_name:
        values[annotation("routed", provider)] = "true"
    if records_interface(context, net):
        values[own_annotation(INTERFACE_SUFFIX, provider)] = net.interface
    values.update(restored.requests(context.pod, provider))
    values.update(previous_cidr.outgrown(current, provider, subnet.view.cidr_block))
    if net.primary and net.is_ovn:
        values.update(u2o_gateway.record(context.pod, provider, subnet.view))
    for suffix in _OF_SOME_SUBNETS:  # Remove annotations that no longer apply to the subnet.
        key = annotation(suffix, provider)
        if current.get(key) and key not in values:
            values[key] = None
    return values


def records_interface(context: PodContext, net: Net) -> bool:
    """Return whether to record which interface has a network's short name.

    A takeover leaves running pods unchanged, except launchers, to which KubeVirt can add an interface at any time.
    """
    if not _has_short_name(net):
        return False
    is_recorded = context.pod.metadata.annotation(own_annotation(INTERFACE_SUFFIX, net.provider))
    return bool(context.machine or is_recorded) or not is_allocated(context.pod, net.provider)


def _has_short_name(net: Net) -> bool:
    """Return whether a pod names a network's interface, and the provider does not."""
    return net.is_ovn and bool(net.interface) and net.provider == net.subnet_provider
