"""Finds the network namespaces of a real node's pods in containerd's state, for `lab exec` and for probes."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import msgspec

from ovnbridge_lab.client import Object
from ovnbridge_lab.informer import key_of

_BUNDLES = "run/containerd/io.containerd.runtime.v2.task/k8s.io"
_ANNOTATION = "io.kubernetes.cri."


def sandboxes(node: str, root: Path, pods: Iterable[Object]) -> dict[str, dict[str, object]]:
    """Return the network namespace and addresses of each running pod that has its own. `root` is the machine's."""
    namespaces = _network_namespaces(root)
    found: dict[str, dict[str, object]] = {}
    for pod in pods:
        netns = namespaces.get(pod["metadata"]["uid"])
        addresses = [entry["ip"] for entry in (pod.get("status") or {}).get("podIPs") or ()]
        if netns and addresses:
            found[key_of(pod)] = {"node": node, "netns": netns, "addresses": addresses}
    return found


def _network_namespaces(root: Path) -> dict[str, str]:
    """Return each sandbox's network namespace by pod uid, as a path that also works outside the machine."""
    found = {}
    for path in (root / _BUNDLES).glob("*/config.json"):
        try:
            specification = msgspec.json.decode(path.read_bytes())
        except (OSError, ValueError):  # it is being removed or written
            continue
        annotations = specification.get("annotations") or {}
        if annotations.get(f"{_ANNOTATION}container-type") != "sandbox":
            continue
        for namespace in specification["linux"]["namespaces"]:
            if namespace["type"] == "network" and namespace.get("path"):
                relative = namespace["path"].replace("/var/run/", "/run/", 1).lstrip("/")
                found[annotations[f"{_ANNOTATION}sandbox-uid"]] = str(root / relative)
    return found
