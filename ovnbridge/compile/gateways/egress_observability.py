"""Compiles `observability` of a VpcEgressGateway into its observer's settings, a Service and a ServiceMonitor."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from ovnbridge.compile.deployment import owner_reference
from ovnbridge.compile.gateways.egress_replicas import Replica
from ovnbridge.compile.gateways.egress_sources import KIND
from ovnbridge.compile.options import unknown
from ovnbridge.compile.workloads.gateway_pods import owned_by
from ovnbridge.engine.items import Absent, Item, Object
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.crd import egress_gateway as crd
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.egress_plan import METRICS_PORT, Observer
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.names import annotation, label_value
from ovnbridge.model.nat_gateway import digest, fingerprint
from ovnbridge.model.resource import SERVICE, VPC_EGRESS_GATEWAY, Resource

SERVICE_MONITOR: Final = Resource("monitoring.coreos.com", "v1", "servicemonitors", "ServiceMonitor", True)
_HASH: Final = annotation("generate-hash")


class ServiceMonitor(msgspec.Struct, frozen=True, kw_only=True):
    """A ServiceMonitor of the Prometheus Operator. Its annotation has the hash of the rest."""

    metadata: ObjectMeta


def settings(gateway: crd.VpcEgressGateway) -> Observer | None:
    """Return what the observer reports, without a pod's identity. Return None if the spec turns nothing on."""
    spec = gateway.spec.observability or crd.Observability()
    conntrack = spec.conntrack or crd.ConntrackObservability()
    observer = Observer(
        identity={"namespace": gateway.metadata.namespace, "name": gateway.metadata.name},
        interface_metrics=spec.interface_metrics is not None and spec.interface_metrics.enabled,
        flow_metrics=conntrack.metrics is not None and conntrack.metrics.enabled,
        flow_log=conntrack.log if conntrack.log is not None and conntrack.log.enabled else None,
    )
    if observer.interface_metrics or observer.flow_metrics or observer.flow_log:
        return observer
    return None


def for_pod(gateway: crd.VpcEgressGateway, replica: Replica) -> Observer | None:
    """Return the settings of one pod's observer. It logs nothing while a filter is invalid."""
    observer = settings(gateway)
    if observer is None:
        return None
    identity = {**observer.identity, "pod": replica.key.partition("/")[2], "node": replica.node}
    flow_log = None if _invalid_cidrs(observer) else observer.flow_log
    return msgspec.structs.replace(observer, identity=identity, flow_log=flow_log)


def _invalid_cidrs(observer: Observer) -> list[str]:
    filters = observer.flow_log.filters if observer.flow_log else None
    if filters is None:
        return []
    cidrs: list[str] = []
    for rule in (*filters.include, *filters.exclude):
        for end in filter(None, (rule.original, rule.translated)):
            cidrs += (*end.source_cidrs, *end.destination_cidrs)
    return [text for text in cidrs if not address.family(text)]


def _has_metrics(gateway: crd.VpcEgressGateway) -> bool:
    observer = settings(gateway)
    return observer is not None and (observer.interface_metrics or observer.flow_metrics)


def _name(gateway: crd.VpcEgressGateway) -> str:
    return label_value(f"vpc-egress-{gateway.spec.prefix}{gateway.metadata.name}-observability".replace(".", "-"))


def _key(gateway: crd.VpcEgressGateway) -> str:
    return f"{gateway.metadata.namespace}/{_name(gateway)}"


def objects(reader: Reader, gateway: crd.VpcEgressGateway, labels: dict[str, str]) -> Iterator[Item]:
    """Yield the Service and the ServiceMonitor while the pods with these labels have metrics, or else their removal."""
    extra = (gateway.spec.observability or crd.Observability()).service_monitor or crd.ServiceMonitor()
    port = {"name": "metrics", "port": METRICS_PORT, "targetPort": METRICS_PORT}
    service = {"clusterIP": "None", "publishNotReadyAddresses": True, "selector": labels, "ports": [port]}
    # The metrics have their own labels `namespace` and `pod`.
    monitor = {"selector": {"matchLabels": labels}, "endpoints": [{"port": "metrics", "honorLabels": True}]}
    yield from _object(reader, gateway, SERVICE, service, labels, {})
    yield from _object(reader, gateway, SERVICE_MONITOR, monitor, {**extra.labels, **labels}, extra.annotations)


def _object(
    reader: Reader,
    gateway: crd.VpcEgressGateway,
    resource: Resource,
    spec: dict[str, Any],
    labels: dict[str, str],
    annotations: dict[str, str],
) -> Iterator[Item]:
    """Yield one object of the gateway. A changed one is created again, because a merge patch would keep old labels."""
    present = reader.get(resource.kind, _key(gateway))
    if present is not None and not owned_by(present.metadata, KIND, gateway.metadata):
        return
    content_hash = digest([fingerprint(msgspec.json.encode([spec, labels, annotations], order="sorted"))])
    if present is not None and (not _has_metrics(gateway) or present.metadata.annotation(_HASH) != content_hash):
        yield Absent(resource.kind, _key(gateway))
    elif _has_metrics(gateway) and not unknown(reader, resource.kind):
        metadata = {
            "name": _name(gateway),
            "namespace": gateway.metadata.namespace,
            "labels": labels,
            "annotations": {**annotations, _HASH: content_hash},
            "ownerReferences": [{**owner_reference(VPC_EGRESS_GATEWAY, gateway.metadata), "controller": True}],
        }
        body = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": metadata, "spec": spec}
        yield Object(resource.kind, _key(gateway), body)


def conditions(reader: Reader, gateway: crd.VpcEgressGateway) -> Iterator[Condition]:
    """Yield `ObservabilityConfigured` and `ServiceMonitorReady`, as far as they apply. They do not affect `Ready`."""
    observer = settings(gateway)
    if observer is None:
        return
    if invalid := _invalid_cidrs(observer):
        message = f"{invalid[0]!r} in a filter is not a CIDR, so no flow is logged: correct or remove it"
        yield Condition(type="ObservabilityConfigured", status="False", reason="InvalidConfiguration", message=message)
    elif _has_metrics(gateway) and not _owns_object(reader, gateway, SERVICE):
        yield _missing_condition("ObservabilityConfigured", gateway, SERVICE)
    else:
        yield Condition(type="ObservabilityConfigured", status="True", reason="Configured")
    if not _has_metrics(gateway):
        return
    if unknown(reader, SERVICE_MONITOR.kind):
        reason = "ServiceMonitorCRDNotInstalled"
        message = "install the Prometheus Operator, or scrape the Service"
        yield Condition(type="ServiceMonitorReady", status="False", reason=reason, message=message)
    elif not _owns_object(reader, gateway, SERVICE_MONITOR):
        yield _missing_condition("ServiceMonitorReady", gateway, SERVICE_MONITOR)
    else:
        yield Condition(type="ServiceMonitorReady", status="True", reason="Ready")


def _owns_object(reader: Reader, gateway: crd.VpcEgressGateway, resource: Resource) -> bool:
    present = reader.get(resource.kind, _key(gateway))
    return present is not None and owned_by(present.metadata, KIND, gateway.metadata)


def _missing_condition(condition: str, gateway: crd.VpcEgressGateway, resource: Resource) -> Condition:
    advice = "if this lasts, delete any other one of that name, and see the controller's log"
    message = f"the gateway has no {resource.kind} {_name(gateway)} yet: {advice}"
    return Condition(type=condition, status="False", reason=f"{resource.kind}ReconcileFailed", message=message)
