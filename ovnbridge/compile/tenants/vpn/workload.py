"""Builds the Deployment of a TenantVPN's gateway, and the plan of each of its pods."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from typing import Any, Final

from ovnbridge.compile.deployment import owner_reference, workload
from ovnbridge.compile.lease import own_lease
from ovnbridge.compile.options import options, service_cidrs
from ovnbridge.compile.tenants import classes, peerings
from ovnbridge.compile.tenants.existing import Network
from ovnbridge.compile.tenants.vpn.design import Design
from ovnbridge.compile.workloads import vpn_pods
from ovnbridge.compile.workloads.holder import alive
from ovnbridge.engine.items import Annotations, Item
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address, vpn_plan
from ovnbridge.model.crd.address import Vip
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.kube import Deployment, Pod
from ovnbridge.model.names import annotation, port_name
from ovnbridge.model.public_objects import VPN, holder_of
from ovnbridge.model.resource import VIP
from ovnbridge.model.vpn_plan import Plan, Way

NEW_KEYS: Final = "NewVpnKey"
"""World table: the public key that `controller/vpn_keys.py` has created for an OvnEip. Key: its UID."""
SECRET_FIELD: Final = "privateKey"


def _lacks_key(eip: OvnEip) -> bool:
    holder = holder_of(eip)
    return holder is not None and holder.kind == VPN and not (vpn_plan.recorded_key(eip) or eip.metadata.deleting)


WITHOUT_KEY: Final = filtered_index("vpn-addresses-without-key", "OvnEip", _lacks_key)


def secret_name(eip: str, public_key: str) -> str:
    """Return the name of the Secret with a private key. A new key has a new Secret, so the controller reads none."""
    return f"{eip}-{base64.b64decode(public_key)[:4].hex()}"


def public_key(reader: Reader, eip: OvnEip) -> str:
    """Return a gateway's key, or "" while it has none."""
    return vpn_plan.recorded_key(eip) or reader.get(NEW_KEYS, eip.metadata.uid) or ""


def pods(reader: Reader, name: str) -> list[Pod]:
    """Return the live pods of a gateway."""
    keys = reader.by(vpn_pods.PODS.name, f"{options(reader).namespace}/{name}")
    return [pod for key in keys if (pod := reader.get(Pod, key)) is not None and alive(pod)]


def ways(reader: Reader, network: Network, routed: tuple[str, ...]) -> Iterator[Way]:
    """Yield where the peers may go: to the network, to cluster IPs, and to each peered network that accepts them."""
    yield Way(sources=routed, destinations=(*network.cidrs, *reader.query(service_cidrs)))
    for peer, link in sorted(peerings.links(reader, network.key).items()):
        if accepted := peerings.links(reader, peer)[network.key].vpn_cidrs:
            yield Way(sources=accepted, destinations=link.cidrs)


def plans(reader: Reader, name: str, port: int, design: Design, network: Network) -> Iterator[Item]:
    """Yield the plan of each pod that has its address."""
    hosts = {}
    for pod in pods(reader, name):
        meta = pod.metadata
        lease = own_lease(reader, port_name(meta.name, meta.namespace), meta.namespace, meta.name)
        if lease is not None and lease.spec.subnet == design.subnet:
            hosts[meta.key] = lease.spec.v4_ip_address or lease.spec.v6_ip_address
    peers = {one.public_key: address.prefixes(",".join((*one.addresses, *one.cidrs))) for one in design.peers}
    for key, own in hosts.items():
        plan = Plan(
            port=port,
            own=own,
            shared=design.shared,
            partners=tuple(sorted(set(hosts.values()) - {own})),
            peers=peers,
            routed=design.routed,
            ways=tuple(ways(reader, network, design.routed)),
            name_servers=reader.query(classes.cluster_dns),
        )
        yield Annotations("Pod", key, {vpn_plan.PLAN: vpn_plan.encoded(plan)})


def deployment(reader: Reader, vip: Vip, key: str) -> Iterator[Item]:
    """Yield the Deployment. Kubernetes deletes it with the Vip."""
    name = vip.metadata.name
    labels = {vpn_plan.GATEWAY_LABEL: name}
    annotations = {annotation("logical_switch"): vip.spec.subnet, annotation("aaps"): name, vpn_plan.PUBLIC_KEY: key}
    pod_spec = _pod_spec(options(reader).image, secret_name(name, key), labels)
    fields = {
        "replicas": 2,
        "selector": {"matchLabels": labels},
        "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1, "maxSurge": 0}},
        "template": {"metadata": {"labels": labels, "annotations": annotations}, "spec": pod_spec},
    }
    owner = owner_reference(VIP, vip.metadata)
    return workload(reader, Deployment, f"{options(reader).namespace}/{name}", fields, owner=owner, labels=labels)


def _pod_spec(image: str, secret: str, labels: dict[str, str]) -> dict[str, Any]:
    command = ["ovnbridge", "--role=vpn-gateway"]
    common = {
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "resources": {"requests": {"cpu": "50m", "memory": "64Mi"}, "limits": {"memory": "512Mi"}},
        "volumeMounts": [{"name": "plan", "mountPath": vpn_plan.DIRECTORY, "readOnly": True}],
    }
    prepare = {"command": [*command, "--vpn-prepare=true"], "securityContext": {"privileged": True, "runAsUser": 0}}
    probe = ["bash", "-c", f": </dev/tcp/127.0.0.1/{vpn_plan.REPORT_PORT}"]
    serve = {
        "command": command,
        "env": [{"name": vpn_plan.KEY_VARIABLE, "valueFrom": {"secretKeyRef": {"name": secret, "key": SECRET_FIELD}}}],
        "securityContext": {
            "runAsUser": 0,
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"], "add": ["MKNOD", "NET_ADMIN", "NET_BIND_SERVICE", "NET_RAW"]},
        },
        "readinessProbe": {"exec": {"command": probe}, "periodSeconds": 5, "timeoutSeconds": 10},
    }
    plan = {"path": vpn_plan.FILE, "fieldRef": {"fieldPath": f"metadata.annotations['{vpn_plan.PLAN}']"}}
    apart = {"labelSelector": {"matchLabels": labels}, "topologyKey": "kubernetes.io/hostname"}
    preferred = [{"weight": 100, "podAffinityTerm": apart}]
    return {
        "initContainers": [{"name": "init", **common, **prepare}],
        "containers": [{"name": "gateway", **common, **serve}],
        "volumes": [{"name": "plan", "downwardAPI": {"items": [plan]}}],
        "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}},
        "nodeSelector": {"kubernetes.io/os": "linux"},
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "securityContext": {"seccompProfile": {"type": "RuntimeDefault"}},
        "terminationGracePeriodSeconds": 10,
    }
