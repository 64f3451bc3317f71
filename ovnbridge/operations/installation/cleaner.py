"""The DaemonSet that removes ovnbridge's state from each node."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterable, Mapping
from typing import Any, Final

from ovnbridge.model.resource import DAEMON_SET
from ovnbridge.node.ipsec.keys import KEYS
from ovnbridge.operations.installation.cluster import Cluster, Json
from ovnbridge.operations.installation.parts import pod_spec

CLEANER: Final = "ovnbridge-uninstall"
KEEP_PODS: Final = "--keep-pods"
_MOUNTS: Final = {
    "/etc/openvswitch": "configuration",
    "/etc/ovn": "databases",
    os.fspath(KEYS): "keys",
    **dict.fromkeys(("/host/etc/cni/net.d", "/etc/cni/net.d", "/host/net.d"), "net-d"),
    **dict.fromkeys(("/host/opt/cni/bin", "/opt/cni/bin", "/host/bin"), "plug-ins"),
}
"""The cleaner's volume for each path at which a container of ovnbridge or Kube-OVN mounts a directory of the host."""
_HAS_KUBE_OVNS_RULES: Final = (
    "{ ipset list -t ovn40subnets; ipset list -t ovn60subnets; } 2> /dev/null | grep -q '^References: [1-9]'"
)
"""True when a rule uses Kube-OVN's set of subnets. Without the rules of either project, pods would have no egress."""
_HAS_OWN_AGENT: Final = "grep -qs '[-]-role=cni' /proc/[0-9]*/cmdline"
"""True when ovnbridge was installed again. The brackets keep the pattern from matching this command."""


def host_directories(workloads: Iterable[Json]) -> dict[str, str]:
    """Return the host directories that workloads mount, by the cleaner's volume names."""
    directories: dict[str, str] = {}
    for pod in map(pod_spec, workloads):
        volumes = pod.get("volumes", ())
        paths = {volume["name"]: volume["hostPath"]["path"] for volume in volumes if "hostPath" in volume}
        for container in pod["containers"]:
            for mount in container.get("volumeMounts", ()):
                if mount["mountPath"] in _MOUNTS and mount["name"] in paths:
                    directories[_MOUNTS[mount["mountPath"]]] = paths[mount["name"]]
    return directories


def node_daemon(name: str, container: Json, volumes: Mapping[str, str], **pod_fields: Any) -> Json:
    """Return a DaemonSet with a privileged container in the host network of every node. `volumes` are host paths."""
    labels = {"app": name}
    pod = {
        "hostNetwork": True,
        "tolerations": [{"operator": "Exists"}],
        "automountServiceAccountToken": False,
        "terminationGracePeriodSeconds": 0,
        "containers": [{**container, "securityContext": {"privileged": True}}],
        "volumes": [
            {"name": volume, "hostPath": {"path": path, "type": "DirectoryOrCreate"}}
            for volume, path in volumes.items()
        ],
        **pod_fields,
    }
    return {
        "apiVersion": DAEMON_SET.api_version,
        "kind": DAEMON_SET.kind,
        "metadata": {"name": name, "labels": labels},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    }


def placement(workload: Json) -> Json:
    """Return the fields with which another pod gets a workload's image, on the same nodes."""
    pod = pod_spec(workload)
    return {field: pod[field] for field in ("imagePullSecrets", "nodeSelector") if field in pod}


def cleaner(image: str, *options: str, directories: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Return a DaemonSet that cleans each node and then becomes ready. `options` are passed to `uninstall --node`.

    `directories` replace the default host directories, by volume name. With `--keep-pods`, a pod first waits for the
    rules of Kube-OVN's agent. If ovnbridge's agent returns instead, nothing is to be cleaned.
    """
    directories = directories or {}
    origin = posixpath.dirname(directories.get("configuration", "/etc/origin/openvswitch"))  # /etc may be read-only
    places = {
        "run": "/run/openvswitch",
        "configuration": "/etc/origin/openvswitch",
        "databases": f"{origin}/ovn",
        "keys": f"{origin}/ovs_ipsec_keys",
        "net-d": "/etc/cni/net.d",
        "plug-ins": "/opt/cni/bin",
        **directories,
    }
    inside = {
        **places,
        "configuration": "/etc/openvswitch",
        "databases": "/etc/ovn",
        "keys": os.fspath(KEYS),
        "net-d": "/host/net.d",
        "plug-ins": "/host/bin",
    }
    clean = " ".join(("ovnbridge uninstall --node --cni-conf-dir=/host/net.d --cni-bin-dir=/host/bin", *options))
    steps = [clean, "touch /tmp/clean", "exec sleep infinity"]
    if KEEP_PODS in options:
        wait = f"until {_HAS_OWN_AGENT} || {_HAS_KUBE_OVNS_RULES}; do sleep 1; done"
        steps[:1] = [wait, f"{{ {_HAS_OWN_AGENT} || {clean}; }}"]
    container = {
        "name": "clean",
        "image": image,
        "command": ["sh", "-c", " && ".join(steps)],
        "readinessProbe": {"exec": {"command": ["test", "-e", "/tmp/clean"]}, "periodSeconds": 1},
        "volumeMounts": [{"name": name, "mountPath": path} for name, path in inside.items()],
    }
    return node_daemon(CLEANER, container, places, hostPID=True)


async def wait_until_ready(cluster: Cluster, name: str, goal: str) -> None:
    """Wait until a DaemonSet has a Ready pod on each of its nodes."""

    async def remaining() -> list[str]:
        status = (await cluster.connection.get(DAEMON_SET, cluster.namespace, name)).get("status") or {}
        wanted = status.get("desiredNumberScheduled", 0)
        ready = status.get("numberReady", 0)
        if "observedGeneration" in status and ready >= wanted > 0:
            return []
        return [f"{ready} of {wanted} are Ready in `kubectl -n {cluster.namespace} get pod -l app={name} -o wide`"]

    await cluster.wait(goal, remaining)
