"""A VpcEgressGateway for `tests.support.cluster`, and what Kubernetes makes of its Deployment."""

from __future__ import annotations

from typing import Any, Final

from tests.support.cluster import Cluster, Json, subnet

KIND: Final = "VpcEgressGateway"
KEY: Final = "app/out"
NETWORKS: Final = (
    {
        "kind": "NetworkAttachmentDefinition",
        "metadata": {"name": "wire", "namespace": "app"},
        "spec": {"config": '{"type": "macvlan", "ipam": {"type": "kube-ovn", "provider": "wire.app"}}'},
    },
    {
        **subnet("wire", provider="wire.app", cidrBlock="172.31.0.0/24"),
        "metadata": {"name": "wire", "annotations": {"ovnbridge.io/namespaces": "app"}},
    },
)


def gateway(**spec: Any) -> Json:
    usual = {"vpc": "v1", "internalSubnet": "inner", "externalSubnet": "wire"}
    spec = {**usual, "policies": [{"snat": True, "subnets": ["inner"]}], **spec}
    return {"kind": KIND, "metadata": {"name": "out", "namespace": "app"}, "spec": spec}


def owner(obj: Json) -> Json:
    return {"kind": obj["kind"], "name": obj["metadata"]["name"], "uid": obj["metadata"]["uid"]}


def kube_ovn_deployment(of: Json) -> Json:
    """The Deployment that Kube-OVN creates for a stored gateway, without its containers."""
    labels = {"app": "vpc-egress-gateway", "ovn.kubernetes.io/vpc-egress-gateway": "out"}
    annotations = {"k8s.v1.cni.cncf.io/networks": "app/wire", "ovn.kubernetes.io/logical_switch": "inner"}
    meta = {"name": "out", "namespace": "app", "labels": labels, "ownerReferences": [owner(of)]}
    meta["annotations"] = {"ovn.kubernetes.io/generate-hash": "0123456789ab"}
    template = {"metadata": {"labels": labels, "annotations": annotations}}
    return {"kind": "Deployment", "metadata": meta, "spec": {"replicas": 1, "template": template}}


def run_pods(cluster: Cluster, count: int) -> Cluster:
    """Create the Deployment's ReplicaSet, and ready pods `out-1-N` on the nodes `nN`."""
    deployment = cluster.get("Deployment", KEY)
    meta = {**deployment["spec"]["template"]["metadata"], "namespace": "app"}
    cluster.apply({"kind": "ReplicaSet", "metadata": {**meta, "name": "out-1", "ownerReferences": [owner(deployment)]}})
    meta["ownerReferences"] = [owner(cluster.get("ReplicaSet", "app/out-1"))]
    for number in range(count):
        parts = {"spec": {"nodeName": f"n{number}"}, "status": {"phase": "Running"}}
        cluster.apply({"kind": "Pod", "metadata": {**meta, "name": f"out-1-{number}"}, **parts})
    cluster.api.patch("Deployment", KEY, {"status": {"readyReplicas": count}})
    cluster.run()
    return cluster
