"""Builds the status and the events of a VpcEgressGateway."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from msgspec.structs import replace

from ovnbridge.compile.gateways import egress_observability as observability
from ovnbridge.compile.gateways.egress_replicas import Replica, replicas
from ovnbridge.compile.gateways.egress_rows import forwards_family
from ovnbridge.compile.gateways.egress_sources import KIND
from ovnbridge.compile.gateways.egress_workload import labels
from ovnbridge.compile.options import options
from ovnbridge.compile.unsupported import with_condition
from ovnbridge.compile.workloads.gateway_pods import deployment_key, image_of
from ovnbridge.engine.items import Fault, Item, Status, presentable, warning
from ovnbridge.engine.reader import Reader
from ovnbridge.model.address import join
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.core import Workload
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway, VpcEgressGatewayStatus
from ovnbridge.model.kube import Deployment


@dataclass
class Outcome:
    """What the compilation of a gateway found. `refusal` is why a floating next hop has no address."""

    adopted: bool
    faults: list[Fault] = field(default_factory=list)
    serving: list[Replica] = field(default_factory=list)
    families: list[int] = field(default_factory=list)
    refusal: str = ""


def reported(reader: Reader, gateway: VpcEgressGateway, outcome: Outcome) -> Iterator[Item]:
    """Yield the status, and an event if the gateway has errors."""
    key = gateway.metadata.key
    serving = outcome.serving
    errors = "; ".join(fault.message for fault in outcome.faults)
    if errors:
        yield warning(KIND, key, "ValidateVpcEgressGatewayFailed", *outcome.faults)
        validation = "ValidateVpcEgressGatewayFailed"
        reason = "ReconcileWorkloadFailed"
        message = errors
    else:
        validation = "ReconcileSuccess"
        reason, message = _readiness(reader, gateway, outcome)
    ready = reason == "ReconcileSuccess"
    conditions = [
        replace(condition, message=presentable(condition.message), observed_generation=gateway.metadata.generation)
        for condition in (
            Condition(type="Validated", status=str(not errors), reason=validation, message=errors),
            Condition(type="Ready", status=str(ready), reason=reason, message=message),
            *observability.conditions(reader, gateway),
        )
    ]
    nodes = tuple(sorted({replica.node for replica in serving}))
    status = VpcEgressGatewayStatus(
        replicas=gateway.spec.replicas,
        label_selector=",".join(f"{name}={value}" for name, value in labels(gateway).items()),
        ready=ready,
        phase="Completed" if ready else "Processing",
        internal_ips=tuple(join(replica.internal.v4, replica.internal.v6) for replica in serving),
        external_ips=tuple(join(replica.external.v4, replica.external.v6) for replica in serving),
        conditions=with_condition(reader, gateway, conditions),
        workload=Workload(
            api_version="apps/v1", kind="Deployment", name=deployment_key(gateway).partition("/")[2], nodes=nodes
        ),
    )
    yield Status(KIND, key, status)


def _readiness(reader: Reader, gateway: VpcEgressGateway, outcome: Outcome) -> tuple[str, str]:
    """Return the reason and the message of the condition Ready."""
    wanted = gateway.spec.replicas
    key = deployment_key(gateway)
    deployment = reader.get(Deployment, key)
    if not wanted:
        return "ReconcileWorkloadFailed", "replicas is 0, so the router drops the packets of the sources: scale it up"
    if outcome.refusal:
        return "WorkloadNetworkNotReady", outcome.refusal
    for replica in reader.query(replicas, gateway.metadata.key):
        if replica.running and not replica.terminating and not replica.attached:
            advice = "check the attachment, and delete the pod"
            return "WorkloadNetworkNotReady", f"Multus lists no external network for pod {replica.key}: {advice}"
    if len(outcome.serving) != wanted or deployment is None:
        return "Processing", f"{len(outcome.serving)} of {wanted} pods are next hops: see the pods of Deployment {key}"
    if deployment.status.ready_replicas < wanted:
        causes = "the external gateway or a BGP neighbour" if gateway.spec.bgp_conf else "the external gateway"
        counted = f"{deployment.status.ready_replicas} of {wanted} pods are ready"
        return "Processing", f"{counted}: if this lasts, see in their logs whether {causes} does not answer"
    return "ReconcileSuccess", "; ".join(_remarks(reader, gateway, outcome))


def _remarks(reader: Reader, gateway: VpcEgressGateway, outcome: Outcome) -> Iterator[str]:
    deployment = reader.get(Deployment, deployment_key(gateway))
    image = image_of(deployment) if deployment and not outcome.adopted else ""
    if image and not gateway.spec.image and image != options(reader).image:
        yield f"the pods keep the image {image} until an edit replaces them"
    for version in outcome.families:
        if not any(forwards_family(gateway, replica, version) for replica in outcome.serving):
            subnets = "the internal subnet" if gateway.spec.evpn_conf else "both subnets"
            yield f"the router drops the sources' IPv{version} packets: add IPv{version} to {subnets} of the gateway"
    if gateway.spec.traffic_policy == "Local" and gateway.spec.vpc not in ("", options(reader).cluster_router):
        yield "trafficPolicy Local applies only in the default VPC, so all replicas are used"
