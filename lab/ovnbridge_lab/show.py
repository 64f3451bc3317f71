"""The output of `lab status` and `lab run`."""

from __future__ import annotations

import asyncio
import re
import time
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from ovnbridge.model.resource import (
    DAEMON_SET,
    DEPLOYMENT,
    JOB,
    NETWORK_POLICY,
    POD,
    SERVICE,
    STATEFUL_SET,
    SUBNET,
)
from ovnbridge_lab import flows
from ovnbridge_lab.client import Object
from ovnbridge_lab.due import Due
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt.objects import install
from ovnbridge_lab.kubevirt.show import show_migrations
from ovnbridge_lab.lab import Lab
from ovnbridge_lab.matrix import Matrix
from ovnbridge_lab.role_processes import network_flags
from ovnbridge_lab.show_nat import show_nat
from ovnbridge_lab.show_services import show_services

_POLL = 0.2
_MATRIX_LIMIT = 40


def status_text(status: dict[str, Any]) -> str:
    """Format the output of `lab status`."""
    options = status["options"]
    state = "up" if status["ready"] else "coming up"
    made_of = f"{options['nodes']} nodes, OVN {options['ovn']}, Kubernetes {options['kubernetes']}"
    lines = [f"lab {status['name']} is {state}: {made_of}"]
    if status["phases"]:
        lines.append("  phases: " + ", ".join(f"{name} {seconds:.2f} s" for name, seconds in status["phases"].items()))
    width = max((len(component["name"]) for component in status["components"]), default=0)
    for component in status["components"]:
        pid = component["pid"] or "-"
        lines.append(f"  {component['name']:<{width}}  {pid!s:>7}  {component['state']}")
    lines += [f"  FAILED {failure}" for failure in status["failures"]]
    return "\n".join(lines)


async def run_manifests(lab: Lab, files: Sequence[str], timeout: float) -> bool:
    """Apply manifests, wait for their workloads and print a report. Returns whether all are available and reachable."""
    started = time.monotonic()
    machines = any(map(_has_machines, files))
    if machines:
        await install(lab)
    for file in files:
        print(await lab.kubectl("apply", "-f", file), end="")
    waiting = await _wait(lab, timeout)
    print(f"\n{'everything is available' if not waiting else 'NOT available: ' + ', '.join(waiting)}", end=" ")
    print(f"after {time.monotonic() - started:.1f} s\n")
    print(await lab.kubectl("get", "nodes", "-o", "wide"))
    print(await lab.kubectl("get", "pods", "--all-namespaces", "-o", "wide"))
    print(await lab.kubectl("get", "services", "--all-namespaces"))
    if waiting:
        pods = [pod for pod in await lab.items(POD) if _not_ready(pod)]
        print(await lab.why(pods, timeout))
    reached = await _show_reach(lab)
    if machines:
        reached = await show_migrations(lab) and reached
    if flows.wanted(lab.options.controller_args):
        reached = await flows.show_flows(lab.kubeconfig, network_flags(lab.options)) and reached
    _show_words(await lab.words(), await lab.items(SERVICE))
    good = reached and not waiting
    verdict = "every workload is available and every pod reached" if good else "FAILED, see above"
    print(f"\n{verdict}; {time.monotonic() - started:.1f} s since the first manifest")
    return good


def _has_machines(file: str) -> bool:
    """Return whether a manifest has a VirtualMachine. kubectl reports a file that cannot be read."""
    try:
        return re.search(r"""kind["']?: *["']?VirtualMachine\b""", Path(file).read_text()) is not None
    except (OSError, UnicodeDecodeError):
        return False


async def _wait(lab: Lab, timeout: float) -> list[str]:
    """Wait for the workloads. Returns those that failed, or are unavailable at the timeout."""
    deadline = time.monotonic() + timeout
    while True:
        waiting: list[str] = []
        failed: list[str] = []
        for resource in (DEPLOYMENT, STATEFUL_SET, DAEMON_SET, JOB):
            for value in await lab.items(resource):
                if not _available(resource.kind, value):
                    hopeless = resource is JOB and _has(value.get("status") or {}, "Failed")
                    (failed if hopeless else waiting).append(f"{resource.kind} {value['metadata']['name']}")
        waiting += [f"Pod {pod['metadata']['name']}" for pod in await lab.items(POD) if _not_ready(pod)]
        if not waiting or time.monotonic() > deadline:
            return failed + waiting
        await asyncio.sleep(_POLL)


def _available(kind: str, value: Object) -> bool:
    spec, status = value["spec"], value.get("status") or {}
    if kind == "Job":
        return _has(status, "Complete")
    if (status.get("observedGeneration") or 0) < value["metadata"].get("generation", 1):
        return False
    if kind == "DaemonSet":
        return bool(status.get("numberAvailable", 0) >= status.get("desiredNumberScheduled", 0))
    wanted = spec.get("replicas", 1)
    return bool(status.get("availableReplicas", 0) >= wanted and status.get("updatedReplicas", 0) >= wanted)


def _has(status: Object, kind: str) -> bool:
    return any(found["type"] == kind and found["status"] == "True" for found in status.get("conditions") or ())


def _not_ready(pod: Object) -> bool:
    status = pod.get("status") or {}
    if pod["metadata"].get("deletionTimestamp") or status.get("phase") in {"Succeeded", "Failed"}:
        return False
    return not _has(status, "Ready")


async def _show_reach(lab: Lab) -> bool:
    """Probe all pairs with ping and TCP, and print the results. Returns whether every required probe succeeded."""
    pods = sorted(await lab.remote.sandboxes())
    if not pods:
        return True
    if len(pods) > _MATRIX_LIMIT:
        print(f"(no reachability: {len(pods)} pods, shown up to {_MATRIX_LIMIT})")
        return True
    due = Due(await lab.items(POD), await lab.items(SUBNET), await lab.items(NETWORK_POLICY))
    try:
        pings, connections = await lab.ping_matrix(pods), await _connections(lab, pods)
    except LabError as error:  # a pod has terminated in the meantime
        print(f"no reachability: {error}")
        return True
    good = True
    for what, matrix in (
        ("ping from each pod and node to each pod", pings),
        ("TCP from each pod and node to each pod's declared ports", connections),
    ):
        counted = due.counted(matrix)
        free = len(matrix.answers) - len(counted.due)
        print(f"{what}: {len(counted.failures)} of {len(counted.due)} without answer", end="")
        print(f"; {free} more need not answer (another VPC, a policy, a private subnet)" if free else "")
        if matrix.answers:
            print(counted.table())
        print()
        good = good and counted.ok
    return all([good, await show_services(lab, pods, due), await _show_egress(lab, pods, due), await show_nat(lab)])


async def _show_egress(lab: Lab, pods: list[str], due: Due) -> bool:
    """Send a request from one pod to the external host, and print the source address it sees. Returns success."""
    pod = next(filter(due.reaches_outside, pods), None)
    if pod is None or not lab.options.cni:
        return True
    namespace, _, name = pod.partition("/")
    own = await lab.kubectl("-n", namespace, "get", "pod", name, "-o", "jsonpath={.status.podIP}")
    hosts = [f"[{a}]" if ":" in a else a for a in lab.options.outside_addresses if (":" in a) == (":" in own)]
    if not hosts:
        return True
    seen = (await lab.exec(name, "curl", "-sgm3", hosts[0], namespace=namespace, check=False)).stdout.strip()
    result = f"it is seen there as {seen}" if seen else "no answer"
    print(f"\n{pod} ({own}) requests http://{hosts[0]} outside\n  {result}\n")
    return bool(seen)


async def _connections(lab: Lab, pods: list[str]) -> Matrix:
    """Connect to the TCP ports that pods declare. A pair succeeds if all its ports accept the connection."""
    ports: dict[int, list[str]] = defaultdict(list)
    for pod in await lab.items(POD):
        key = f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"
        for container in pod["spec"]["containers"]:
            for port in container.get("ports") or ():
                if key in pods and port.get("protocol", "TCP") == "TCP" and key not in ports[port["containerPort"]]:
                    ports[port["containerPort"]].append(key)
    answers: dict[tuple[str, str], bool] = {}
    for number, targets in sorted(ports.items()):
        for pair, answered in (await lab.ping_matrix(pods, tcp_port=number, targets=targets)).answers.items():
            answers[pair] = answers.get(pair, True) and answered
    return Matrix(answers)


def _show_words(words: dict[str, list[str]], services: list[Object]) -> None:
    """Print each message about what the lab simulates once, with the pods that it applies to."""
    pods = defaultdict(list)
    for pod, sentences in sorted(words.items()):
        for sentence in sentences:
            pods[sentence].append(pod.removeprefix("default/"))
    pending = [
        service["metadata"]["name"]
        for service in services
        if service["spec"].get("type") == "LoadBalancer"
        and not ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress")
    ]
    if pending:
        pods["no load balancer outside the cluster gives this Service an address"] = pending
    if not pods:
        return
    print("not as in a real cluster:")
    for sentence, names in pods.items():
        shown = ", ".join(names[:3]) + (f" and {len(names) - 3} more" if len(names) > 3 else "")
        print(f"  {sentence} ({shown})")
