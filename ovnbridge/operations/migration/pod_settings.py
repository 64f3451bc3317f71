"""Compares Kube-OVN's pod templates with what its installers write. Each difference is an operator's setting.

The chart's values carry resources, labels, annotations, variables, tolerations and the DaemonSets' common
`nodeSelector` over. The verdict names the rest. The tables below list what is usual, so a field that this module does
not know is named too.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from typing import Any, Final

import yaml

from ovnbridge.model.numbers import quantity
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Json, name_of
from ovnbridge.operations.installation.own_chart import directory
from ovnbridge.operations.installation.parts import Installation

_SECTIONS: Final = {
    "ovn-central": "central",
    "ovs-ovn": "ovsOvn",
    "kube-ovn-controller": "controller",
    "kube-ovn-cni": "agent",
    "kube-ovn-monitor": "monitor",
    "kube-ovn-pinger": "pinger",
    "kube-ovn-speaker": "bgpSpeaker",
}
_CONTAINERS: Final = {"ovn-central": 3, "ovs-ovn": 2}
"""The containers of ovnbridge's pod that share the request of Kube-OVN's one."""
_USUAL_NAMES: Final = {
    "pod": """affinity automountServiceAccountToken containers dnsPolicy hostNetwork hostPID imagePullSecrets
        initContainers nodeSelector priorityClassName restartPolicy schedulerName securityContext serviceAccount
        serviceAccountName terminationGracePeriodSeconds tolerations volumes""",
    "container": """args command env image imagePullPolicy livenessProbe name ports readinessProbe resources
        securityContext startupProbe terminationMessagePath terminationMessagePolicy volumeMounts""",
    "securityContext": "allowPrivilegeEscalation capabilities privileged runAsGroup runAsUser seccompProfile",
    "initContainers": "hostpath-init install-cni",
    "nodeSelector": "kubernetes.io/os kube-ovn/role",
    "volumes": """cni-bin cni-conf cruntime host-config-openvswitch host-config-ovn host-dbus host-log-ovn host-log-ovs
        host-modules host-ns host-run-ovn host-run-ovs host-sys kube-ovn-log kube-ovn-tls local-bin localtime ovn-log
        ovs-ipsec-keys shared-dir systemid tmp usr-local-sbin xtables-lock""",
    "env": """DBUS_SYSTEM_BUS_ADDRESS ENABLE_BIND_LOCAL_IP ENABLE_COMPACT ENABLE_SSL HOST_IP HW_OFFLOAD MODULES NODE_IPS
        NODE_NAME POD_IP POD_IPS POD_NAME POD_NAMESPACE PROBE_INTERVAL RPMS TUNNEL_TYPE KUBE_NAMESPACE KUBE_NODE_NAME
        KUBE_OVN_NB_PORT KUBE_OVN_SB_PORT KUBE_OVN_TLS_ROTATION_INTERVAL OVN_DB_IPS OVN_LEADER_PROBE_INTERVAL
        OVN_NORTHD_N_THREADS OVN_NORTHD_PROBE_INTERVAL OVN_REMOTE_OPENFLOW_INTERVAL OVN_REMOTE_PROBE_INTERVAL
        OVN_VERSION_COMPATIBILITY TLS_CIPHER_SUITES TLS_MAX_VERSION TLS_MIN_VERSION""",
    "metadata": "app component type chart-version app.kubernetes.io helm.sh kubectl.kubernetes.io checksum",
}
_USUAL: Final = {place: frozenset(names.split()) for place, names in _USUAL_NAMES.items()}
_USUAL_VALUES: Final = {
    "dnsPolicy": ("ClusterFirst",),
    "priorityClassName": ("system-cluster-critical", "system-node-critical"),
    "schedulerName": ("default-scheduler",),
    "terminationGracePeriodSeconds": (30,),
}
_MOST_PATIENT_PROBE: Final = {
    "initialDelaySeconds": 300,
    "timeoutSeconds": 45,
    "periodSeconds": 30,
    "failureThreshold": 10,
}


def carried(installation: Installation) -> dict[str, Any]:
    """Return the chart's values, with dotted keys."""
    defaults = yaml.safe_load((directory() / "values.yaml").read_text())
    settings: dict[str, Any] = {}
    tolerations: list[Json] = []
    for workload in installation.select(*parts.WORKLOADS):
        name = name_of(workload)
        pod = parts.pod_spec(workload)
        if workload["kind"] == "Deployment":
            tolerations += [entry for entry in pod.get("tolerations") or () if entry not in tolerations]
        if name in _SECTIONS:
            settings |= _resources(name, pod["containers"][0].get("resources") or {}, defaults[name])
            settings |= {f"{_SECTIONS[name]}.{key}": value for key, value in _additions(workload).items()}
    placement = {"ovnbridge.tolerations": tolerations, "ovnbridge.nodeSelector": network_nodes(installation)}
    return settings | {key: value for key, value in placement.items() if value}


def network_nodes(installation: Installation) -> dict[str, str]:
    """Return the labels to which both the agent and Open vSwitch are confined."""
    return parts.node_selector(installation.select(parts.AGENT, parts.SWITCH))


def _resources(name: str, running: Json, default: Json) -> dict[str, Any]:
    """No request and no limit goes down. The chart has no limit for CPU."""
    settings: dict[str, Any] = {}
    for resource, unit in (("cpu", "m"), ("memory", "Mi")):
        share = quantity(running.get("requests", {}).get(resource, 0)) / _CONTAINERS.get(name, 1)
        if share > quantity(default["requests"][resource]):
            settings[f"{name}.requests.{resource}"] = f"{math.ceil(share / quantity(f'1{unit}'))}{unit}"
    limit = running.get("limits", {}).get("memory")
    if limit is None or quantity(limit) > quantity(default["limits"]["memory"]):
        settings[f"{name}.limits.memory"] = limit and f"{math.ceil(quantity(limit) / quantity('1Mi'))}Mi"
    return settings


def _additions(workload: Json) -> dict[str, Any]:
    metadata = workload["spec"]["template"].get("metadata") or {}
    variables = parts.pod_spec(workload)["containers"][0].get("env") or ()
    added: dict[str, Any] = {"extraEnv": [variable for variable in variables if variable["name"] not in _USUAL["env"]]}
    for field, key in (("labels", "podLabels"), ("annotations", "podAnnotations")):
        entries = (metadata.get(field) or {}).items()
        added[key] = {name: value for name, value in entries if name.partition("/")[0] not in _USUAL["metadata"]}
    return {key: value for key, value in added.items() if value}


def lost(workload: Json, carried_labels: Collection[str] = ()) -> Iterator[str]:
    """Yield the operator's settings that the chart's values lack. `carried_labels` are those of `network_nodes`."""
    pod = parts.pod_spec(workload)
    first, *others = pod["containers"]
    yield from sorted(pod.keys() - _USUAL["pod"])
    yield from sorted(first.keys() - _USUAL["container"])
    yield from (field for field, usual in _USUAL_VALUES.items() if pod.get(field, usual[0]) not in usual)
    yield from (f"container {container['name']}" for container in others)
    for field in ("initContainers", "volumes"):
        if added := [entry["name"] for entry in pod.get(field) or () if entry["name"] not in _USUAL[field]]:
            yield f"{field} ({', '.join(added)})"
    yield from sorted(first.get("resources", {}).get("limits", {}).keys() - {"cpu", "memory", "ephemeral-storage"})
    yield from _lost_of_container(pod, first)
    if name_of(workload) not in _SECTIONS:
        yield from _additions(workload)
    if name_of(workload) not in (parts.CENTRAL[0][1], parts.MONITOR[1], parts.SPEAKER[1]):  # `values` places these.
        known = {*_USUAL["nodeSelector"], *(carried_labels if workload["kind"] == "DaemonSet" else ())}
        yield from (f"nodeSelector {key}" for key in pod.get("nodeSelector") or () if key not in known)
        if "requiredDuringSchedulingIgnoredDuringExecution" in pod.get("affinity", {}).get("nodeAffinity", {}):
            yield "nodeAffinity"


def _lost_of_container(pod: Json, container: Json) -> Iterator[str]:
    security = {**(pod.get("securityContext") or {}), **(container.get("securityContext") or {})}
    yield from (f"securityContext.{field}" for field in sorted(security.keys() - _USUAL["securityContext"]))
    for name in ("startupProbe", "livenessProbe", "readinessProbe"):
        probe = container.get(name) or {}
        yield from (f"{name}.{field}" for field, most in _MOST_PATIENT_PROBE.items() if probe.get(field, 0) > most)
    if not pod.get("hostNetwork"):
        yield from (f"hostPort {port['hostPort']}" for port in container.get("ports") or () if "hostPort" in port)
