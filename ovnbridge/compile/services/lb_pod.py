"""Implements a LoadBalancer Service with a forwarding pod (`--enable-lb-svc`).

The Service's annotation names an attachment, on which the pod gets a second interface. That interface's address becomes
the Service's address, and the pod applies DNAT from it to the cluster IP. The iptables rules are part of the pod's
command, so they are visible in the Deployment and the controller never executes commands in the pod.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from ovnbridge.compile import nat_config
from ovnbridge.compile.deployment import KIND as DEPLOYMENTS
from ovnbridge.compile.deployment import is_owned, owner_reference, workload
from ovnbridge.compile.indexes import SUBNETS_BY_PROVIDER
from ovnbridge.compile.lease import own_lease
from ovnbridge.compile.options import options, unknown
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.workloads.networks import NETWORKS
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Absent, Fault, Item, Status, warning
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model.address import family, host_family, host_port
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Deployment, LoadBalancerIngress, LoadBalancerStatus, Pod, Service, ServiceStatus
from ovnbridge.model.names import OVN_PROVIDER, annotation, port_name
from ovnbridge.model.resource import POD, SERVICE, SUBNET

NOTE: Final = annotation("attachmentprovider")
PREFIX: Final = "lb-svc-"
_INDEX: Final = "service-pod"


def served_by_pod(reader: Reader, service: Service) -> bool:
    """Return whether a Service is implemented with a forwarding pod."""
    return (
        options(reader).enable_lb_svc
        and service.spec.type == "LoadBalancer"
        and not service.spec.load_balancer_class
        and bool(service.metadata.annotation(NOTE))
    )


def _service(reader: Reader, key: str) -> Iterator[Item]:
    """Compile the Deployment that forwards a Service's external address, and publish its pod's address."""
    service = reader.get(Service, key)
    if service is None or service.metadata.deleting or not served_by_pod(reader, service):
        return
    name, _, namespace = service.metadata.annotation(NOTE).partition(".")
    providers = (f"{name}.{namespace}", f"{name}.{namespace}.{OVN_PROVIDER}")
    provider_by_subnet: dict[str, str] = {}
    for provider in providers:
        provider_by_subnet |= dict.fromkeys(reader.by(SUBNETS_BY_PROVIDER, provider), provider)
    chosen = {service.metadata.annotation(annotation("logical_switch", provider)) for provider in providers} - {""}
    subnet = min(provider_by_subnet, key=lambda subnet: subnet not in chosen, default=None)  # A chosen one comes first.
    if subnet is not None and chosen and subnet not in chosen:
        message = f"annotation logical_switch names no subnet of provider {providers[0]}: subnet {subnet} is used"
        yield warning("Service", key, "NoSuchSubnet", Fault("metadata.annotations", message, waits=True))
    view = reader.query(subnet_view, subnet) if subnet is not None else None
    if view is None:
        message = f"no valid subnet has provider {providers[0]}, which the annotation {NOTE} names as NAME.NAMESPACE"
        no_attachment = Fault("metadata.annotations", message, waits=True)
        yield warning("Service", key, "NoAttachment", no_attachment)
        return
    provider = provider_by_subnet[view.name]
    meta = service.metadata
    labels = {"app": f"{PREFIX}{meta.name}", "namespace": meta.namespace, "service": meta.name}
    wanted = service.spec.load_balancer_ip
    annotations = {NETWORKS: f"{namespace}/{name}", annotation("logical_switch", provider): view.name}
    if wanted:
        annotations[annotation("ip_address", provider)] = wanted
    container = {
        "name": "lb-svc",
        "image": options(reader).image,
        "command": ["bash", "-ec", "\n".join((*_setup_commands(service, view), "exec sleep infinity"))],
        "securityContext": {"privileged": True, "runAsUser": 0},
    }
    template: dict[str, Any] = {
        "metadata": {"labels": labels, "annotations": annotations},
        "spec": {"containers": [container], "terminationGracePeriodSeconds": 0},
    }
    node_selector, fault = _node_selector(reader)
    if fault is not None:
        yield warning("Service", key, "InvalidNodeSelector", fault)
    if node_selector:
        template["spec"]["nodeSelector"] = node_selector
    # Two pods cannot share the address, so the old pod must terminate first.
    deployment_key = f"{meta.namespace}/{PREFIX}{meta.name}"
    spec = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template, "strategy": {"type": "Recreate"}}
    yield from workload(reader, Deployment, deployment_key, spec, owner=owner_reference(SERVICE, meta))
    if addresses := _pod_addresses(reader, key, provider):
        ingress = tuple(LoadBalancerIngress(ip=ip, ip_mode="VIP") for ip in addresses)
        yield Status("Service", key, ServiceStatus(load_balancer=LoadBalancerStatus(ingress=ingress)))


def _node_selector(reader: Reader) -> tuple[dict[str, str], Fault | None]:
    """Return the node labels that the pods require, and the error of an ignored line."""
    labels = {}
    fault = None
    for line in nat_config.setting(reader, nat_config.SETTINGS, "nodeSelector").splitlines():
        if label := nat_config.NODE_LABEL.fullmatch(line):
            labels[label[1]] = label[2]
        elif line.strip():
            where = f"nodeSelector of ConfigMap {nat_config.SETTINGS}"
            fault = Fault("", f"the line {line!r} in {where} is ignored: write `key: value`, without quotes")
    return labels, fault


def _pod_addresses(reader: Reader, service: str, provider: str) -> list[str]:
    """Return the running pod's addresses from its IP object. Users can edit its annotations."""
    for key in reader.by(_INDEX, service):
        pod = reader.get(Pod, key)
        if pod is not None and pod.status.phase == "Running" and not pod.metadata.deleting:
            name = pod.metadata.name
            namespace = pod.metadata.namespace
            lease = own_lease(reader, port_name(name, namespace, provider), namespace, name)
            if lease is not None:
                return [ip for ip in (lease.spec.v4_ip_address, lease.spec.v6_ip_address) if ip]
    return []


def forwarding(cidr: str, gateway: str) -> Iterator[str]:
    """Yield the commands with which a pod masquerades from its attached interface, which is in `cidr`, into OVN.

    Connections from the attached interface are marked and use their own routing table. Replies thus leave through that
    interface, even to clients beyond its gateway.
    """
    version = family(cidr)
    tables, route = ("iptables -w", "ip") if version == 4 else ("ip6tables -w", "ip -6")
    if version == 4:
        yield "sysctl -w net.ipv4.ip_forward=1"
        yield "sysctl -w net.ipv4.conf.net1.rp_filter=2"
    else:
        yield "sysctl -w net.ipv6.conf.all.forwarding=1"
    yield f"{route} route replace {cidr} dev net1 table 100"
    if gateway:
        yield f"{route} route replace default via {gateway} dev net1 table 100"
    yield f"{route} rule del fwmark 1 table 100 2>/dev/null || true"
    yield f"{route} rule add fwmark 1 table 100"
    yield f"{tables} -t mangle -F PREROUTING"
    yield f"{tables} -t mangle -A PREROUTING -i net1 -j CONNMARK --set-mark 1"
    yield f"{tables} -t mangle -A PREROUTING ! -i net1 -j CONNMARK --restore-mark"
    yield f"{tables} -t nat -F"
    yield f"{tables} -t nat -A POSTROUTING ! -o net1 -j MASQUERADE"


def _setup_commands(service: Service, view: SubnetView) -> Iterator[str]:
    """Yield the pod's setup commands. They are idempotent, because the container can restart."""
    pairs = {family(cidr): (cidr, gateway) for cidr, gateway in view.pairs()}
    for ip in service.spec.cluster_ips or (service.spec.cluster_ip,):
        version = host_family(ip)
        if version not in pairs:
            continue
        yield from forwarding(*pairs[version])
        tables = "iptables -w" if version == 4 else "ip6tables -w"
        ranges = service.spec.load_balancer_source_ranges
        sources = [f" -s {text}" for text in ranges if family(text) == version] if ranges else [""]
        for port in service.spec.ports or ():
            match = f"-i net1 -p {port.protocol.lower()} --dport {port.port}"
            target = host_port(ip, port.port)
            for source in sources:
                yield f"{tables} -t nat -A PREROUTING {match}{source} -j DNAT --to-destination {target}"


def _orphan(reader: Reader, key: str) -> Iterator[Item]:
    """Delete a Deployment whose Service was deleted or no longer uses a forwarding pod."""
    namespace, _, name = key.partition("/")
    deployment = reader.get(Deployment, key)
    if (
        deployment is None
        or not (is_owned(deployment.metadata) and name.startswith(PREFIX))
        or unknown(reader, "Service")
    ):
        return
    service = reader.get(Service, f"{namespace}/{name.removeprefix(PREFIX)}")
    if service is None or not served_by_pod(reader, service):
        yield Absent("Deployment", key)


def _by_service(pod: Pod) -> tuple[str, ...]:
    labels = pod.metadata.all_labels()
    name = labels.get("service", "")
    if not name or labels.get("app") != f"{PREFIX}{name}":
        return ()
    return (f"{pod.metadata.namespace}/{name}",)


FEATURE = Feature(
    name="service-pod",
    kinds=(Kind(SERVICE, Service), Kind(POD, Pod), Kind(SUBNET, Subnet), DEPLOYMENTS, *nat_config.KINDS),
    units=(Unit("service-pod", "Service", _service), Unit("service-pod-deployment", "Deployment", _orphan)),
    indexes=(Index(_INDEX, "Pod", _by_service),),
    writes=(Write(SERVICE, status=True), Write(DEPLOYMENTS.resource, ("create", "patch", "delete"))),
)
