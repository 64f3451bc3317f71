"""Finds the objects that Kube-OVN or ovnbridge has installed.

Both projects use the same names in every release and chart, but a name proves nothing: Cozystack has a Deployment
`kube-ovn-webhook` of its own, without which no tenant can create a pod. So a workload belongs to the network only if it
runs one of the two projects. Any other object with a known name belongs to it too, unless it comes with such another
program: it has that workload's name, or is in that workload's Helm release.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

from ovnbridge.kube.connection import Connection
from ovnbridge.model.resource import (
    CONFIG_MAP,
    CUSTOM_RESOURCE_DEFINITION,
    DAEMON_SET,
    DEPLOYMENT,
    LEASE,
    POD,
    SERVICE,
    SERVICE_ACCOUNT,
    TENANT_NETWORK,
    Resource,
)
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, is_ready, labels_of, name_of

GROUP: Final = "kubeovn.io"
_GROUPS: Final = (GROUP, TENANT_NETWORK.group)
RELEASE_NAME: Final = "meta.helm.sh/release-name"
RELEASE_NAMESPACE: Final = "meta.helm.sh/release-namespace"
_RBAC: Final = "rbac.authorization.k8s.io"
CLUSTER_ROLE: Final = Resource(_RBAC, "v1", "clusterroles", "ClusterRole", False)
CLUSTER_BINDING: Final = Resource(_RBAC, "v1", "clusterrolebindings", "ClusterRoleBinding", False)
ROLE: Final = Resource(_RBAC, "v1", "roles", "Role", True)
BINDING: Final = Resource(_RBAC, "v1", "rolebindings", "RoleBinding", True)
SECRET: Final = Resource("", "v1", "secrets", "Secret", True)
_ADMISSION: Final = "admissionregistration.k8s.io"
_HOOK: Final = Resource(_ADMISSION, "v1", "validatingwebhookconfigurations", "ValidatingWebhookConfiguration", False)
POLICY: Final = Resource(_ADMISSION, "v1", "validatingadmissionpolicies", "ValidatingAdmissionPolicy", False)
POLICY_BINDING: Final = Resource(
    _ADMISSION, "v1", "validatingadmissionpolicybindings", "ValidatingAdmissionPolicyBinding", False
)
_SERVICE_MONITOR: Final = Resource("monitoring.coreos.com", "v1", "servicemonitors", "ServiceMonitor", True)
_ALERT_RULES: Final = Resource("monitoring.coreos.com", "v1", "prometheusrules", "PrometheusRule", True)

Part: TypeAlias = tuple[Resource, str]
CONTROLLER: Final = (DEPLOYMENT, "kube-ovn-controller")
WEBHOOK: Final = (DEPLOYMENT, "kube-ovn-webhook")
IC_CONTROLLER: Final = (DEPLOYMENT, "ovn-ic-controller")
MONITOR: Final = (DEPLOYMENT, "kube-ovn-monitor")
WRITERS: Final = (CONTROLLER, IC_CONTROLLER, WEBHOOK, MONITOR, (DEPLOYMENT, "ovnbridge-console"))
PINGER: Final = (DAEMON_SET, "kube-ovn-pinger")
AGENT: Final = (DAEMON_SET, "kube-ovn-cni")
SPEAKER: Final = (DAEMON_SET, "kube-ovn-speaker")
AGENTS: Final = (AGENT, SPEAKER, (DAEMON_SET, "ovs-ipsec"))
SWITCH: Final = (DAEMON_SET, "ovs-ovn")
DPDK_SWITCH: Final = (DAEMON_SET, "ovs-ovn-dpdk")
OVN_CONTROLLER: Final = (DAEMON_SET, "ovn-controller")
CENTRAL: Final = ((DEPLOYMENT, "ovn-central"), (DAEMON_SET, "ovn-central"))
IC_SERVERS: Final = ((DEPLOYMENT, "ovn-ic-server"), (DAEMON_SET, "ovn-ic-server"))
WORKLOADS: Final = (*WRITERS, PINGER, *AGENTS, SWITCH, DPDK_SWITCH, OVN_CONTROLLER, *CENTRAL, *IC_SERVERS)
ADMISSION: Final = (
    (_HOOK, "kube-ovn-webhook"),
    *(
        (kind, name)
        for name in ("kube-ovn-cni", "ovn-central", "ovnbridge-grants")
        for kind in (POLICY_BINDING, POLICY)
    ),
)
_ACCOUNTS: Final = (
    "ovn",
    "ovn-ovs",
    "ovn-central",
    "kube-ovn-cni",
    "kube-ovn-app",
    "kube-ovn-webhook",
    "kube-ovn-pinger",
    "kube-ovn-speaker",
    "kube-ovn-flows",
    "ovnbridge-console",
    "vpc-nat-gw",
)
_OTHER_ROLES: Final = ("ovn-leases", "ovn-leader-labels", "kube-ovn-cni-config")
PERMISSIONS: Final = (
    *((kind, name) for name in (*_ACCOUNTS, *_OTHER_ROLES) for kind in (BINDING, ROLE, CLUSTER_BINDING)),
    *((CLUSTER_ROLE, f"system:{name}") for name in _ACCOUNTS),
    *((CLUSTER_ROLE, f"ovnbridge-{name}") for name in ("console", "tenant-view", "tenant-edit")),
    (BINDING, "kube-ovn-cni-secret-reader"),
    (ROLE, "secret-reader-ovn-ipsec"),
    # manifests/rbac-beside-kube-ovn.yaml
    *((kind, f"ovnbridge-{name}") for name in ("ovn", "kube-ovn-cni") for kind in (CLUSTER_BINDING, CLUSTER_ROLE)),
    *((kind, f"ovnbridge-{name}") for name in ("ovn-leases", "kube-ovn-cni-config") for kind in (BINDING, ROLE)),
    *((SERVICE_ACCOUNT, name) for name in _ACCOUNTS),
)
_SCRAPED: Final = ("controller", "cni", "monitor", "pinger", "webhook", "speaker")
_OTHERS: Final = (
    (_ALERT_RULES, "ovnbridge"),
    (_SERVICE_MONITOR, "ovnbridge"),
    *((kind, f"kube-ovn-{role}") for role in _SCRAPED for kind in (_SERVICE_MONITOR, SERVICE)),
    *((SERVICE, name) for name in ("ovn-nb", "ovn-sb", "ovn-northd", "ovn-central")),
    *((SERVICE, name) for name in ("kube-ovn-webhook-metrics", "ovnbridge-console")),
    *((CONFIG_MAP, name) for name in ("ovn-vpc-nat-config", "ovn-vpc-nat-gw-config", "ovn-ipsec-ca")),
    *((CONFIG_MAP, name) for name in ("ovnbridge-dashboard", "ovnbridge-chart-warnings")),
    *((SECRET, name) for name in ("kube-ovn-tls", "kube-ovn-webhook-serving-cert")),
    *((SECRET, name) for name in ("ovnbridge-ovn-ca", "ovnbridge-node-ca", "ovn-ipsec-ca")),
    (LEASE, "kube-ovn-controller"),
)
NAMED: Final = (*WORKLOADS, *ADMISSION, *_OTHERS, *PERMISSIONS)
"""All that either project installs, apart from the CRDs."""
_NETWORK_IMAGE: Final = re.compile(r"(^|/)(kube-?ovn|ovnbridge)(-dpdk)?([:@][^/]*)?$")
_OLDEST_MINOR: Final = 12
NEWEST_MINOR: Final = 17
_VERSION: Final = re.compile(r"v?(1\.\d+\.\d+)")


def pod_spec(manifest: Mapping[str, Any]) -> Json:
    """Return the PodSpec of a pod, a workload or a CronJob."""
    spec = manifest["spec"]
    spec = spec.get("jobTemplate", {}).get("spec", spec)
    return dict(spec.get("template", {}).get("spec", spec))


def node_selector(workloads: Iterable[Json]) -> dict[str, str]:
    """Return the labels that all these workloads require of a node, apart from its operating system."""
    selectors = [(pod_spec(workload).get("nodeSelector") or {}).items() for workload in workloads]
    common = [entry for entry in next(iter(selectors), ()) if all(entry in selector for selector in selectors)]
    return {key: value for key, value in common if key != "kubernetes.io/os"}


def image_of(manifest: Mapping[str, Any]) -> str:
    """Return the image of the first container."""
    return str(pod_spec(manifest)["containers"][0]["image"])


def pull_secrets(manifest: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the names of the Secrets with which a node pulls the images of a pod or a workload."""
    return tuple(entry["name"] for entry in pod_spec(manifest).get("imagePullSecrets") or ())


def command_line(manifest: Mapping[str, Any]) -> list[str]:
    """Return the command and the arguments of the first container."""
    container = pod_spec(manifest)["containers"][0]
    return [*(container.get("command") or ()), *(container.get("args") or ())]


def runs_ovnbridge(manifest: Mapping[str, Any]) -> bool:
    """Return whether a pod or a workload runs ovnbridge."""
    words = command_line(manifest)
    image_name = image_of(manifest).rpartition("/")[2]
    return words[:1] == ["ovnbridge"] or "ovnbridge.ovn" in words or image_name.startswith("ovnbridge")


def runs_network(manifest: Mapping[str, Any]) -> bool:
    """Return whether a pod or a workload runs Kube-OVN or ovnbridge."""
    has_script = any(word.startswith("/kube-ovn/") for word in command_line(manifest))
    return has_script or runs_ovnbridge(manifest) or _NETWORK_IMAGE.search(image_of(manifest)) is not None


def _is_part(manifest: Json, parts: Iterable[Part]) -> bool:
    return any(manifest["kind"] == kind.kind and name_of(manifest) == name for kind, name in parts)


@dataclass(frozen=True)
class Installation:
    """The network's objects, and the `foreign` ones that only have one of its names."""

    objects: list[Json]
    foreign: list[Json]

    def select(self, *parts: Part) -> list[Json]:
        """Return the objects of these kinds and names that exist, in the order of the arguments."""
        return [manifest for part in parts for manifest in self.objects if _is_part(manifest, [part])]

    def first(self, *parts: Part) -> Json | None:
        """Return the first of these objects that exists."""
        return next(iter(self.select(*parts)), None)

    def of_kind(self, *resources: Resource) -> list[Json]:
        """Return the objects of these kinds."""
        kinds = {resource.kind for resource in resources}
        return [manifest for manifest in self.objects if manifest["kind"] in kinds]

    @property
    def is_ovnbridge(self) -> bool:
        """Whether any workload runs ovnbridge."""
        return any(map(runs_ovnbridge, self.select(*WORKLOADS)))

    @property
    def version(self) -> str:
        """Kube-OVN's release, such as 1.14.41, or "" if no image's tag and no chart's label has it."""
        return next((found[1] for text in self._version_texts() if (found := _VERSION.search(text))), "")

    def _version_texts(self) -> Iterator[str]:
        workloads = self.select(CONTROLLER, AGENT, SWITCH)
        for workload in workloads:
            yield image_of(workload).partition("@")[0].rpartition("/")[2].partition(":")[2]
        for workload in workloads:
            yield annotations_of(workload).get("chart-version", "")
            yield labels_of(workload).get("app.kubernetes.io/version", "")


def minor_of(version: str) -> int:
    """Return the second number of a release of Kube-OVN. An unknown release counts as the newest."""
    return int(version.split(".")[1]) if version else NEWEST_MINOR


def too_old(version: str) -> str:
    """Say why a release of Kube-OVN cannot be taken over. Returns "" if it can, or if it is unknown."""
    if minor_of(version) >= _OLDEST_MINOR:
        return ""
    return f"Kube-OVN {version} is too old, because its rows have other forms. Upgrade it to 1.{_OLDEST_MINOR} first"


async def find(cluster: Cluster) -> Installation:
    """Read the installation in the cluster's namespace."""
    by_kind = await asyncio.gather(*(_named(cluster, kind) for kind in dict(NAMED)))
    named = Installation([manifest for objects in by_kind for manifest in objects], []).select(*NAMED)
    workloads = [manifest for manifest in named if _is_part(manifest, WORKLOADS)]
    others = [workload for workload in workloads if not runs_network(workload)]
    own_releases = {_release(workload) for workload in workloads if workload not in others}
    other_releases = set(map(_release, others)) - own_releases - {""}

    def is_foreign(manifest: Json) -> bool:
        if manifest in workloads:
            return manifest in others
        name = name_of(manifest).removeprefix("system:")
        return _release(manifest) in other_releases or any(name.startswith(name_of(other)) for other in others)

    definitions = await cluster.items(CUSTOM_RESOURCE_DEFINITION)
    objects = [definition for definition in definitions if definition["spec"]["group"] in _GROUPS]
    objects += [manifest for manifest in named if not is_foreign(manifest)]
    return Installation(objects, [manifest for manifest in named if is_foreign(manifest)])


async def find_workloads(cluster: Cluster) -> Installation:
    """Read only the installation's Deployments and DaemonSets, which needs no access to Secrets."""
    workloads = Installation([*await _named(cluster, DEPLOYMENT), *await _named(cluster, DAEMON_SET)], [])
    return Installation(list(filter(runs_network, workloads.select(*WORKLOADS))), [])


async def _named(cluster: Cluster, kind: Resource) -> list[Json]:
    """Return a kind's objects with the known names. Other Secrets and ConfigMaps can be large, and are not read."""
    names = [name for resource, name in NAMED if resource == kind]
    if kind in (SECRET, CONFIG_MAP):
        return list(filter(None, await asyncio.gather(*(cluster.find(kind, name) for name in names))))
    return [manifest for manifest in await cluster.items(kind) if name_of(manifest) in names]


def _release(manifest: Json) -> str:
    return annotations_of(manifest).get(RELEASE_NAME, "")


async def namespaces(connection: Connection) -> list[str]:
    """Return the namespaces that have a DaemonSet of node agents. Raises ApiError."""
    agents = await connection.list(DAEMON_SET, params={"fieldSelector": f"metadata.name={AGENT[1]}"})
    return sorted(agent["metadata"]["namespace"] for agent in agents["items"])


async def pods_of(cluster: Cluster, *parts: Part, node: str = "") -> list[Json]:
    """Return the pods of workloads. They are found by their names, so the workloads may be gone already."""
    pods = await cluster.items(POD, fieldSelector=f"spec.nodeName={node}" if node else "")
    return [pod for pod in pods if any(_is_pod_of(pod, part) for part in parts) and runs_network(pod)]


def _is_pod_of(pod: Json, part: Part) -> bool:
    kind, name = part
    prefix = pod["metadata"].get("generateName") or name_of(pod).rpartition("-")[0] + "-"
    if kind is DEPLOYMENT:
        return bool(prefix == f"{name}-{labels_of(pod).get('pod-template-hash')}-")
    return bool(prefix == f"{name}-")


def state_of(pod: Json) -> str:
    """Say why a pod is not Ready."""
    status = pod.get("status") or {}
    containers = [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]
    reasons = [container.get("state", {}).get("waiting", {}).get("reason") for container in containers]
    ending = "Terminating" if pod["metadata"].get("deletionTimestamp") else ""
    reason = ending or next(filter(None, reasons), "") or status.get("phase", "Pending")
    return f"pod {name_of(pod)} on {pod['spec'].get('nodeName') or 'no node'} is {reason} and not Ready"


async def unready(cluster: Cluster, *parts: Part, node: str = "") -> list[str]:
    """Describe what keeps workloads from having only Ready pods, and at least one. `node` selects one node's pods."""
    pods = await pods_of(cluster, *parts, node=node)
    if not pods:
        return [f"{parts[0][1]} has no pod{f' on {node}' if node else ''}"]
    return [state_of(pod) for pod in pods if not is_ready(pod)]


async def unready_control_plane(cluster: Cluster) -> list[str]:
    """Describe what keeps the databases and the controller from running. Each needs a pod of its own."""
    return [*await unready(cluster, *CENTRAL), *await unready(cluster, CONTROLLER)]
