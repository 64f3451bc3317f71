"""Validates the networks of a VpcEgressGateway, and builds or adopts its Deployment."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.compile.addresses.ippool import pool_facts
from ovnbridge.compile.deployment import is_owned, owner_reference, workload
from ovnbridge.compile.gateways import egress_observability as observability
from ovnbridge.compile.gateways.egress_sources import ADMIN_ONLY, KIND
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.workloads.gateway_pods import deployment_key, image_of, owned_by
from ovnbridge.compile.workloads.networks import NETWORKS, attachment_kind
from ovnbridge.compile.workloads.tenancy import pool_problem, restricted, static_problem, subnet_problem
from ovnbridge.engine.items import Absent, Annotations, Fault, Item, Spec
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address, egress_plan
from ovnbridge.model.crd.core import ResourceRequirements
from ovnbridge.model.crd.egress_gateway import EgressNodeSelector, VpcEgressGateway, VpcEgressGatewaySpec
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Deployment
from ovnbridge.model.names import MAX_NAME_LENGTH, OVN_PROVIDER, annotation, label_value
from ovnbridge.model.numbers import megabits
from ovnbridge.model.resource import VPC_EGRESS_GATEWAY

APP: Final = "vpc-egress-gateway"
_ADOPTED: Final = "ovnbridge.io/adopted-hash"
_IMAGE_FROM_SPEC: Final = "ovnbridge.io/image-from-spec"
_OBSERVER_RESOURCES: Final = {
    "requests": {"cpu": "20m", "memory": "64Mi"},
    "limits": {"cpu": "200m", "memory": "256Mi"},
}


class Networks(NamedTuple):
    """The two subnets of the gateway pods."""

    internal: SubnetView
    external: SubnetView


class _Tuning(NamedTuple):
    """The values of a pod template that a release has changed."""

    cpu: str
    probe_seconds: int


# On a busy node, a pod's share of the CPU follows its request. A closed port fails the probe at once, so a short
# timeout would only make a slow but working gateway unready.
_TUNING: Final = _Tuning(cpu="50m", probe_seconds=10)
_TUNING_UNTIL_0_3: Final = _Tuning(cpu="10m", probe_seconds=2)


def labels(gateway: VpcEgressGateway) -> dict[str, str]:
    """Return the labels of a gateway's Deployment and pods."""
    return {"app": APP, egress_plan.GATEWAY_LABEL: label_value(gateway.metadata.name)}


def networks(reader: Reader, gateway: VpcEgressGateway, vpc: str) -> Networks | Fault:
    """Return a gateway's subnets, or the first reason why the controller cannot write its Deployment."""
    spec = gateway.spec
    resource = reader.get(Vpc, vpc)
    default = options(reader).default_ls if vpc == options(reader).cluster_router else ""
    name = spec.internal_subnet or default
    if not name and resource is not None:
        name = resource.status.default_logical_switch
    if not name:
        return Fault("spec.internalSubnet", f"Vpc {vpc} has no default subnet: set internalSubnet", waits=True)
    internal = _checked_subnet(reader, gateway, "internal", name, spec.internal_ips, spec.internal_ip_pool)
    if isinstance(internal, Fault):
        return internal
    if internal.vpc != vpc or not internal.is_ovn or not internal.logical or name == options(reader).node_switch:
        return Fault("spec.internalSubnet", f"subnet {name} is not a pod subnet whose gateway is Vpc {vpc}: name one")
    external = _checked_subnet(
        reader, gateway, "external", spec.external_subnet, spec.external_ips, spec.external_ip_pool
    )
    if isinstance(external, Fault):
        return external
    if external.provider in (OVN_PROVIDER, internal.provider):
        message = f"subnet {external.name} needs a provider of its own: set it to NAME.NAMESPACE of an attachment"
        return Fault("spec.externalSubnet", message)
    inner = {address.family(cidr) for cidr, _ in internal.pairs()}
    outer = {address.family(cidr) for cidr, _ in external.pairs()}
    if spec.evpn_conf and 4 not in outer:
        message = f"the tunnels of EVPN need IPv4: add an IPv4 CIDR to subnet {external.name}, or name another subnet"
        return Fault("spec.externalSubnet", message)
    if not spec.evpn_conf and not inner & outer:
        message = f"subnets {name} and {external.name} have no address family in common: add one to either"
        return Fault("spec.externalSubnet", message)
    return next(_pod_faults(reader, gateway), None) or Networks(internal, external)


def _checked_subnet(
    reader: Reader, gateway: VpcEgressGateway, side: str, name: str, ips: tuple[str, ...], pool: str
) -> SubnetView | Fault:
    """Validate the subnet and the addresses of one side, which is `internal` or `external`."""
    namespace = gateway.metadata.namespace
    view = reader.query(subnet_view, name)
    field = f"spec.{side}Subnet"
    limited = reader.query(restricted, namespace)
    if view is None or not view.cidr_block:
        return Fault(field, f"subnet {name} does not exist, is not valid or has no CIDR: create or fix it", waits=True)
    if limited:
        problem = reader.query(subnet_problem, namespace, name)
        if problem:
            return Fault(field, problem)
    if view.provider != OVN_PROVIDER:
        kind = reader.query(attachment_kind, _attachment(view))
        if kind != view.is_ovn:
            why = kind if isinstance(kind, str) else f"{_attachment(view)} does not use the provider {view.provider}"
            return Fault(field, f"subnet {name} needs an attachment that uses kube-ovn: {why}", waits=True)
    if pool:
        fault = _pool_fault(reader, namespace, side, name, pool)
        if fault is not None:
            return fault
    return _static_fault(reader, gateway, side, view, ips, pool) or view


def _pool_fault(reader: Reader, namespace: str, side: str, subnet: str, pool: str) -> Fault | None:
    """Validate the IPPool of one side."""
    facts = reader.query(pool_facts, pool)
    field = f"spec.{side}IPPool"
    if facts is None:
        return Fault(field, f"{side} IPPool {pool} does not exist or is not valid: create or fix it", waits=True)
    if facts.subnet != subnet:
        mismatch = f"subnet {facts.subnet} of {side} IPPool {pool} does not match {side} subnet {subnet}"
        return Fault(field, f"{mismatch}: name a pool of {subnet}", yields=True)
    if not reader.query(restricted, namespace):
        return None
    problem = pool_problem(reader, namespace, pool)
    return Fault(field, problem) if problem else None


def _static_fault(
    reader: Reader, gateway: VpcEgressGateway, side: str, view: SubnetView, ips: tuple[str, ...], pool: str
) -> Fault | None:
    """Validate the static addresses of one side."""
    if not ips:
        return None
    namespace = gateway.metadata.namespace
    problem = ""
    if pool or len(ips) < gateway.spec.replicas:
        problem = f"list at least {gateway.spec.replicas} entries in {side}IPs, and no {side}IPPool"
    for host in ",".join(ips).split(","):
        if not (address.host_family(host) and address.contains(view.cidr_block, host)):
            problem = f"{host!r} is not an address of subnet {view.name}: write one inside {view.cidr_block}"
        elif not problem and reader.query(restricted, namespace):
            problem = static_problem(reader, namespace, view.name, host)
    return Fault(f"spec.{side}IPs", problem) if problem else None


def _pod_faults(reader: Reader, gateway: VpcEgressGateway) -> Iterator[Fault]:
    spec = gateway.spec
    key = deployment_key(gateway)
    for field, value in (("image", spec.image), ("bgpConf", spec.bgp_conf), ("evpnConf", spec.evpn_conf)):
        if value and reader.query(restricted, gateway.metadata.namespace):
            yield Fault(f"spec.{field}", f"{field} {ADMIN_ONLY}: remove the field")
    for name, limit in _limits(spec).items():
        if megabits(limit) is None:
            yield Fault(f"spec.bandwidth.{name}", f"{limit!r} is not a bandwidth: write Mbit/s, or a quantity like 1G")
    if len(spec.prefix + gateway.metadata.name) > MAX_NAME_LENGTH - 11:  # A ReplicaSet's name has a suffix.
        yield Fault("spec.prefix", f"prefix and name have more than {MAX_NAME_LENGTH - 11} characters: shorten them")
    present = reader.get(Deployment, key)
    if present is not None and not owned_by(present.metadata, KIND, gateway.metadata):
        message = f"Deployment {key} belongs to something else: delete it, or give the gateway another name or prefix"
        yield Fault("metadata.name", message, waits=True)
    if _keeps_adopted_pods(reader, gateway):
        return
    if not (spec.image or options(reader).image):
        yield Fault("spec.image", "no image is known: set image, or the controller's flag --image", waits=True)


def _attachment(view: SubnetView) -> str:
    name, _, namespace = view.provider.removesuffix(f".{OVN_PROVIDER}").rpartition(".")
    return f"{namespace}/{name}"


def _limits(spec: VpcEgressGatewaySpec) -> dict[str, int | str]:
    if not spec.bandwidth:
        return {}
    given = {"ingress": spec.bandwidth.ingress, "egress": spec.bandwidth.egress}
    return {name: limit for name, limit in given.items() if limit is not None}


def is_adopted(reader: Reader, gateway: VpcEgressGateway) -> bool:
    """Return whether a gateway still runs the Deployment that Kube-OVN created."""
    present = reader.get(Deployment, deployment_key(gateway))
    return present is not None and owned_by(present.metadata, KIND, gateway.metadata) and not is_owned(present.metadata)


def _keeps_adopted_pods(reader: Reader, gateway: VpcEgressGateway) -> bool:
    """Return whether a gateway runs Kube-OVN's Deployment, and no edit since the takeover needs other pods."""
    present = reader.get(Deployment, deployment_key(gateway))
    if present is None or not is_adopted(reader, gateway):
        return False
    return present.metadata.annotation(_ADOPTED) in ("", _template_hash(gateway.spec))


def _template_hash(spec: VpcEgressGatewaySpec) -> str:
    """Hash the fields that Kube-OVN compiles into its pod template."""
    routed = tuple(policy for policy in spec.policies if not policy.snat)
    fixed = msgspec.structs.replace(spec, replicas=1, selectors=(), policies=routed, traffic_policy="Cluster")
    return hashlib.blake2s(msgspec.json.encode(fixed, order="sorted"), digest_size=8).hexdigest()


def deployment(reader: Reader, gateway: VpcEgressGateway, nets: Networks) -> Iterator[Item]:
    """Yield the gateway's Deployment. Kube-OVN's keeps running until an edit needs other pods."""
    spec = gateway.spec
    key = deployment_key(gateway)
    present = reader.get(Deployment, key)
    if _keeps_adopted_pods(reader, gateway):
        yield Annotations("Deployment", key, {_ADOPTED: _template_hash(spec)})
        yield Spec("Deployment", key, {"replicas": spec.replicas})
        return
    yield Annotations("Deployment", key, {_IMAGE_FROM_SPEC: "true" if spec.image else None})
    image = spec.image or options(reader).image
    if present is not None:
        # New pods would end the connections, so an upgrade of the controller alone keeps the image and the tuning.
        keeps_image = not spec.image and not present.metadata.annotation(_IMAGE_FROM_SPEC)
        for tuning in (_TUNING, _TUNING_UNTIL_0_3):
            unchanged = list(_workload(reader, gateway, nets, image_of(present) if keeps_image else image, tuning))
            if not any(map(_replaces_pods, unchanged)):
                yield from unchanged
                return
    yield from _workload(reader, gateway, nets, image, _TUNING)


def _replaces_pods(item: Item) -> bool:
    return isinstance(item, Absent) or (isinstance(item, Spec) and "template" in item.fields)


def _workload(reader: Reader, gateway: VpcEgressGateway, nets: Networks, image: str, tuning: _Tuning) -> Iterator[Item]:
    spec = gateway.spec
    pod_labels = labels(gateway)
    fields = {
        "replicas": spec.replicas,
        "selector": {"matchLabels": pod_labels},
        # No additional pod, because it could find no free node or address.
        "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1, "maxSurge": 0}},
        "template": {
            "metadata": {"labels": pod_labels, "annotations": _annotations(spec, nets)},
            "spec": _pod_spec(gateway, image, tuning),
        },
    }
    owner = {**owner_reference(VPC_EGRESS_GATEWAY, gateway.metadata), "controller": True}
    yield from workload(reader, Deployment, deployment_key(gateway), fields, owner=owner, labels=pod_labels)


def _annotations(spec: VpcEgressGatewaySpec, nets: Networks) -> dict[str, str]:
    """Return the pods' annotations. Unused ones are empty, because a merge patch does not remove omitted keys."""
    annotations = {NETWORKS: ",".join(_attachment(view) for view in nets if view.provider != OVN_PROVIDER)}
    pools = (";".join(spec.internal_ips) or spec.internal_ip_pool, ";".join(spec.external_ips) or spec.external_ip_pool)
    for view, pool in zip(nets, pools, strict=True):
        annotations[annotation("logical_switch", view.provider)] = view.name
        annotations[annotation("ip_pool", view.provider)] = pool
    # What enters the cluster leaves the pod's internal interface.
    for name, suffix in (("ingress", "egress_rate"), ("egress", "ingress_rate")):
        rate = megabits(_limits(spec).get(name, 0))
        annotations[annotation(suffix, nets.internal.provider)] = str(rate or "")
    return annotations


def _pod_spec(gateway: VpcEgressGateway, image: str, tuning: _Tuning) -> dict[str, Any]:
    """Return the pod spec. Any change of it for an unchanged gateway would replace the pods at an upgrade."""
    spec = gateway.spec
    default_resources = {"requests": {"cpu": tuning.cpu, "memory": "64Mi"}}
    common = {
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "resources": _resources(spec.resources) if spec.resources else default_resources,
        "volumeMounts": [{"name": "plan", "mountPath": egress_plan.DIRECTORY, "readOnly": True}],
    }
    command = ["ovnbridge", "--role=egress-gateway"]
    # FRR's daemons change their user, and bgpd does not start without SYS_ADMIN.
    for_frr = ("CHOWN", "DAC_OVERRIDE", "KILL", "NET_BIND_SERVICE", "SETGID", "SETUID", "SYS_ADMIN")
    added = ["NET_ADMIN", "NET_RAW"]
    if spec.bgp_conf:
        added += for_frr
    capabilities = {"drop": ["ALL"], "add": added}
    probe = ["bash", "-c", f": </dev/tcp/127.0.0.1/{egress_plan.READY_PORT}"]  # The kubelet cannot reach a custom VPC.
    plan = {"path": egress_plan.FILE, "fieldRef": {"fieldPath": f"metadata.annotations['{egress_plan.ANNOTATION}']"}}
    prepare = {"command": [*command, "--prepare=true"], "securityContext": {"privileged": True, "runAsUser": 0}}
    serve = {
        "command": command,
        "securityContext": {
            "runAsUser": 0,
            "allowPrivilegeEscalation": bool(spec.bgp_conf),
            "capabilities": capabilities,
        },
        "readinessProbe": {
            "exec": {"command": probe},
            "periodSeconds": 2,
            "timeoutSeconds": tuning.probe_seconds,
            "failureThreshold": 2,
        },
    }
    containers = [{"name": "gateway", **common, **serve}]
    claims = list(spec.resources.claims) if spec.resources else []
    if spec.observability is not None and observability.settings(gateway) is not None:
        containers.append(
            {"name": "observability", **common, **_observer_container(command, spec.observability.resources)}
        )
        if spec.observability.resources:
            claims += spec.observability.resources.claims
    pod = {
        "initContainers": [{"name": "init", **common, **prepare}],
        "containers": containers,
        "volumes": [{"name": "plan", "downwardAPI": {"items": [plan]}}],
        "affinity": _affinity(gateway),
        "tolerations": msgspec.to_builtins(spec.tolerations),
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "securityContext": {"seccompProfile": {"type": "RuntimeDefault"}},
        "terminationGracePeriodSeconds": 10,
    }
    if claims:  # The gateway has no field for a claim's source. With a template, each replica gets its own devices.
        names = dict.fromkeys(claim.name for claim in claims)
        pod["resourceClaims"] = [{"name": name, "resourceClaimTemplateName": name} for name in names]
    return pod


def _resources(given: ResourceRequirements) -> dict[str, Any]:
    resources: dict[str, Any] = {"limits": given.limits, "requests": given.requests}
    if given.claims:
        resources["claims"] = msgspec.to_builtins(given.claims)
    return resources


def _observer_container(command: list[str], resources: ResourceRequirements | None) -> dict[str, Any]:
    container_resources = _OBSERVER_RESOURCES
    if resources and resources != ResourceRequirements():
        container_resources = _resources(resources)
    return {
        "command": [*command, "--observe=true"],
        "resources": container_resources,
        "ports": [{"name": "metrics", "containerPort": egress_plan.METRICS_PORT}],
        "securityContext": {
            "runAsUser": 0,
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"], "add": ["NET_ADMIN"]},
        },
    }


def _affinity(gateway: VpcEgressGateway) -> dict[str, Any]:
    """Return the affinity. It always has the same keys, so that an edit rolls the pods instead of recreating them."""
    apart = {"labelSelector": {"matchLabels": labels(gateway)}, "topologyKey": "kubernetes.io/hostname"}
    required: list[dict[str, Any]] = []
    preferred: list[dict[str, Any]] = []
    if gateway.spec.pod_anti_affinity == "Preferred":
        preferred.append({"weight": 100, "podAffinityTerm": apart})
    else:
        required.append(apart)
    anywhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    nodes = [_node_term(selector) for selector in gateway.spec.node_selector] or [anywhere]
    return {
        "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": nodes}},
        "podAntiAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": required,
            "preferredDuringSchedulingIgnoredDuringExecution": preferred,
        },
    }


def _node_term(selector: EgressNodeSelector) -> dict[str, Any]:
    exact = [{"key": key, "operator": "In", "values": [value]} for key, value in sorted(selector.match_labels.items())]
    return {
        "matchExpressions": [*exact, *msgspec.to_builtins(selector.match_expressions)],
        "matchFields": msgspec.to_builtins(selector.match_fields),
    }
