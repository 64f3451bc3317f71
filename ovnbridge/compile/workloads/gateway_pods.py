"""Recognises the pods of gateways. Any user can set their labels, so a label alone proves nothing."""

from __future__ import annotations

from typing import Final

from ovnbridge.compile.options import unknown
from ovnbridge.engine.reader import Reader
from ovnbridge.model import nat_gateway
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.crd.nat_gateway import VpcNatGateway
from ovnbridge.model.egress_plan import GATEWAY_LABEL
from ovnbridge.model.kube import Deployment, Pod, ReplicaSet
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.names import annotation

EGRESS_BY_LABEL: Final = "egress-labels"
"""Index of the VpcEgressGateways, by namespace and the value of their pods' label."""
NAT_GATEWAY_NAME: Final = annotation("vpc_nat_gw")


def deployment_key(gateway: VpcEgressGateway) -> str:
    """Return the key of a gateway's Deployment."""
    return f"{gateway.metadata.namespace}/{gateway.spec.prefix}{gateway.metadata.name}"


def image_of(deployment: Deployment) -> str:
    """Return the image of the first container in a Deployment's template, or ""."""
    return next((container.image for container in deployment.spec.template.spec.containers), "")


def owned_by(meta: ObjectMeta, kind: str, owner: ObjectMeta) -> bool:
    """Return whether an object has an owner reference with this owner's name and UID."""
    identity = (kind, owner.name, owner.uid)
    return any((ref.kind, ref.name, ref.uid) == identity for ref in meta.owner_references or ())


def belongs(reader: Reader, pod: Pod, gateway: VpcEgressGateway) -> bool:
    """Follow a pod's owners through its ReplicaSet and Deployment. Without ReplicaSets, the names decide."""
    deployment = reader.get(Deployment, deployment_key(gateway))
    if deployment is None or not owned_by(deployment.metadata, VpcEgressGateway.__name__, gateway.metadata):
        return False
    for owner in pod.metadata.owner_references or ():
        replica_set = reader.get(ReplicaSet, f"{pod.metadata.namespace}/{owner.name}")
        if replica_set is not None and owned_by(pod.metadata, "ReplicaSet", replica_set.metadata):
            return owned_by(replica_set.metadata, "Deployment", deployment.metadata)
        if owner.kind == "ReplicaSet" and unknown(reader, "ReplicaSet"):
            return owner.name.rpartition("-")[0] == deployment.metadata.name
    return False


def is_egress_pod(reader: Reader, pod: Pod) -> bool:
    """Return whether a pod belongs to a VpcEgressGateway."""
    label = pod.metadata.label(GATEWAY_LABEL)
    if not label:
        return False
    keys = reader.by(EGRESS_BY_LABEL, f"{pod.metadata.namespace}/{label}")
    gateways = filter(None, (reader.get(VpcEgressGateway, key) for key in keys))
    return any(belongs(reader, pod, gateway) for gateway in gateways)


def is_nat_pod(reader: Reader, pod: Pod) -> bool:
    """Return whether the plan of a VpcNatGateway names a pod."""
    name = pod.metadata.annotation(NAT_GATEWAY_NAME)
    gateway = reader.get(VpcNatGateway, name) if name else None
    if gateway is None or not pod.metadata.uid:
        return False
    plan = nat_gateway.decode(gateway.metadata.annotation(nat_gateway.PLAN), nat_gateway.Plan)
    return plan is not None and any(replica.pod == pod.metadata.uid for replica in plan.replicas)
