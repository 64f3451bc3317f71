"""Compiles a VpcDns into a CoreDNS Deployment inside a VPC and a SwitchLBRule for its address.

The pods are in the VPC's subnet, and reach the API server through a secondary network in the default VPC. Shared
settings are in the ConfigMap `vpc-dns-config` in the controller's namespace. The node agents check from inside the VPC
that names resolve (`node/probes/dns.py`).
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.compile.deployment import ADOPTED, LABEL, owner_reference, workload
from ovnbridge.compile.deployment import KIND as DEPLOYMENTS
from ovnbridge.compile.indexes import SLICES_BY_SERVICE, VPC_DNS_BY_SUBNET
from ovnbridge.compile.options import Options, options, unknown
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Absent, Fault, Item, Object, Spec, Status, warning
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model.address import host_family, split
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.dns import VpcDns, VpcDnsStatus
from ovnbridge.model.crd.loadbalancer import SwitchLBRule
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import ConfigMap, Deployment, EndpointSlice, Node
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import CONFIG_MAP, ENDPOINT_SLICE, NODE, SWITCH_LB_RULE, VPC, VPC_DNS
from ovnbridge.model.service import NAME_SERVER, RESOLVING

CONFIG: Final = "vpc-dns-config"
PREFIX: Final = "vpc-dns-"
_KIND: Final = "VpcDns"
_WAITS: Final = "VpcDnsNotReady"
_IMAGE: Final = "registry.k8s.io/coredns/coredns:v1.12.1"
_PORTS: Final = (("dns", 53, "UDP"), ("dns-tcp", 53, "TCP"), ("metrics", 9153, "TCP"))


def _dns(reader: Reader, name: str) -> Iterator[Item]:
    """Compile a VpcDns to CoreDNS and a SwitchLBRule. It is Ready when a node's agent has resolved a name."""
    dns = reader.get(VpcDns, name)
    if dns is None or dns.metadata.deleting or unknown(reader, "ConfigMap"):
        return
    opts = options(reader)
    config_map = reader.get(ConfigMap, f"{opts.namespace}/{CONFIG}")
    config = (config_map.data or {}) if config_map is not None else {}
    problem = _blocker(reader, dns, config)
    active = problem is None
    if problem is None:
        key = f"{opts.namespace}/{PREFIX}{name}"
        template = _template(reader, dns, config, opts)
        selector = {"matchLabels": template["metadata"]["labels"]}
        spec = {"replicas": max(dns.spec.replicas, 1), "selector": selector, "template": template}
        owner = owner_reference(VPC_DNS, dns.metadata)
        yield from workload(reader, Deployment, key, spec, owner=owner, labels={LABEL: "true"})
        yield from _switch_lb_rule(f"{PREFIX}{name}", config["coredns-vip"], opts.namespace)
        servers = _ready_pods(reader, f"{opts.namespace}/slr-{PREFIX}{name}")
        if not servers:
            problem = f"no pod of Deployment {key} is ready"
        elif not any(reader.by("vpc-dns-resolving", server) for server in servers):
            problem = f"{config['coredns-vip']} does not resolve names for pods of Vpc {dns.spec.vpc}"
    else:
        yield warning(_KIND, name, _WAITS, Fault("spec", problem, waits=True))
    ready = Condition(
        type="Ready",
        status="False" if problem else "True",
        reason=_WAITS if problem else "Resolves",
        message=problem or "",
        observed_generation=dns.metadata.generation,
    )
    yield Status(_KIND, name, VpcDnsStatus(conditions=(ready,), active=active))


def _blocker(reader: Reader, dns: VpcDns, config: Mapping[str, str]) -> str | None:
    """Return why the DNS server cannot be created."""
    if config.get("enable-vpc-dns", "true") != "true" or host_family(config.get("coredns-vip", "")) is None:
        return f"ConfigMap {CONFIG} must contain enable-vpc-dns: true, and an address in coredns-vip"
    missing = [key for key in ("nad-name", "nad-provider") if not config.get(key)]
    if missing:
        return f"ConfigMap {CONFIG} lacks {', '.join(missing)}: the server needs that network to reach the API"
    subnet = reader.query(subnet_view, dns.spec.subnet)
    if reader.get(Vpc, dns.spec.vpc) is None or subnet is None or subnet.vpc != dns.spec.vpc:
        return f"there is no Vpc {dns.spec.vpc!r} with a subnet {dns.spec.subnet!r}"
    age = (dns.metadata.creation_timestamp, dns.metadata.name)
    for key in reader.by("vpc-dns-vpc", dns.spec.vpc):
        other = reader.get(VpcDns, key)
        if other is not None and (other.metadata.creation_timestamp, other.metadata.name) < age:
            return f"VpcDns {other.metadata.name} already serves Vpc {dns.spec.vpc}"
    return None


def _ready_pods(reader: Reader, service: str) -> set[str]:
    """Return the keys of the ready DNS pods. CoreDNS becomes ready once it has listed the cluster's Services."""
    pods = set()
    for key in reader.by(SLICES_BY_SERVICE, service):
        endpoint_slice = reader.get(EndpointSlice, key)
        if endpoint_slice is None:
            continue
        for endpoint in endpoint_slice.endpoints or ():
            if endpoint.target_ref and endpoint.conditions.ready is not False:
                pods.add(f"{endpoint.target_ref.namespace}/{endpoint.target_ref.name}")
    return pods


def _switch_lb_rule(name: str, vip: str, namespace: str) -> Iterator[Item]:
    ports = [
        {"name": port, "port": number, "targetPort": number, "protocol": protocol} for port, number, protocol in _PORTS
    ]
    spec = {"namespace": namespace, "vip": vip, "selector": [f"k8s-app:{name}"], "ports": ports}
    body = {"apiVersion": "kubeovn.io/v1", "kind": "SwitchLBRule", "metadata": {"name": name}, "spec": spec}
    yield Object("SwitchLBRule", name, body)
    yield Spec("SwitchLBRule", name, spec)


def _template(reader: Reader, dns: VpcDns, config: Mapping[str, str], opts: Options) -> dict[str, Any]:
    """Return CoreDNS's pod template. A second interface in the default subnet leads to the API server."""
    name = f"{PREFIX}{dns.metadata.name}"
    provider = config["nad-provider"]
    host = config.get("k8s-service-host") or opts.kubernetes_service_host
    default = reader.query(subnet_view, opts.default_ls)
    default_gateway = default.gateway if default else ""
    gateways = {host_family(gateway): gateway for gateway in split(default_gateway) if gateway}
    version = host_family(host)
    annotations = {
        "k8s.v1.cni.cncf.io/networks": f"default/{config['nad-name']}",
        annotation("logical_switch"): dns.spec.subnet,
        NAME_SERVER: config["coredns-vip"],
        annotation("logical_switch", provider): opts.default_ls,
    }
    if version in gateways:
        prefix_length = 32 if version == 4 else 128
        route = {"dst": f"{host}/{prefix_length}", "gw": gateways[version]}
        annotations[annotation("routes", provider)] = json.dumps([route])
    environment = [{"name": "KUBERNETES_SERVICE_HOST", "value": host}] if host else []
    if port := config.get("k8s-service-port"):
        environment.append({"name": "KUBERNETES_SERVICE_PORT", "value": port})
    container = {
        "name": "coredns",
        "image": config.get("coredns-image") or _IMAGE,
        "args": ["-conf", "/etc/coredns/Corefile"],
        "env": environment,
        "ports": [{"name": port, "containerPort": number, "protocol": protocol} for port, number, protocol in _PORTS],
        "livenessProbe": {
            "httpGet": {"path": "/health", "port": 8080},
            "initialDelaySeconds": 60,
            "failureThreshold": 5,
        },
        "readinessProbe": {"httpGet": {"path": "/ready", "port": 8181}},
        "volumeMounts": [{"name": "config", "mountPath": "/etc/coredns", "readOnly": True}],
    }
    items = [{"key": "Corefile", "path": "Corefile"}]
    spec = {
        "serviceAccountName": "vpc-dns",
        "dnsPolicy": "Default",
        "priorityClassName": "system-cluster-critical",
        "containers": [container],
        "volumes": [{"name": "config", "configMap": {"name": dns.spec.corefile, "items": items}}],
    }
    return {"metadata": {"labels": {"k8s-app": name}, "annotations": annotations}, "spec": spec}


def _orphaned_deployment(reader: Reader, key: str) -> Iterator[Item]:
    """Delete a Deployment whose VpcDns was deleted."""
    deployment = reader.get(Deployment, key)
    if (
        deployment is not None
        and deployment.metadata.label(LABEL) == "true"
        and _is_orphaned(reader, deployment.metadata.name)
    ):
        yield Absent("Deployment", key)


def _orphaned_rule(reader: Reader, name: str) -> Iterator[Item]:
    """Delete a SwitchLBRule whose VpcDns was deleted."""
    rule = reader.get(SwitchLBRule, name)
    if rule is not None and rule.spec.selector == (f"k8s-app:{name}",) and _is_orphaned(reader, name):
        yield Absent("SwitchLBRule", name)


def _is_orphaned(reader: Reader, name: str) -> bool:
    if not name.startswith(PREFIX) or unknown(reader, _KIND):
        return False
    return reader.get(VpcDns, name.removeprefix(PREFIX)) is None


def _resolving(node: Node) -> tuple[str, ...]:
    """Return the node's DNS pods from which the DNS address resolves names, as its agent reports."""
    return tuple(filter(None, node.metadata.annotation(RESOLVING).split(",")))


def _by_vpc(dns: VpcDns) -> tuple[str, ...]:
    return (dns.spec.vpc,)


FEATURE = Feature(
    name="vpc-dns",
    kinds=(
        Kind(VPC_DNS, VpcDns, optional=True),
        Kind(SWITCH_LB_RULE, SwitchLBRule, optional=True),
        Kind(CONFIG_MAP, ConfigMap, fields=f"metadata.name={CONFIG}"),
        DEPLOYMENTS,
        *ADOPTED,
        Kind(ENDPOINT_SLICE, EndpointSlice),
        Kind(VPC, Vpc),
        Kind(NODE, Node),
    ),
    units=(
        Unit("vpc-dns", _KIND, _dns),
        Unit("vpc-dns-deployment", "Deployment", _orphaned_deployment),
        Unit("vpc-dns-rule", "SwitchLBRule", _orphaned_rule),
    ),
    indexes=(
        Index("vpc-dns-vpc", _KIND, _by_vpc),
        Index(VPC_DNS_BY_SUBNET, _KIND, lambda dns: (dns.spec.subnet,)),
        Index("vpc-dns-resolving", "Node", _resolving),
    ),
    writes=(Write(DEPLOYMENTS.resource, ("create", "patch", "delete")),),
)
