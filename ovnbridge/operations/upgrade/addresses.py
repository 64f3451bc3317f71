"""The questions about addresses that the changes of several releases share."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ovnbridge.model import address
from ovnbridge.model.grants import EXTERNAL_IPS
from ovnbridge.model.kube import Namespace, Pod
from ovnbridge.model.names import annotation
from ovnbridge.node.compile import probes
from ovnbridge.operations.installation.changes import annotating
from ovnbridge.operations.installation.running import Running


def of_pod(pod: Pod) -> tuple[str, ...]:
    """Return the addresses of a pod's first interface. Its owner can edit them, so only valid ones count."""
    return tuple(filter(address.host_family, pod.metadata.annotation(annotation("ip_address")).split(",")))


def is_within(host: str, cidr_blocks: Iterable[str]) -> bool:
    """Return whether any of the blocks has an address."""
    return any(address.valid_and_contains(block, host) for block in cidr_blocks)


def granting(running: Running, namespace: str, hosts: Iterable[str]) -> str:
    """Return the command that adds addresses to a namespace's grant."""
    found = running.get(Namespace, namespace)
    if found is None:
        return ""
    return annotating(found, EXTERNAL_IPS, ",".join(filter(None, (found.metadata.annotation(EXTERNAL_IPS), *hosts))))


def pods_with_failing_probes(running: Running) -> Iterator[Pod]:
    """Yield the pods of custom VPCs that the new agent would not start, because of their probes."""
    for pod, agent in running.with_agents(filter(_has_probe, running.private_pods)):
        if probes.start_problem(agent, pod.metadata.key, of_pod(pod)):
            yield pod


def _has_probe(pod: Pod) -> bool:
    containers = (*(pod.spec.containers or ()), *(pod.spec.init_containers or ()))
    return any(one.startup_probe or one.readiness_probe or one.liveness_probe or one.lifecycle for one in containers)
