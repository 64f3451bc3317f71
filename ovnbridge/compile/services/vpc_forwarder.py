"""Compiles a Vpc's annotation `vpc_lb: on` into a pod through which external hosts reach the VPC's cluster IPs.

The pod is in the VPC's default subnet, and has a second interface from the attachment `ovn-vpc-lb`. Hosts route cluster
IPs to that interface. The pod masquerades them into the VPC, where OVN's load balancers choose the backend.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from ovnbridge.compile.deployment import KIND as DEPLOYMENTS
from ovnbridge.compile.deployment import owner_reference, workload
from ovnbridge.compile.indexes import SUBNETS_BY_PROVIDER
from ovnbridge.compile.options import options, service_cidrs
from ovnbridge.compile.services.lb_pod import forwarding
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.vpcs.router import default_switch
from ovnbridge.compile.workloads.networks import NETWORKS
from ovnbridge.compile.workloads.tenancy import restricted, subnet_problem
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Absent, Fault, Item, warning
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import filtered_index
from ovnbridge.model.address import family
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Deployment
from ovnbridge.model.names import OVN_PROVIDER, annotation
from ovnbridge.model.resource import DEPLOYMENT, SUBNET, VPC

NOTE: Final = annotation("vpc_lb")
"""The annotation of the Vpc, and the label of its Deployment."""
ATTACHMENT: Final = "ovn-vpc-lb"
_INDEX: Final = "vpcs-with-forwarder"
_MAX_LABEL_LENGTH: Final = 63


def _annotated_vpc(reader: Reader, name: str) -> Vpc | None:
    vpc = reader.get(Vpc, name)
    if vpc is None or vpc.metadata.deleting or vpc.metadata.annotation(NOTE).lower() != "on":
        return None
    return vpc


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    """Compile the Deployment through which external hosts reach a VPC's Services."""
    vpc = _annotated_vpc(reader, name)
    opts = options(reader)
    if vpc is None:
        return
    deployment_name = f"vpc-{name}-lb"
    attached = _attached_subnet(reader, opts.namespace)
    inner = reader.query(subnet_view, reader.query(default_switch, name))
    outer = reader.query(subnet_view, attached)
    if problem := _problem(reader, deployment_name, inner, outer):
        fault = Fault(f"metadata.annotations[{NOTE}]", f"annotation {NOTE}: {problem}", waits=True)
        yield warning("Vpc", name, "VpcLoadBalancerNotReady", fault)
        return
    assert inner is not None
    assert outer is not None
    labels = {"app": deployment_name, NOTE: "true"}
    annotations = {
        NETWORKS: f"{opts.namespace}/{ATTACHMENT}",
        annotation("logical_switch"): inner.name,
        annotation("logical_switch", outer.provider): outer.name,
    }
    container = {
        "name": "vpc-lb",
        "image": opts.image,
        "command": ["bash", "-ec", "\n".join((*_setup_commands(reader, inner, outer), "exec sleep infinity"))],
        "securityContext": {"privileged": True, "runAsUser": 0},
    }
    template: dict[str, Any] = {
        "metadata": {"labels": labels, "annotations": annotations},
        "spec": {"containers": [container], "terminationGracePeriodSeconds": 0, "automountServiceAccountToken": False},
    }
    spec = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template, "strategy": {"type": "Recreate"}}
    key = f"{opts.namespace}/{deployment_name}"
    owner = owner_reference(VPC, vpc.metadata)
    yield from workload(reader, Deployment, key, spec, owner=owner, labels={NOTE: "true"})


def _attached_subnet(reader: Reader, namespace: str) -> str:
    """Return the first subnet of the pod's attachment. The name is empty if there is none."""
    for provider in (f"{ATTACHMENT}.{namespace}", f"{ATTACHMENT}.{namespace}.{OVN_PROVIDER}"):
        if subnets := reader.by(SUBNETS_BY_PROVIDER, provider):
            return str(subnets[0])
    return ""


def _problem(reader: Reader, deployment: str, inner: SubnetView | None, outer: SubnetView | None) -> str | None:
    """Return why the pod cannot work."""
    namespace = options(reader).namespace
    if len(deployment) > _MAX_LABEL_LENGTH:
        return f"{deployment} is too long for a label: use a Vpc with a shorter name"
    if inner is None:
        return "the VPC has no valid default subnet: set spec.defaultSubnet"
    if not (options(reader).enable_lb and inner.enable_lb):
        return f"OVN balances no Services in subnet {inner.name}: it needs enableLb and --enable-lb"
    if outer is None:
        return f"no valid subnet has provider {ATTACHMENT}.{namespace}: create it, and the attachment {ATTACHMENT}"
    if not any(_setup_commands(reader, inner, outer)):
        return f"subnets {inner.name} and {outer.name} and the Service CIDRs have no IP family in common"
    if not reader.query(restricted, namespace):
        return None
    return reader.query(subnet_problem, namespace, inner.name) or None


def _setup_commands(reader: Reader, inner: SubnetView, outer: SubnetView) -> Iterator[str]:
    """Yield the pod's setup commands. It forwards only to cluster IPs, so that the VPC's pods stay unreachable."""
    gateways = {family(cidr): gateway for cidr, gateway in inner.pairs()}
    for cidr, gateway in outer.pairs():
        version = family(cidr)
        served = [service_cidr for service_cidr in reader.query(service_cidrs) if family(service_cidr) == version]
        if version not in gateways or not served:
            continue
        tables, route = ("iptables -w", "ip") if version == 4 else ("ip6tables -w", "ip -6")
        yield f"{tables} -P FORWARD DROP"
        yield f"{tables} -F FORWARD"
        yield f"{tables} -A FORWARD -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT"
        for service_cidr in served:
            yield f"{tables} -A FORWARD -i net1 -d {service_cidr} -j ACCEPT"
            yield f"{route} route replace {service_cidr} via {gateways[version]} dev eth0"
        yield from forwarding(cidr, gateway)


def _orphan(reader: Reader, key: str) -> Iterator[Item]:
    """Delete a Deployment whose Vpc was deleted or lost the annotation."""
    deployment = reader.get(Deployment, key)
    if (
        deployment is None
        or deployment.metadata.label(NOTE) != "true"
        or deployment.metadata.namespace != options(reader).namespace
    ):
        return
    if _annotated_vpc(reader, deployment.metadata.name.removeprefix("vpc-").removesuffix("-lb")) is None:
        yield Absent("Deployment", key)


FEATURE: Final = Feature(
    name="vpc-forwarder",
    kinds=(Kind(VPC, Vpc), Kind(SUBNET, Subnet), DEPLOYMENTS, Kind(DEPLOYMENT, Deployment, labels=f"{NOTE}=true")),
    units=(
        Unit("vpc-forwarder", "Vpc", _vpc, lambda reader: reader.any(_INDEX, "")),
        Unit("vpc-forwarder-deployment", "Deployment", _orphan),
    ),
    indexes=(filtered_index(_INDEX, "Vpc", lambda vpc: vpc.metadata.annotation(NOTE)),),
    writes=(Write(DEPLOYMENT, ("create", "patch", "delete")),),
)
