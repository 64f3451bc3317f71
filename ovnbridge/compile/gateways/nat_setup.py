"""Validates a VpcNatGateway against its subnets and Kube-OVN's two ConfigMaps."""

from __future__ import annotations

import re
from typing import Final

import msgspec

from ovnbridge.compile import nat_config
from ovnbridge.compile.addresses.holders import place_problem
from ovnbridge.compile.gateways import nat_speaker
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.workloads.networks import attachment_kind
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.crd.nat_gateway import VpcNatGateway, VpcNatGatewaySpec
from ovnbridge.model.egress_plan import Bgp
from ovnbridge.model.names import OVN_PROVIDER
from ovnbridge.model.nat_gateway import Route, internals

DEFAULT_EXTERNAL_SUBNET: Final = "ovn-vpc-external-network"
CONFIG_MAPS: Final = nat_config.KINDS
DISABLED: Final = f"NAT gateways are turned off: set enable-vpc-nat-gw to true in ConfigMap {nat_config.SWITCH}"
_MAX_WORKLOAD_NAME_LENGTH: Final = 52
"""Kubernetes appends 11 characters to a StatefulSet's name in a label."""
_DNS_LABEL: Final = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")


class Setup(msgspec.Struct, frozen=True, kw_only=True):
    """A valid gateway. `workload` is `namespace/name`, and `routes` are those of the spec."""

    workload: str
    replicas: int
    inner: SubnetView
    outer: SubnetView
    attachment: str
    node_selector: dict[str, str]
    routes: tuple[Route, ...]
    speaker: Bgp | None


def enabled(reader: Reader) -> bool:
    """Return whether gateways may run. They may unless the ConfigMap turns them off."""
    return nat_config.setting(reader, nat_config.SWITCH, "enable-vpc-nat-gw") != "false"


def attachment_of(view: SubnetView) -> str:
    """Return `namespace/name` of the NetworkAttachmentDefinition that a subnet's provider names, or ""."""
    name, _, namespace = view.provider.removesuffix(f".{OVN_PROVIDER}").rpartition(".")
    return f"{namespace}/{name}" if name else ""


@memoised
def setup(reader: Reader, name: str) -> Setup | Fault | None:
    """Return a gateway's setup, its first error, or None if it does not exist."""
    gateway = reader.get(VpcNatGateway, name)
    if gateway is None or gateway.metadata.deleting:
        return None
    spec = gateway.spec
    prefix = nat_config.setting(reader, nat_config.SETTINGS, "natGwNamePrefix") or "vpc-nat-gw"
    workload_name = f"{prefix}-{name}"
    if len(workload_name) > _MAX_WORKLOAD_NAME_LENGTH or not _DNS_LABEL.fullmatch(workload_name):
        advice = f"use a name without dots that gives at most {_MAX_WORKLOAD_NAME_LENGTH} characters"
        return Fault("metadata.name", f"{workload_name} cannot be the name of a StatefulSet: {advice}")
    if spec.namespace and not _DNS_LABEL.fullmatch(spec.namespace):
        return Fault("spec.namespace", f"{spec.namespace!r} is not the name of a namespace: correct or remove it")
    selected = [nat_config.NODE_LABEL.fullmatch(text) for text in spec.selector]
    if None in selected:
        return Fault("spec.selector", f"{spec.selector[selected.index(None)]!r} is not a label: write `key: value`")
    inner = _inner_subnet(reader, spec)
    outer = _outer_subnet(reader, spec)
    if isinstance(inner, Fault):
        return inner
    if isinstance(outer, Fault):
        return outer
    if outer.provider == inner.provider:
        return Fault("spec.externalSubnets", f"{outer.name} has the provider of {inner.name}: name another subnet")
    routes = _routes(spec, inner, outer)
    if isinstance(routes, Fault):
        return routes
    speaker = nat_speaker.settings(spec, outer.cidr_block)
    if isinstance(speaker, Fault):
        return speaker
    return Setup(
        workload=f"{spec.namespace or options(reader).namespace}/{workload_name}",
        replicas=2 if spec.replicas > 1 else 1,
        inner=inner,
        outer=outer,
        attachment=attachment_of(outer),
        node_selector={match[1]: match[2] for match in selected if match},
        routes=routes,
        speaker=speaker,
    )


def _inner_subnet(reader: Reader, spec: VpcNatGatewaySpec) -> SubnetView | Fault:
    """Return the VPC's subnet that the gateway joins, after checking `vpc` and `lanIp` against it."""
    if not spec.subnet:
        return Fault("spec.subnet", "set subnet to a subnet of the VPC")
    view = reader.query(subnet_view, spec.subnet)
    if view is None:
        return Fault("spec.subnet", f"subnet {spec.subnet} does not exist or is not valid: create or correct it", True)
    if not (view.is_ovn and view.cidr_block):
        return Fault("spec.subnet", f"subnet {spec.subnet} has no addresses in OVN: name a subnet of the VPC")
    if spec.vpc != view.vpc:
        return Fault("spec.vpc", f"subnet {spec.subnet} is in Vpc {view.vpc}: set vpc to it, or name another subnet")
    if options(reader).non_primary_cni_mode and not attachment_of(view):
        advice = "set its provider to NAME.NAMESPACE.ovn of a NetworkAttachmentDefinition"
        return Fault("spec.subnet", f"another CNI is primary, so no pod can join subnet {view.name}: {advice}", True)
    hosts = internals(spec.lan_ip, ranges=False)
    if spec.lan_ip and not hosts:
        return Fault("spec.lanIp", f"lanIp {spec.lan_ip!r} is not valid: write one IP address, or one of each family")
    for host in hosts.values():
        if problem := place_problem(view.cidr_block, view.gateway, host):
            return Fault("spec.lanIp", f"{problem} of subnet {view.name}: choose another lanIp")
    return view


def _outer_subnet(reader: Reader, spec: VpcNatGatewaySpec) -> SubnetView | Fault:
    field = "spec.externalSubnets"
    views = []
    for name in spec.external_subnets or (DEFAULT_EXTERNAL_SUBNET,):
        view = reader.query(subnet_view, name)
        if view is None or not view.cidr_block:
            return Fault(field, f"subnet {name} does not exist or has no valid cidrBlock: create or correct it", True)
        views.append(view)
    first = views[0]
    other = next((view for view in views if not same_network(first, view)), None)
    if other is not None:
        return Fault(field, f"subnets {first.name} and {other.name} are different networks: create a gateway for each")
    if not attachment_of(first):
        advice = "set its provider to NAME.NAMESPACE of a NetworkAttachmentDefinition, with .ovn for an underlay subnet"
        return Fault(field, f"Multus cannot attach subnet {first.name}: {advice}", waits=True)
    return first


def same_network(first: SubnetView, second: SubnetView) -> bool:
    """Return whether an interface in one subnet can carry the addresses of the other."""
    return first.vlan == second.vlan and (bool(first.vlan) or first.provider == second.provider)


def attachment_fault(reader: Reader, spec: VpcNatGatewaySpec, found: Setup) -> Fault | None:
    """Return what is wrong with the external NetworkAttachmentDefinition. It does not keep a pod from running."""
    kind = reader.query(attachment_kind, found.attachment)
    if isinstance(kind, str):
        return Fault("spec.externalSubnets", f"{kind}: install Multus, and create or correct it", waits=True)
    if spec.no_default_eip and kind is not None:
        advice = "use a macvlan definition without ipam, or remove noDefaultEIP"
        return Fault("spec.noDefaultEIP", f"{found.attachment} gives the pod an address: {advice}", waits=True)
    return None


def _routes(spec: VpcNatGatewaySpec, inner: SubnetView, outer: SubnetView) -> tuple[Route, ...] | Fault:
    routes = []
    for index, route in enumerate(spec.routes):
        field = f"spec.routes[{index}]"
        version = address.family(route.cidr)
        if version is None:
            return Fault(f"{field}.cidr", f"{route.cidr!r} is not a CIDR: correct or remove the route")
        via = route.next_hop_ip
        if via == "gateway":
            v4_gateway, v6_gateway = address.split(inner.gateway)
            via = v6_gateway if version == 6 else v4_gateway
        near = [view for view in (inner, outer) if address.contains(view.cidr_block, via)]
        if address.host_family(via) != version or not near:
            advice = f"write gateway, or an IPv{version} address in subnet {inner.name} or {outer.name}"
            return Fault(f"{field}.nextHopIP", f"{route.next_hop_ip!r} cannot be the next hop: {advice}")
        destination = str(address.network(route.cidr))
        routes.append(Route(cidr=destination, via=address.canonical(via), inner=near[0] is inner))
    return tuple(routes)
