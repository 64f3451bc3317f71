"""Applies `--tenancy=strict` to Services and EndpointSlices.

Other units read `permitted_service` and `permitted_slice`, which omit whatever the namespace may not use. The rest of
the Service keeps working. This module's unit emits an event for each omission, and the webhook rejects it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile.indexes import IPS_BY_NAMESPACE, SLICES_BY_SERVICE
from ovnbridge.compile.lease import eip_addresses, lease_of
from ovnbridge.compile.nodes.node import node_addresses
from ovnbridge.compile.options import STRICT, options
from ovnbridge.compile.subnets.view import SubnetView, subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs import platform
from ovnbridge.compile.vpcs.closed_vpcs import granted_cidrs, is_closed
from ovnbridge.compile.vpcs.cluster_ranges import also_closed, overlapping, routed_subnets
from ovnbridge.compile.workloads.tenancy import (
    bgp_problem,
    granted,
    has_alone,
    has_vip,
    is_excluded,
    namespace_vpcs,
    restricted,
    subnet_problem,
)
from ovnbridge.compile.workloads.tenant_namespaces import requires_network
from ovnbridge.engine.admission import FORBIDDEN, Check, Denial, Request
from ovnbridge.engine.endpoints import merged
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Fault, Item, annotation_fault, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.loadbalancer import RouterLBRule, SwitchLBRule
from ovnbridge.model.grants import EXTERNAL_IPS, NETWORK_ADMIN, with_granted_addresses
from ovnbridge.model.kube import Endpoint, EndpointSlice, Service
from ovnbridge.model.names import annotated_providers, annotation
from ovnbridge.model.resource import ENDPOINT_SLICE, SERVICE
from ovnbridge.model.service import API_SERVICE, VPC_NOTE, is_hand_written, named_vpc, service_of

NOT_PERMITTED: Final = "NotPermitted"
"""Reason of the event."""
_SWITCH_VIP: Final = annotation("switch_lb_vip")
_ROUTER_VIP: Final = annotation("router_lb_vip")
_ROUTER: Final = annotation("logical_router")
_SWITCH: Final = annotation("logical_switch")
_BGP: Final = annotation("bgp")
_RULES: Final = {_SWITCH_VIP: "SwitchLBRule", _ROUTER_VIP: "RouterLBRule"}


# -- Services


def permitted_service(reader: Reader, key: str) -> Service | None:
    """Return a Service without the addresses and annotations that its namespace may not use."""
    service = reader.get(Service, key)
    if service is None or not _is_restricted(reader, key):
        return service
    service = with_granted_addresses(service, reader.query(granted, service.metadata.namespace))
    # The namespace's users can edit the Service of a rule, so the values come from the rule.
    changes = _rule_annotations(reader, key)
    if not changes:
        changes = {name: "" for name, _ in _annotation_problems(reader, service)}
    if not changes:
        return service
    annotations = {name: text for name, text in {**service.metadata.all_annotations(), **changes}.items() if text}
    return replace(service, metadata=replace(service.metadata, annotations=annotations))


def _is_restricted(reader: Reader, key: str) -> bool:
    return _is_strict(reader) and reader.query(restricted, key.partition("/")[0])


@memoised
def _is_strict(reader: Reader) -> bool:
    return options(reader).tenancy == STRICT


def _rule_of_service(reader: Reader, key: str) -> SwitchLBRule | RouterLBRule | None:
    """Return the load balancer rule that this Service was created for, or None."""
    namespace, _, name = key.partition("/")
    prefix, _, rule_name = name.partition("-")
    rule: SwitchLBRule | RouterLBRule | None = None
    if prefix == "slr":
        rule = reader.get(SwitchLBRule, rule_name)
    elif prefix == "rlr":
        rule = reader.get(RouterLBRule, rule_name)
    return rule if rule is not None and (rule.spec.namespace or "default") == namespace else None


def _rule_annotations(reader: Reader, key: str) -> Mapping[str, str]:
    """Return the annotations that a rule defines for its Service, with "" for unset ones. Other Services have none."""
    rule = _rule_of_service(reader, key)
    if rule is None:
        return {}
    if isinstance(rule, SwitchLBRule):
        copied = {name: rule.metadata.annotation(name) for name in (_ROUTER, _SWITCH)}
        return {_SWITCH_VIP: rule.spec.vip, _ROUTER_VIP: "", VPC_NOTE: "", **copied}
    lease = reader.query(eip_addresses, rule.spec.ovn_eip)
    vips = address.join(lease.v4, lease.v6) if lease is not None else ""
    return {_SWITCH_VIP: "", _ROUTER_VIP: vips, _ROUTER: rule.spec.vpc, _SWITCH: ""}


@memoised
def rule_addresses(reader: Reader) -> Mapping[str, tuple[str, ...]]:
    """Return the addresses of all load balancer rules, by the namespace of their Services."""
    by_namespace: dict[str, set[str]] = {}
    for prefix, rules in (("slr", reader.all(SwitchLBRule)), ("rlr", reader.all(RouterLBRule))):
        for rule in rules:
            namespace = rule.spec.namespace or "default"
            annotations = _rule_annotations(reader, f"{namespace}/{prefix}-{rule.metadata.name}")
            hosts = by_namespace.setdefault(namespace, set())
            for name in _RULES:
                texts = map(str.strip, annotations.get(name, "").split(","))
                hosts.update(address.shortest(text) for text in texts if address.host_family(text))
    return {namespace: tuple(sorted(hosts)) for namespace, hosts in by_namespace.items() if hosts}


def _annotation_problems(reader: Reader, service: Service) -> Iterator[tuple[str, str]]:
    """Yield each annotation that selects an address, VPC or subnet that the namespace may not use, with the reason."""
    annotations = service.metadata.all_annotations()
    namespace = service.metadata.namespace
    for name, kind in _RULES.items():
        if annotations.get(name):
            yield name, f"annotation {name} has no effect in namespace {namespace}: ask an administrator for a {kind}"
    for name, vpc in ((_ROUTER, annotations.get(_ROUTER)), (VPC_NOTE, named_vpc(service))):
        if vpc and vpc not in reader.query(namespace_vpcs, namespace):
            advice = "an administrator can list it in spec.namespaces of the Vpc"
            yield name, f"namespace {namespace} may not use vpc {vpc}: {advice}"
    for provider in annotated_providers("logical_switch", annotations):
        name = annotation("logical_switch", provider)
        if not annotations[name]:
            continue
        if problem := reader.query(subnet_problem, namespace, annotations[name]):
            yield name, problem


def _service_faults(reader: Reader, service: Service) -> Iterator[Fault]:
    meta = service.metadata
    if _rule_of_service(reader, meta.key) is None:
        for name, message in _annotation_problems(reader, service):
            yield annotation_fault(name, message)
    if meta.annotation(_BGP) == "true":
        problem = bgp_problem(reader, meta.namespace)
        if problem:
            yield annotation_fault(_BGP, problem)
    grants = reader.query(granted, meta.namespace)
    denied = [ip for ip in service.spec.external_ips or () if not grants.may_take(ip)]
    if denied:
        advice = f"an administrator can list them in annotation {EXTERNAL_IPS} of the Namespace"
        message = f"namespace {meta.namespace} may not use the externalIPs {', '.join(denied[:5])}: {advice}"
        yield Fault("spec.externalIPs", message)


# -- EndpointSlices


def permitted_slice(reader: Reader, key: str) -> EndpointSlice | None:
    """Return an EndpointSlice without the endpoints that lead to other namespaces, and with each machine once."""
    return merged(reader, _without_denied(reader, key))


def _without_denied(reader: Reader, key: str) -> EndpointSlice | None:
    endpoint_slice = reader.get(EndpointSlice, key)
    if endpoint_slice is None or not _is_restricted(reader, key):
        return endpoint_slice
    denied = dict(reader.query(_denied_endpoints, key))
    if not denied:
        return endpoint_slice
    numbered = enumerate(endpoint_slice.endpoints or ())
    permitted = tuple(endpoint for index, endpoint in numbered if index not in denied)
    return replace(endpoint_slice, endpoints=permitted)


@memoised
def _denied_endpoints(reader: Reader, key: str) -> tuple[tuple[int, str], ...]:
    """Return the index and reason of each denied endpoint in a slice."""
    endpoint_slice = reader.get(EndpointSlice, key)
    if endpoint_slice is None:
        return ()
    return tuple(_endpoint_problems(reader, endpoint_slice, stored=True))


def _endpoint_problems(reader: Reader, endpoint_slice: EndpointSlice, *, stored: bool) -> Iterator[tuple[int, str]]:
    namespace = endpoint_slice.metadata.namespace
    services = service_of(endpoint_slice)
    if not services or services[0] == API_SERVICE:
        return
    # Kubernetes rewrites the slices that have its label if the Service has a selector, so their addresses need no
    # check. The webhook sees only writes by other clients, and does not trust the label.
    selected = stored and not is_hand_written(endpoint_slice, reader.get(Service, services[0]))
    rule = _rule_of_service(reader, services[0])
    listed = set(map(address.shortest, rule.spec.endpoints)) if rule is not None else set()
    for index, endpoint in enumerate(endpoint_slice.endpoints or ()):
        if problem := _target_problem(endpoint, namespace):
            yield index, problem
        elif not selected:
            hosts = (address.shortest(text) for text in endpoint.addresses if address.host_family(text))
            problems = (_address_problem(reader, namespace, host) for host in hosts if host not in listed)
            if problem := next(filter(None, problems), None):
                yield index, problem


def _target_problem(endpoint: Endpoint, namespace: str) -> str | None:
    target = endpoint.target_ref
    if target is None or target.kind != "Pod" or target.namespace in ("", namespace):
        return None
    return f"targetRef names pod {target.namespace}/{target.name} of another namespace"


def _address_problem(reader: Reader, namespace: str, host: str) -> str | None:
    """Return an error if this endpoint address is another namespace's, or closed to the namespace."""
    own = (name for vpc in reader.query(namespace_vpcs, namespace) for name in reader.query(subnets_of_vpc, vpc))
    # Nodes lead an address that is in none of the namespace's VPCs into the default VPC, or to a physical network.
    views = _around(reader, own, host) or _around(reader, routed_subnets(reader), host)
    if not views and platform.may_reach(reader, host):
        return f"{host} belongs to another network, to which the platform would follow the endpoint"
    for view in views:
        name = view.name
        is_leased = (name, host) in reader.query(_leased_addresses, namespace)
        if is_leased or has_alone(reader, namespace, name) or has_vip(reader, namespace, name, host):
            return None
        is_physical = view.vlan or not view.is_ovn
        if not (is_physical and is_excluded(view, host)) and host not in reader.query(node_addresses):
            return f"{host} is in subnet {name}, and no pod or Vip of namespace {namespace} has it"
    return _closed_problem(reader, namespace, host)


def _around(reader: Reader, subnets: Iterable[str], host: str) -> list[SubnetView]:
    views = (reader.query(subnet_view, name) for name in subnets if name != options(reader).node_switch)
    return [view for view in views if view is not None and address.contains(view.cidr_block, host)]


def _closed_problem(reader: Reader, namespace: str, host: str) -> str | None:
    closed = [vpc for vpc in reader.query(namespace_vpcs, namespace) if reader.query(is_closed, vpc)]
    if not closed and not reader.query(requires_network, namespace):
        return None
    if any(address.contains(cidr, host) for vpc in closed for cidr in reader.query(granted_cidrs, vpc)):
        return None
    used = overlapping(reader, host) or also_closed(reader, host)
    return f"{host} overlaps {used[0]}, which is closed to namespace {namespace}" if used else None


@memoised
def _leased_addresses(reader: Reader, namespace: str) -> frozenset[tuple[str, str]]:
    """Return the (subnet, address) pairs of a namespace's IP objects."""
    pairs = set()
    for name in reader.by(IPS_BY_NAMESPACE, namespace):
        lease = lease_of(reader, name)
        if lease is not None:
            pairs.add((lease.spec.subnet, lease.spec.v4_ip_address))
            pairs.add((lease.spec.subnet, lease.spec.v6_ip_address))
    return frozenset(pairs)


def _endpoint_fault(name: str, index: int, problem: str) -> Fault:
    advice = f"Remove the endpoint, or ask an administrator for the label {NETWORK_ADMIN}=true on the Namespace"
    return Fault(f"endpoints[{index}]", f"EndpointSlice {name}: {problem}. {advice}")


# -- Events and admission


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or not _is_restricted(reader, key):
        return
    faults = list(_service_faults(reader, service))
    for name in reader.by(SLICES_BY_SERVICE, key):
        faults += [_endpoint_fault(name, *first) for first in reader.query(_denied_endpoints, name)[:1]]
    if faults:
        # A later grant can resolve each error. `_check_service` rejects the errors that a write adds.
        yield warning("Service", key, NOT_PERMITTED, *(replace(fault, waits=True) for fault in faults))


def _check_service(reader: Reader, request: Request) -> Iterator[Denial]:
    """Reject a write that adds a forbidden setting. kube-proxy would serve the `externalIPs` of any stored Service."""
    if not isinstance(request.value, Service) or not _is_restricted(reader, request.key):
        return
    old_faults: set[Fault] = set()
    added_ips = set(request.value.spec.external_ips or ())
    if isinstance(request.old, Service):
        old_faults = set(_service_faults(reader, request.old))
        added_ips -= set(request.old.spec.external_ips or ())
    grants = reader.query(granted, request.key.partition("/")[0])
    for fault in _service_faults(reader, request.value):
        if fault.field == "spec.externalIPs":
            is_new = not all(map(grants.may_take, added_ips))
        else:
            is_new = fault not in old_faults
        if is_new:
            yield Denial(fault.field, fault.message, FORBIDDEN)


def _check_slice(reader: Reader, request: Request) -> Iterator[Denial]:
    """Reject a write that adds a forbidden endpoint. kube-proxy may see it before the agent does."""
    new = request.value
    old = request.old
    if isinstance(new, EndpointSlice) and _is_restricted(reader, request.key):
        before: set[str] = set()
        if old is not None:
            before = {text for _, text in _endpoint_problems(reader, old, stored=False)}
        for index, problem in _endpoint_problems(reader, new, stored=False):
            if problem not in before:
                fault = _endpoint_fault(request.key, index, problem)
                yield Denial(fault.field, fault.message, FORBIDDEN)


def _by_namespace(lease: IP) -> tuple[str, ...]:
    return (lease.spec.namespace,) if lease.spec.namespace else ()


FEATURE: Final = Feature(
    name="service-tenancy",
    kinds=(Kind(SERVICE, Service), Kind(ENDPOINT_SLICE, EndpointSlice)),
    units=(Unit("service-tenancy", "Service", _service, needed=_is_strict),),
    indexes=(Index(IPS_BY_NAMESPACE, "IP", _by_namespace),),
    checks=(Check("Service", _check_service), Check("EndpointSlice", _check_slice)),
)
