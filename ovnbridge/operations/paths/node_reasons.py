"""Says in a user's words why a node's rule has stopped a packet. It decides nothing."""

from __future__ import annotations

from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.model.cluster_access import IMPORTS, is_exported_to
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Service
from ovnbridge.model.service import by_asked_node
from ovnbridge.model.stops import UNANSWERED, Reason, Subjects
from ovnbridge.model.tenant_objects import owner_of
from ovnbridge.operations.paths.nft import Packet
from ovnbridge.operations.paths.topology import Port, Topology


def reason_of(topology: Topology, packet: Packet, sender: Port | None, service: Service | None) -> str:
    """Return the reason for a drop. For a rule without one, name its chain and its comment."""
    reason = packet.reason
    if reason is None:
        return f"the nftables chain {packet.chain} stops it: {packet.comment}".removesuffix(": ")
    subjects = Subjects(source=packet.flow.source, target=packet.flow.target)
    if service is not None:
        subjects = subjects._replace(service=f"Service {service.metadata.key}")
    if sender is None:
        return reason.text(subjects)
    namespace = sender.owner.partition("/")[0]
    vpc = topology.vpc(sender.switch)
    subjects = subjects._replace(namespace=f"namespace {namespace}", subnet=f"subnet {sender.switch}", vpc=f"vpc {vpc}")
    if service is not None and reason is Reason.NOT_SHARED:
        if is_exported_to(service, namespace):
            return _not_imported(topology, vpc, service)
        return Reason.NOT_EXPORTED.text(subjects)
    is_own_local_port = (
        service is not None and by_asked_node(service) and vpc_of_service(topology.reader, service.metadata.key) == vpc
    )
    if is_own_local_port and reason in (Reason.NO_EGRESS, Reason.CLOSED):
        return "externalTrafficPolicy is Local, and that node has no endpoint"
    return reason.text(subjects)


def _not_imported(topology: Topology, vpc: str, service: Service) -> str:
    key = service.metadata.key
    owner = owner_of(topology.reader.get(Vpc, vpc))
    if owner is None:
        return f"vpc {vpc} does not list Service {key} in its annotation {IMPORTS}"
    return f"TenantNetwork {owner.key} does not list Service {key} in spec.imports, or its class does not allow that"


def unanswered(topology: Topology, packet: Packet, service: Service | None) -> str:
    """Return why a Service has no endpoint for a rejected packet, or "" if another rule has stopped it."""
    if service is None or packet.reason is None or packet.reason not in UNANSWERED:
        return ""
    key = service.metadata.key
    return packet.reason.text(Subjects(service=f"Service {key}", vpc=f"vpc {vpc_of_service(topology.reader, key)}"))
