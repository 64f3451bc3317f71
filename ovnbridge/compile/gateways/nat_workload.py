"""Builds, adopts and recognises the StatefulSet and the pod of a VpcNatGateway.

A single pod only provides a network namespace, which the node agent configures. Replacing the pod ends its connections.
The controller therefore replaces it only when its networks, its placement or its annotations change, and not for a new
image.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from ovnbridge.compile import nat_config
from ovnbridge.compile.deployment import is_owned, owner_reference, workload
from ovnbridge.compile.gateways.nat_setup import Setup, attachment_of, setup
from ovnbridge.compile.lease import lease_value, own_lease
from ovnbridge.compile.options import options, unknown
from ovnbridge.compile.workloads.networks import DEFAULT_NETWORK, NETWORKS
from ovnbridge.engine.items import Absent, Annotations, Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.ipam import Lease
from ovnbridge.model import address
from ovnbridge.model.crd.nat_gateway import VpcNatGateway
from ovnbridge.model.kube import Deployment, Pod, StatefulSet
from ovnbridge.model.names import OVN_PROVIDER, annotation, port_name
from ovnbridge.model.nat_gateway import GATEWAY_POD, PLAN, Plan, decode, digest, fingerprint, internals
from ovnbridge.model.resource import VPC_NAT_GATEWAY
from ovnbridge.model.unsupported import has_replicas_of_kube_ovn

_NAME: Final = annotation("vpc_nat_gw")
_PLACEMENT: Final = "ovnbridge.io/placement"
"""Hash of the fields whose change replaces the pod: a label of our pods, and an annotation of Kube-OVN's workload."""
_NODE_LOSS: Final = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")
_EVICTION_SECONDS: Final = 10
_REQUIRED: Final = "requiredDuringSchedulingIgnoredDuringExecution"


def previous_plan(gateway: VpcNatGateway) -> Plan | None:
    """Return the plan that the controller wrote last."""
    return decode(gateway.metadata.annotation(PLAN), Plan)


def workload_key(reader: Reader, gateway: VpcNatGateway) -> str:
    """Return `namespace/name` of a gateway's StatefulSet. An invalid gateway keeps the previous one, or has none."""
    gateway_setup = reader.query(setup, gateway.metadata.name)
    if isinstance(gateway_setup, Setup):
        return gateway_setup.workload
    plan = previous_plan(gateway)
    return plan.workload if plan else ""


def belongs_to(reader: Reader, found: StatefulSet, gateway: VpcNatGateway) -> bool:
    """Return whether a gateway owns a StatefulSet. Older versions of Kube-OVN set no owner."""
    meta = found.metadata
    if meta.owner_references:
        return any(owner.uid == gateway.metadata.uid for owner in meta.owner_references)
    named = found.spec.template.metadata.annotation(_NAME) == gateway.metadata.name
    return named and meta.namespace == options(reader).namespace


def pods_of(reader: Reader, gateway: VpcNatGateway) -> tuple[Pod | None, ...]:
    """Return the pods of a gateway's StatefulSet by ordinal. Both owners are compared by UID."""
    key = workload_key(reader, gateway)
    gateway_setup = reader.query(setup, gateway.metadata.name)
    if isinstance(gateway_setup, Setup):
        count = gateway_setup.replicas
    else:
        plan = previous_plan(gateway)
        count = max(len(plan.replicas), 1) if plan else 1
    stateful_set = reader.get(StatefulSet, key)
    if stateful_set is None or not belongs_to(reader, stateful_set, gateway):
        return (None,) * count
    return tuple(_owned_pod(reader, f"{key}-{number}", stateful_set) for number in range(count))


def _owned_pod(reader: Reader, key: str, stateful_set: StatefulSet) -> Pod | None:
    pod = reader.get(Pod, key)
    if pod is None:
        return None
    owners = pod.metadata.owner_references or ()
    return pod if any(owner.uid == stateful_set.metadata.uid for owner in owners) else None


def is_left_to_kube_ovn(reader: Reader, gateway: VpcNatGateway) -> bool:
    """Return whether a gateway's replicas still run in Kube-OVN's Deployment, which the controller leaves unchanged."""
    key = f"{gateway.spec.namespace or options(reader).namespace}/{gateway.status.workload.name}"
    if not has_replicas_of_kube_ovn(gateway):
        return False
    return unknown(reader, "Deployment") or bool(reader.get(Deployment, key))


def is_adopted(reader: Reader, found: Setup) -> bool:
    """Return whether a gateway still runs the StatefulSet that Kube-OVN created."""
    present = reader.get(StatefulSet, found.workload)
    return present is not None and not is_owned(present.metadata)


def is_gateway_pod(reader: Reader, pod: Pod) -> bool:
    """Return whether a pod is a NAT gateway's, and so is exempt from port security and tenancy."""
    name = pod.metadata.annotation(_NAME)
    return bool(name) and (pod.metadata.key, pod.metadata.uid) in reader.query(_pod_identities, name)


@memoised
def _pod_identities(reader: Reader, name: str) -> tuple[tuple[str, str], ...]:
    """Return the key and the UID of each pod of a gateway."""
    gateway = reader.get(VpcNatGateway, name)
    if gateway is None:
        return ()
    # The webhook reviews a new StatefulSet as a pod of the same name, without a UID.
    template = workload_key(reader, gateway), ""
    return template, *((pod.metadata.key, pod.metadata.uid) for pod in pods_of(reader, gateway) if pod)


def inner_port(found: Setup, number: int) -> str:
    """Return the name of a gateway pod's port in the VPC."""
    namespace, _, name = f"{found.workload}-{number}".partition("/")
    return port_name(name, namespace, _provider(found))


def inner_lease(reader: Reader, found: Setup, number: int) -> Lease | None:
    """Return the lease that a gateway pod has in its subnet."""
    namespace, _, name = f"{found.workload}-{number}".partition("/")
    ip = own_lease(reader, inner_port(found, number), namespace, name)
    return lease_value(ip) if ip is not None and ip.spec.subnet == found.inner.name else None


def hosts(lease: Lease | None) -> tuple[str, ...]:
    """Return the addresses of a lease."""
    if lease is None:
        return ()
    return tuple(address.canonical(text) for text in (lease.v4, lease.v6) if address.host_family(text))


def _provider(gateway_setup: Setup) -> str:
    return gateway_setup.inner.provider or OVN_PROVIDER


def items(reader: Reader, gateway: VpcNatGateway, found: Setup, lan: tuple[str, ...]) -> Iterator[Item]:
    """Yield the gateway's StatefulSet. One that Kube-OVN created stays unchanged until its pod must be replaced."""
    key = found.workload
    template = _template(reader, gateway, found)
    placement_parts = [fingerprint(msgspec.json.encode(template, order="sorted"))]
    adopted_parts = placement_parts.copy()
    if found.speaker:
        placement_parts.append(fingerprint("speaker"))
        # Kube-OVN's pod has the speaker's settings as arguments of a container.
        adopted_parts.append(fingerprint(gateway.spec.bgp_speaker))
    placement = digest(placement_parts)
    adopted = digest(adopted_parts)
    present = reader.get(StatefulSet, key)
    address_key = annotation("ip_address", _provider(found))
    if found.replicas > 1 and not lan:  # A single pod must first release lanIp, and no replica may get it.
        if present is not None and present.spec.replicas == 1:
            yield Absent("StatefulSet", key)
        return
    if present is not None and found.replicas == 1:
        if _needs_new_address(reader, gateway, present, address_key, lan):
            yield Absent("StatefulSet", key)
            return
        if not is_owned(present.metadata) and present.metadata.annotation(_PLACEMENT) in ("", adopted):
            yield Annotations("StatefulSet", key, {_PLACEMENT: adopted})
            return
    labels = {"app": key.partition("/")[2], GATEWAY_POD: "true"}
    template["metadata"]["labels"] = selector = {**labels, _PLACEMENT: placement}
    if gateway.spec.lan_ip and found.replicas == 1:
        template["metadata"]["annotations"][address_key] = gateway.spec.lan_ip
    if found.replicas > 1 or found.speaker:
        template["spec"]["containers"] = [_runtime_container(reader, found)]
    else:
        template["spec"]["containers"] = [_idle_container(reader)]
    spec = {
        "replicas": found.replicas,
        "serviceName": labels["app"],
        "selector": {"matchLabels": selector},  # immutable, so a new placement recreates the StatefulSet
        "template": template,
        "updateStrategy": {"type": "OnDelete"},
    }
    if found.replicas > 1:
        spec["podManagementPolicy"] = "Parallel"
    owner = owner_reference(VPC_NAT_GATEWAY, gateway.metadata)
    yield from workload(reader, StatefulSet, key, spec, owner=owner, labels=labels)


def _needs_new_address(
    reader: Reader, gateway: VpcNatGateway, present: StatefulSet, address_key: str, lan: tuple[str, ...]
) -> bool:
    """Return whether `lanIp` was changed to an address that the gateway's single pod does not have."""
    wanted = set(internals(gateway.spec.lan_ip, ranges=False).values())
    is_edited = present.spec.template.metadata.annotation(address_key) != gateway.spec.lan_ip
    in_use = set(lan)
    pod = reader.get(Pod, f"{present.metadata.key}-0")
    if pod is not None:
        in_use.update(entry.ip for entry in pod.status.pod_ips or ())
    return is_edited and not wanted <= in_use


def _template(reader: Reader, gateway: VpcNatGateway, gateway_setup: Setup) -> dict[str, Any]:
    """Return the parts of the pod template whose change replaces the pod."""
    spec = gateway.spec
    inner = attachment_of(gateway_setup.inner)
    annotations = {
        **spec.annotations,
        _NAME: gateway.metadata.name,
        NETWORKS: gateway_setup.attachment,
        annotation("logical_switch", _provider(gateway_setup)): gateway_setup.inner.name,
        annotation("logical_switch", gateway_setup.outer.provider): gateway_setup.outer.name,
    }
    if inner and options(reader).non_primary_cni_mode:
        annotations[NETWORKS] = f"{gateway_setup.attachment},{inner}"
    elif inner:
        annotations[DEFAULT_NETWORK] = inner
    tolerated = [toleration.key for toleration in spec.tolerations if toleration.effect in ("", "NoExecute")]
    evictions = [
        {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": _EVICTION_SECONDS}
        for key in _NODE_LOSS
        if key not in tolerated and "" not in tolerated  # An empty key tolerates every taint.
    ]
    pod: dict[str, Any] = {
        "automountServiceAccountToken": False,
        # Without a grace period, an eviction removes the pod even if its node is dead, so its successor can start.
        "terminationGracePeriodSeconds": 0,
        "nodeSelector": gateway_setup.node_selector,
        "tolerations": [*msgspec.to_builtins(spec.tolerations), *evictions],
        "affinity": msgspec.to_builtins(spec.affinity) or {},
    }
    if gateway_setup.replicas > 1:
        pod_labels = {"app": gateway_setup.workload.partition("/")[2], GATEWAY_POD: "true"}
        apart = pod["affinity"].setdefault("podAntiAffinity", {})
        term = {"labelSelector": {"matchLabels": pod_labels}, "topologyKey": "kubernetes.io/hostname"}
        apart[_REQUIRED] = [*apart.get(_REQUIRED, ()), term]
    return {"metadata": {"annotations": annotations}, "spec": pod}


def _runtime_container(reader: Reader, gateway_setup: Setup) -> dict[str, Any]:
    # FRR's daemons change their user, and bgpd does not start without SYS_ADMIN.
    for_frr = ("CHOWN", "DAC_OVERRIDE", "KILL", "NET_BIND_SERVICE", "SETGID", "SETUID", "SYS_ADMIN")
    capabilities = ["NET_ADMIN", "NET_RAW"]
    if gateway_setup.speaker:
        capabilities += for_frr
    return {
        "name": "vpc-nat-gw",
        "image": options(reader).image,
        "command": ["ovnbridge", "--role=nat-gateway"],
        "resources": {"requests": {"cpu": "50m", "memory": "64Mi"}},
        "securityContext": {
            "runAsUser": 0,
            "allowPrivilegeEscalation": gateway_setup.speaker is not None,
            "capabilities": {"drop": ["ALL"], "add": capabilities},
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }


def _idle_container(reader: Reader) -> dict[str, Any]:
    """Return the container of a pod without a program. Any image with `sleep` will do."""
    return {
        "name": "vpc-nat-gw",
        "image": nat_config.setting(reader, nat_config.SETTINGS, "image").strip() or options(reader).image,
        "command": ["sleep", "infinity"],
        "resources": {"requests": {"cpu": "1m", "memory": "8Mi"}},
        "securityContext": {
            "runAsNonRoot": True,
            "runAsUser": 65534,
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }


def orphan(reader: Reader, key: str) -> Iterator[Item]:
    """Delete a gateway's StatefulSet after the gateway is deleted or has moved to another one."""
    stateful_set = reader.get(StatefulSet, key)
    name = stateful_set.spec.template.metadata.annotation(_NAME) if stateful_set is not None else ""
    if stateful_set is None or not name or unknown(reader, "VpcNatGateway"):
        return
    gateway = reader.get(VpcNatGateway, name)
    meta = stateful_set.metadata
    if gateway is None or gateway.metadata.deleting:
        if is_owned(meta) or meta.annotation(_PLACEMENT):
            yield Absent("StatefulSet", key)
    elif belongs_to(reader, stateful_set, gateway) and workload_key(reader, gateway) not in ("", key):
        yield Absent("StatefulSet", key)
