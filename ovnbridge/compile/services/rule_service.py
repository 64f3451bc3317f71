"""Builds the Service, EndpointSlices and Endpoints that implement a SwitchLBRule or RouterLBRule."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, Protocol

from ovnbridge.compile.indexes import SLICES_BY_SERVICE
from ovnbridge.compile.options import options, unknown
from ovnbridge.engine.feature import Kind, Write
from ovnbridge.engine.items import Absent, Annotations, Fault, Item, Object, Spec, Status, presentable, warning
from ovnbridge.engine.reader import Reader
from ovnbridge.model.address import host_family
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.loadbalancer import LBPort, LBRuleStatus, RouterLBRule, SwitchLBRule
from ovnbridge.model.kube import SERVICE_NAME, Endpoints, EndpointSlice, Service
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import ENDPOINT_SLICE, ENDPOINTS, SERVICE

MANAGED_BY: Final = "endpointslice.kubernetes.io/managed-by"
MANAGER: Final = "kube-ovn-controller"
ENDPOINTS_KIND: Final = Kind(ENDPOINTS, Endpoints, optional=True)
"""All Endpoints are watched, because those that Kube-OVN created for rules have no label to select."""
_HASH: Final = annotation("generate-hash")
_SKIP_MIRROR: Final = "endpointslice.kubernetes.io/skip-mirror"
_PROTOCOLS: Final = ("TCP", "UDP", "SCTP")
_HIGHEST_PORT: Final = 65535


class RuleSpec(Protocol):
    """The spec fields that both kinds of rule share."""

    @property
    def selector(self) -> Sequence[str]: ...
    @property
    def endpoints(self) -> Sequence[str]: ...
    @property
    def session_affinity(self) -> str: ...
    @property
    def ports(self) -> Sequence[LBPort]: ...


def faults(spec: RuleSpec) -> Iterator[Fault]:
    """Yield the validation errors of a rule's ports, selector and endpoints."""
    if not spec.ports:
        yield Fault("spec.ports", "at least one port is required")
    for number, port in enumerate(spec.ports):
        if not (0 < port.port <= _HIGHEST_PORT and 0 <= port.target_port <= _HIGHEST_PORT):
            message = f"port {port.port} to target {port.target_port}: ports must be 1 to {_HIGHEST_PORT}"
            yield Fault(f"spec.ports[{number}]", message)
        if _protocol(port) not in _PROTOCOLS:
            yield Fault(f"spec.ports[{number}]", f"protocol {port.protocol!r} must be one of {', '.join(_PROTOCOLS)}")
    for label in spec.selector:
        if ":" not in label:
            yield Fault("spec.selector", f"selector {label!r} is not key:value")
    for endpoint in spec.endpoints:
        if host_family(endpoint) is None:
            yield Fault("spec.endpoints", f"endpoint {endpoint!r} is not an address")


def without_load_balancers(reader: Reader) -> Iterator[Fault]:
    """Yield an error if the controller writes no load balancers, because a rule then has no effect."""
    if not options(reader).enable_lb:
        message = "OVN's load balancers are off: set the chart value func.ENABLE_LB=true (--enable-lb)"
        yield Fault("spec", message, waits=True)


def outcome(rule: SwitchLBRule | RouterLBRule, service: str, faults: Sequence[Fault] = ()) -> Iterator[Item]:
    """Yield a rule's status and warning event.

    `service` is the key of its Service. It is "" if the rule is invalid, and the status then keeps describing the
    existing Service.
    """
    kind = type(rule).__name__
    name = rule.metadata.name
    reason = "Reconciled"
    if faults:
        reason = f"{kind}Incomplete" if all(fault.waits for fault in faults) else f"Validate{kind}Failed"
        yield warning(kind, name, reason, *faults)
    ready = Condition(
        type="Ready",
        status="False" if faults else "True",
        reason=reason,
        message=presentable("; ".join(fault.message for fault in faults)),
        observed_generation=rule.metadata.generation,
    )
    ports = rule.status.ports
    if service:
        ports = ",".join(f"{port.port}/{_protocol(port)}" for port in rule.spec.ports)
    status = LBRuleStatus(conditions=(ready,), ports=ports, service=service or rule.status.service)
    yield Status(kind, name, status, after_commit=bool(service))


def items(
    reader: Reader, key: str, spec: RuleSpec, notes: Mapping[str, str | None], families: Iterable[int]
) -> Iterator[Item]:
    """Yield a rule's Service with these annotations, and the EndpointSlices and Endpoints for its listed addresses."""
    namespace, _, name = key.partition("/")
    selector: dict[str, str] = {}
    if not spec.endpoints:
        selector = dict(label.strip().split(":", 1) for label in spec.selector)
    fields: dict[str, Any] = {
        "ports": [
            {
                "name": _port_name(port),
                "protocol": _protocol(port),
                "port": port.port,
                "targetPort": port.target_port or port.port,
            }
            for port in spec.ports
        ],
        "sessionAffinity": spec.session_affinity or "None",
        "selector": {name.strip(): value.strip() for name, value in selector.items()} or None,
    }
    ip_families = list(dict.fromkeys(f"IPv{family}" for family in families))
    body = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {
            "name": name,
            "namespace": namespace,
            "annotations": {note: value for note, value in notes.items() if value},
        },
        "spec": {
            "type": "ClusterIP",
            "clusterIP": "None",
            "ipFamilies": ip_families,
            "ipFamilyPolicy": "SingleStack" if len(ip_families) == 1 else "PreferDualStack",
            **{field: value for field, value in fields.items() if value is not None},
        },
    }
    yield Object("Service", key, body)
    yield Spec("Service", key, fields)
    yield Annotations("Service", key, notes)
    yield from _slices(reader, key, spec)
    yield from _endpoints(reader, key, spec)


def leftover(
    reader: Reader, key: str, kind: type[SwitchLBRule] | type[RouterLBRule], prefix: str, note: str
) -> Iterator[Item]:
    """Delete a Service whose rule was deleted or moved to another namespace.

    The name `prefix` and the annotation `note` identify the Services of this kind of rule.
    """
    service = reader.get(Service, key)
    if service is None:
        return
    name = service.metadata.name.removeprefix(prefix)
    if name == service.metadata.name or not service.metadata.annotation(note):
        return
    rule = reader.get(kind, name)
    if rule is None and unknown(reader, kind.__name__):
        return
    if rule is None or (rule.spec.namespace or "default") != service.metadata.namespace:
        yield Absent("Service", key)


def _slices(reader: Reader, key: str, spec: RuleSpec) -> Iterator[Item]:
    """Yield one EndpointSlice per family. Its name contains a hash of its content, so a change replaces the slice."""
    service = reader.get(Service, key)
    if service is None:
        return  # The owner reference needs the Service's UID.
    wanted = {}
    for family in (4, 6):
        of_family = [endpoint for endpoint in spec.endpoints if host_family(endpoint) == family]
        if of_family:
            body = _slice(service, spec, family, of_family)
            wanted[f"{service.metadata.namespace}/{body['metadata']['name']}"] = body
    for name, body in wanted.items():
        yield Object("EndpointSlice", name, body)
    for name in reader.by(SLICES_BY_SERVICE, key):
        endpoint_slice = reader.get(EndpointSlice, name)
        if endpoint_slice is not None and name not in wanted and endpoint_slice.metadata.label(MANAGED_BY) == MANAGER:
            yield Absent("EndpointSlice", name)


def _endpoints(reader: Reader, key: str, spec: RuleSpec) -> Iterator[Item]:
    """Yield an Endpoints object for clients that do not read slices. An outdated one is deleted first."""
    service = reader.get(Service, key)
    present = reader.get(Endpoints, key)
    if service is None or unknown(reader, ENDPOINTS.kind):
        return
    present_digest = present.metadata.annotation(_HASH) if present is not None else None
    if not spec.endpoints or service.spec.selector:  # With a selector, Kubernetes manages the object.
        if present_digest:
            yield Absent(ENDPOINTS.kind, key)
        return
    digest = _digest(service, spec, spec.endpoints)
    if present_digest not in (None, digest):
        yield Absent(ENDPOINTS.kind, key)
        return
    meta = {
        "name": service.metadata.name,
        "namespace": service.metadata.namespace,
        "labels": {_SKIP_MIRROR: "true"},
        "annotations": {_HASH: digest},
        "ownerReferences": [_owner(service)],
    }
    subset = {"addresses": [{"ip": host} for host in dict.fromkeys(spec.endpoints)], "ports": _target_ports(spec)}
    yield Object(ENDPOINTS.kind, key, {"apiVersion": "v1", "kind": "Endpoints", "metadata": meta, "subsets": [subset]})


def _target_ports(spec: RuleSpec) -> list[dict[str, Any]]:
    return [
        {"name": _port_name(port), "protocol": _protocol(port), "port": port.target_port or port.port}
        for port in spec.ports
    ]


def _digest(service: Service, spec: RuleSpec, endpoints: Sequence[str]) -> str:
    content = (service.metadata.uid, list(endpoints), _target_ports(spec))
    return hashlib.blake2s(repr(content).encode(), digest_size=5).hexdigest()


def _owner(service: Service) -> dict[str, str]:
    return {"apiVersion": "v1", "kind": "Service", "name": service.metadata.name, "uid": service.metadata.uid}


def _slice(service: Service, spec: RuleSpec, family: int, endpoints: Sequence[str]) -> dict[str, Any]:
    meta = service.metadata
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {
            "name": f"{meta.name}-{_digest(service, spec, endpoints)}",
            "namespace": meta.namespace,
            "labels": {SERVICE_NAME: meta.name, MANAGED_BY: MANAGER},
            "ownerReferences": [_owner(service)],
        },
        "addressType": f"IPv{family}",
        "endpoints": [{"addresses": [endpoint], "conditions": {"ready": True}} for endpoint in endpoints],
        "ports": _target_ports(spec),
    }


def _port_name(port: LBPort) -> str:
    return port.name or f"{_protocol(port).lower()}-{port.port}"


def _protocol(port: LBPort) -> str:
    return port.protocol.upper() or "TCP"


WRITES: Final = (
    Write(SERVICE, ("create", "patch", "delete")),
    Write(ENDPOINTS, ("create", "delete")),
    Write(ENDPOINT_SLICE, ("create", "delete")),
)
