"""Compiles a VpcNatGateway into a StatefulSet, a plan for the node agents, OVN rows and a status."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile.gateways import destinations, nat_progress, nat_replicas, nat_routes, nat_setup, nat_workload
from ovnbridge.compile.gateways.nat_setup import Setup
from ovnbridge.compile.options import options, service_cidrs, unknown
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.qos import policy
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import (
    Absent,
    Annotations,
    Event,
    Fault,
    Finalizer,
    Item,
    Labels,
    Spec,
    Status,
    presentable,
    warning,
)
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model import address
from ovnbridge.model.crd.core import Workload
from ovnbridge.model.crd.nat_gateway import VpcNatGateway, VpcNatGatewayStatus
from ovnbridge.model.kube import Deployment, Pod, StatefulSet
from ovnbridge.model.names import FINALIZER, LABEL_SUBNET, OVN_PROVIDER, annotation, label_value
from ovnbridge.model.nat_gateway import GATEWAY_POD, PLAN, Plan, Route, encode, plan_digest
from ovnbridge.model.resource import DEPLOYMENT, POD, STATEFUL_SET, VPC_NAT_GATEWAY

_KIND: Final = "VpcNatGateway"
_NAME: Final = re.compile(r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?")
_DEFAULT_ROUTES: Final = ("0.0.0.0/0", "::/0")


def _gateway(reader: Reader, name: str) -> Iterator[Item]:
    """Compile a NAT gateway's workload, routes and plan. An invalid spec keeps the rows and the plan."""
    gateway = reader.get(VpcNatGateway, name)
    if gateway is None:
        return
    if gateway.metadata.deleting:  # only Kube-OVN adds the finalizer
        yield Finalizer(_KIND, name, FINALIZER, present=False)
        return
    if unknown(reader, "StatefulSet") or nat_workload.is_left_to_kube_ovn(reader, gateway):
        yield from _keep_rows(reader, gateway)
        return
    setup = _accepted_setup(reader, gateway)
    qos = policy.bound(reader, gateway)
    status = gateway.status
    plan = nat_workload.previous_plan(gateway)
    if isinstance(setup, Setup):
        if setup.replicas > 1:
            floating = nat_replicas.floating(reader, gateway, setup)
        else:
            inner_addresses = nat_workload.hosts(nat_workload.inner_lease(reader, setup, 0))
            floating = nat_replicas.Floating(inner_addresses, (), ())
        lan = floating.lan
        sources, wrong_source = nat_routes.sources(reader, gateway.spec)
        yield from floating.items
        yield from nat_workload.items(reader, gateway, setup, lan)
        yield from nat_routes.policies(reader, gateway, sources, lan)
        if lan and not gateway.spec.lan_ip:  # routes name this address, so it must survive a new StatefulSet
            yield Spec(_KIND, name, {"lanIp": ",".join(lan)})
        plan = _plan(reader, gateway, setup, lan, floating.next_hops)
        status = _status_from_spec(gateway, setup, lan)
        fault = qos.fault or wrong_source or nat_setup.attachment_fault(reader, gateway.spec, setup)
    else:
        fault = setup
        yield from _keep_rows(reader, gateway)
        yield from _delete_if_disabled(reader, gateway)
    if plan is not None:
        plan = nat_replicas.with_pods(reader, plan, nat_workload.pods_of(reader, gateway))
        plan = msgspec.structs.replace(plan, limits=qos.limits)
        yield Annotations(_KIND, name, {PLAN: encode(plan)})
        yield from _pod_annotations(reader, name, plan, setup)
    labels = {annotation("qos"): qos.name, annotation("vpc"): gateway.spec.vpc, LABEL_SUBNET: gateway.spec.subnet}
    yield Labels(_KIND, name, {key: _label(value) for key, value in labels.items()})
    if fault is not None:
        yield warning(_KIND, name, nat_progress.reason(_KIND, fault), fault)
    waiting, failed = unready(reader, name, plan)
    if waiting and fault is None:  # Kube-OVN's schema of this kind has no conditions
        yield Event(_KIND, name, "Warning" if failed else "Normal", "NotApplied", presentable(waiting))
    nodes = tuple(pod.node for pod in reader.query(nat_progress.placed, name) if pod.node)
    status = msgspec.structs.replace(
        status, ready=not waiting, qos_policy=qos.name, workload=msgspec.structs.replace(status.workload, nodes=nodes)
    )
    yield Status(_KIND, name, status, after_commit=False)


def _label(name: str) -> str | None:
    """Return the label value for the name of an object, or None if the text is not such a name."""
    return label_value(name) if _NAME.fullmatch(name) else None


def _pod_annotations(reader: Reader, name: str, plan: Plan, setup: Setup | Fault) -> Iterator[Item]:
    """Yield the annotations by which Kube-OVN shows the state of a gateway's pods."""
    pods = reader.query(nat_progress.placed, name)
    inside = [*plan.connected, *(route.cidr for route in plan.routes if route.inner)]
    for pod in pods:
        if pod.report is None or pod.report.problem:
            values = {annotation("vpc_nat_gw_activated"): "false"}
        else:  # The report of a lost node can still say that its pod is active.
            is_active = pod.active and pod is pods[0]
            values = {annotation("vpc_nat_gw_init"): "true", annotation("vpc_nat_gw_activated"): str(is_active).lower()}
        if isinstance(setup, Setup):
            values[annotation("vpc_cidrs", setup.inner.provider or OVN_PROVIDER)] = encode(inside)
        if pod.exists:
            yield Annotations("Pod", pod.key, values)


def _keep_rows(reader: Reader, gateway: VpcNatGateway) -> Iterator[Item]:
    """Keep the rows and the floating addresses of a gateway that the controller cannot compile."""
    yield nat_routes.hold_rows(gateway.metadata.name)
    plan = nat_workload.previous_plan(gateway)
    if plan is not None and plan.failover is not None and plan.lan:
        yield from nat_replicas.kept(reader, gateway.metadata.name, plan)


def _accepted_setup(reader: Reader, gateway: VpcNatGateway) -> Setup | Fault:
    if not nat_setup.enabled(reader):
        return Fault("spec", nat_setup.DISABLED, waits=True)
    setup = reader.query(nat_setup.setup, gateway.metadata.name)
    assert setup is not None
    if isinstance(setup, Fault):
        return setup
    present = reader.get(StatefulSet, setup.workload)
    if present is None and not options(reader).image:
        return Fault("spec", "the gateway pod has no image: start the controller with --image", waits=True)
    if present is not None and not nat_workload.belongs_to(reader, present, gateway):
        message = f"StatefulSet {present.metadata.key} has another owner: delete it, or rename the gateway"
        return Fault("metadata.name", message, waits=True)
    return setup


def _delete_if_disabled(reader: Reader, gateway: VpcNatGateway) -> Iterator[Item]:
    """Delete the StatefulSet while the ConfigMap turns gateways off, as Kube-OVN does."""
    present = reader.get(StatefulSet, nat_workload.workload_key(reader, gateway))
    if not nat_setup.enabled(reader) and present is not None and nat_workload.belongs_to(reader, present, gateway):
        yield Absent("StatefulSet", present.metadata.key)


def _plan(reader: Reader, gateway: VpcNatGateway, setup: Setup, lan: tuple[str, ...], hops: tuple[str, ...]) -> Plan:
    # Kube-OVN's pod has a speaker of its own.
    speaks = bool(hops) if setup.replicas > 1 else not nat_workload.is_adopted(reader, setup)
    return Plan(
        workload=setup.workload,
        lan=lan,
        connected=tuple(cidr for cidr, _ in setup.inner.pairs()),
        routers=tuple(address.canonical(via) for _, via in setup.inner.pairs() if via),
        attachment=setup.attachment,
        routes=_routes(reader, setup),
        failover=nat_replicas.failover(reader, gateway, setup, hops) if setup.replicas > 1 else None,
        speaker=setup.speaker if speaks else None,
        direct=destinations.reached_directly(reader, setup, lan),
    )


def _routes(reader: Reader, setup: Setup) -> tuple[Route, ...]:
    """Return the pod's routes: Services and the VPC's subnets lead inside, and all else outside."""
    names = reader.query(subnets_of_vpc, setup.inner.vpc)
    inside = list(reader.query(service_cidrs))
    for name in names:
        view = reader.query(subnet_view, name)
        if view is not None and view.is_ovn and view.needs_router and name not in (setup.inner.name, setup.outer.name):
            inside += [cidr for cidr, _ in view.pairs()]
    routes = {}
    for cidr, gateway in zip(_DEFAULT_ROUTES, address.split(setup.outer.gateway), strict=True):
        if gateway:
            routes[cidr] = Route(cidr=cidr, via=address.canonical(gateway), inner=False)
    routers = {address.family(via): via for _, via in setup.inner.pairs()}
    for text in filter(address.family, inside):
        cidr = str(address.network(text))
        via = routers.get(address.family(text))
        if via and not address.overlaps(cidr, setup.outer.cidr_block):
            routes[cidr] = Route(cidr=cidr, via=address.canonical(via))
    routes |= {route.cidr: route for route in setup.routes}
    return tuple(routes.values())


def _status_from_spec(gateway: VpcNatGateway, setup: Setup, lan: tuple[str, ...]) -> VpcNatGatewayStatus:
    spec = gateway.spec
    return VpcNatGatewayStatus(
        external_subnets=spec.external_subnets,
        selector=spec.selector,
        replicas=setup.replicas,
        lan_ip=",".join(lan),
        tolerations=spec.tolerations,
        affinity=spec.affinity,
        internal_subnets=spec.internal_subnets,
        internal_cidrs=spec.internal_cidrs,
        workload=Workload(api_version="apps/v1", kind="StatefulSet", name=setup.workload.partition("/")[2]),
    )


def unready(reader: Reader, name: str, plan: Plan | None) -> tuple[str, bool]:
    """Return why a pod does not have the plan or cannot take over, or "". Also return whether that is a failure."""
    pods = reader.query(nat_progress.placed, name)
    failed = any(pod.report and pod.report.problem for pod in pods)
    if outage := reader.query(nat_progress.outage, name):
        return outage.message, failed
    if pods[-1].outage:
        return pods[-1].outage, failed
    for pod in pods:
        if pod.report is None or plan is None or pod.report.plan != plan_digest(plan):
            return f"the agent of node {pod.node} has not configured the pod yet: if this lasts, see its log", False
    if not pods[0].active:
        return "no replica is active yet: if this lasts, see the logs of the pods", False
    for pod in pods:
        if pod.report and pod.report.standing and pod.report.standing.warning:
            return f"pod {pod.key}: {pod.report.standing.warning}", True
    return "", False


FEATURE: Final = Feature(
    name="nat-gateway",
    kinds=(
        Kind(VPC_NAT_GATEWAY, VpcNatGateway, optional=True),
        Kind(STATEFUL_SET, StatefulSet),
        Kind(POD, Pod),
        Kind(DEPLOYMENT, Deployment, labels=f"{GATEWAY_POD}=true"),
        *nat_setup.CONFIG_MAPS,
    ),
    units=(
        Unit("nat-gateway", _KIND, _gateway),
        Unit("nat-gateway-workload", "StatefulSet", nat_workload.orphan),
        Unit("nat-gateway-input", "Options", nat_routes.incomplete_input),
    ),
    indexes=(*nat_progress.INDEXES, destinations.NODE_ADDRESSES),
    owns=dict.fromkeys(nat_routes.TABLES, marked_with(nat_routes.MARK)),
    scopes=dict.fromkeys(nat_routes.TABLES, nat_routes.scopes),
    writes=(Write(STATEFUL_SET, ("create", "patch", "delete")), Write(POD, ("patch",))),
    not_in_kube_ovn=(),
)
