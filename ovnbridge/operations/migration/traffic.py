"""Tests a sample of the cluster's connections before and after a migration.

A DaemonSet with ovnbridge's image runs on each node for the whole migration. From the network namespaces of some
running pods, and from the node itself, it opens TCP connections to pods, Services and node ports, and closes them at
once. The applications' own pods are the sources, so the sample meets their VPCs, policies and NAT rules.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

import msgspec

from ovnbridge.model.resource import DAEMON_SET, NODE, POD, SERVICE
from ovnbridge.operations.installation import cleaner, parts, switches
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, identity, is_ready, key_of, name_of
from ovnbridge.operations.verify.sample import of_namespaces
from ovnbridge.probe.attempts import OPEN, SILENT

PROBE: Final = "ovnbridge-migration"
DIRECTORY: Final = "ovnbridge.io/migration-directory"
"""The DaemonSet's annotation that says where the migration's files are."""
_MAX_NODES: Final = 10
_MAX_SOURCES: Final = 10
"""Pods on each node."""
_MAX_TARGETS: Final = 20
"""Of each kind: pods, cluster IPs and node ports."""
_MAX_PORTS: Final = 4
"""Of each pod."""
_CLOSED_PORT: Final = 9
"""For a pod that declares no port. Its refusal shows that the packets pass."""
_TRIES: Final = 4
_Outcomes = dict[str, dict[str, str]]


class Target(msgspec.Struct, frozen=True):
    """A destination. `owner` is the UID of its pod or Service, and is empty for a host outside."""

    name: str
    address: str
    port: int
    owner: str = ""


class Baseline(msgspec.Struct):
    """The connections that were tried. `outcomes` has `open`, `refused` or `no answer` by source and target name."""

    sources: dict[str, list[str]] = {}
    """NAMESPACE/NAME of pods, by node."""
    targets: list[Target] = []
    outcomes: _Outcomes = {}

    @property
    def size(self) -> int:
        return sum(map(len, self.outcomes.values()))


async def start_probes(cluster: Cluster, agent: Json, directory: str) -> None:
    """Run the agent's image on each of its nodes. That also shows that each can pull it."""
    container = {
        "name": "probe",
        "image": parts.image_of(agent),
        "imagePullPolicy": parts.pod_spec(agent)["containers"][0].get("imagePullPolicy", "IfNotPresent"),
        "command": ["sleep", "infinity"],
        "volumeMounts": [
            {"name": "run", "mountPath": "/run/openvswitch"},
            {"name": "namespaces", "mountPath": "/run/netns", "mountPropagation": "HostToContainer"},
        ],
    }
    volumes = {"run": "/run/openvswitch", "namespaces": "/run/netns"}
    manifest = cleaner.node_daemon(PROBE, container, volumes, hostPID=True, **cleaner.placement(agent))
    manifest["metadata"] |= {"namespace": cluster.namespace, "annotations": {DIRECTORY: directory}}
    manifest["spec"]["updateStrategy"] = {"rollingUpdate": {"maxUnavailable": "100%"}}
    await cluster.put(manifest)

    async def remaining() -> list[str]:
        pods = await probe_pods(cluster)
        outdated = [pod for pod in pods if not is_ready(pod) or parts.image_of(pod) != container["image"]]
        return list(map(parts.state_of, outdated))

    goal = f"each node runs the image {container['image']}"
    await cluster.wait(goal, remaining)
    await cleaner.wait_until_ready(cluster, PROBE, goal)


async def probe_pods(cluster: Cluster) -> list[Json]:
    """Return the pods of the DaemonSet."""
    return await cluster.items(POD, labelSelector=f"app={PROBE}")


async def directory_in_use(cluster: Cluster) -> str:
    """Return the directory of the migration that is under way, or ""."""
    probes = await cluster.find(DAEMON_SET, PROBE)
    return annotations_of(probes).get(DIRECTORY, "") if probes else ""


async def stop_probes(cluster: Cluster) -> None:
    """Delete the DaemonSet."""
    await cluster.delete(*filter(None, [await cluster.find(DAEMON_SET, PROBE)]))


def _tcp_ports(ports: Iterable[Json] | None) -> list[Json]:
    return [port for port in ports or () if port.get("protocol", "TCP") == "TCP"]


def _pod_targets(pods: list[Json]) -> Iterator[Target]:
    for pod in of_namespaces(pods, _MAX_TARGETS):
        declared = [port for container in pod["spec"]["containers"] for port in _tcp_ports(container.get("ports"))]
        numbers = [port["containerPort"] for port in declared[:_MAX_PORTS]] or [_CLOSED_PORT]
        for entry, port in itertools.product(pod["status"].get("podIPs", ()), numbers):
            yield Target(f"pod {key_of(pod)} ({entry['ip']} port {port})", entry["ip"], port, pod["metadata"]["uid"])


def _service_targets(services: list[Json], node: Json) -> Iterator[Target]:
    served = [
        one for one in services if _tcp_ports(one["spec"].get("ports")) and one["spec"].get("clusterIP") != "None"
    ]
    for service in of_namespaces(served, _MAX_TARGETS):
        port = _tcp_ports(service["spec"]["ports"])[0]["port"]
        for address in service["spec"].get("clusterIPs", ()):
            yield Target(
                f"Service {key_of(service)} ({address} port {port})", address, port, service["metadata"]["uid"]
            )
    addresses = [entry["address"] for entry in node["status"].get("addresses", ()) if entry["type"] == "InternalIP"]
    published = [service for service in served if "nodePort" in _tcp_ports(service["spec"]["ports"])[0]]
    for service in of_namespaces(published, _MAX_TARGETS) if addresses else ():
        port = _tcp_ports(service["spec"]["ports"])[0]["nodePort"]
        name = f"node port {port} of Service {key_of(service)} on {name_of(node)}"
        yield Target(name, addresses[0], port, service["metadata"]["uid"])


async def baseline(cluster: Cluster, outside: Iterable[Target], first_node: str = "") -> Baseline:
    """Choose the sample and try it. The network's own pods and Services are left out, because they will change."""
    installation = await parts.find(cluster)
    own = set(map(identity, (*installation.objects, *await parts.pods_of(cluster, *parts.WORKLOADS))))
    pods = [
        pod for pod in await cluster.items(POD, "") if identity(pod) not in own and not pod["spec"].get("hostNetwork")
    ]
    pods = list(filter(is_ready, pods))
    services = [service for service in await cluster.items(SERVICE, "") if identity(service) not in own]
    nodes = sorted(await cluster.items(NODE), key=lambda node: (name_of(node) != first_node, name_of(node)))
    sample = Baseline(targets=[*_pod_targets(pods), *_service_targets(services, nodes[0]), *outside])
    for name in map(name_of, nodes[:_MAX_NODES]):
        local = of_namespaces((pod for pod in pods if pod["spec"].get("nodeName") == name), _MAX_SOURCES)
        sample.sources[name] = list(map(key_of, local))
    sample.outcomes = await _try(cluster, sample)
    # A round can overflow a server's backlog, or wait for ARP. Such a connection must not seem newly open later.
    for _ in range(_TRIES - 1):
        for source, outcomes in (await _try(cluster, sample, only=_silent(sample.outcomes))).items():
            sample.outcomes[source] |= outcomes
    return sample


async def unreached(cluster: Cluster, nodes: Iterable[str], targets: list[Target]) -> list[str]:
    """Try each target from these nodes themselves, and describe the connections that do not open."""
    outcomes = await _try(cluster, Baseline({node: [] for node in nodes}, targets))
    return sorted(
        f"from {source} to {target}"
        for source, by_target in outcomes.items()
        for target, outcome in by_target.items()
        if outcome != OPEN
    )


def _silent(outcomes: _Outcomes) -> dict[str, list[str]]:
    return {
        source: [target for target, outcome in by_target.items() if outcome == SILENT]
        for source, by_target in outcomes.items()
    }


async def _try(cluster: Cluster, sample: Baseline, only: Mapping[str, list[str]] | None = None) -> _Outcomes:
    """Try each target from each source. `only` limits that to some targets, by source."""
    targets = {target.name: (target.address, target.port) for target in sample.targets}

    async def from_node(pod: Json) -> _Outcomes:
        node = pod["spec"]["nodeName"]
        request = {"node": node, "pods": sample.sources[node], "targets": targets, "only": only}
        line = json.dumps(request).encode() + b"\n"
        return dict(json.loads(await cluster.run(pod, "python3", "-m", "ovnbridge.probe.sample", stdin=line)))

    pods = [pod for pod in await probe_pods(cluster) if is_ready(pod) and pod["spec"]["nodeName"] in sample.sources]
    by_node = await switches.on_each(pods, from_node)
    return {source: outcomes for results in by_node.values() for source, outcomes in results.items()}


def _differences(before: _Outcomes, after: _Outcomes) -> _Outcomes:
    return {
        source: {target: now for target, now in by_target.items() if before.get(source, {}).get(target, now) != now}
        for source, by_target in after.items()
    }


async def changes(cluster: Cluster, before: Baseline) -> list[str]:
    """Try the sample again, and describe each connection with another outcome. Deleted pods and Services do not count.

    A node that has just changed may need seconds to learn its neighbours, so a connection that is newly silent gets
    further tries. One that is newly open is reported at once.
    """
    existing = {one["metadata"]["uid"] for kind in (POD, SERVICE) for one in await cluster.items(kind, "")}
    targets = [target for target in before.targets if not target.owner or target.owner in existing]
    sample = Baseline(before.sources, targets)
    differences = _differences(before.outcomes, await _try(cluster, sample))
    for _ in range(_TRIES - 1):
        silent = _silent(differences)
        if not any(silent.values()):
            break
        for source, outcomes in (await _try(cluster, sample, only=silent)).items():
            differences[source] |= outcomes
    return [
        f"{source} to {target}: {before.outcomes[source][target]} before, {now} now"
        for source, by_target in sorted(_differences(before.outcomes, differences).items())
        for target, now in sorted(by_target.items())
    ]
