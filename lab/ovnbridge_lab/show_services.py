"""The Service checks of `lab run`: cluster IPs from pods and nodes, and node ports from the external host."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator

from ovnbridge.model.resource import ENDPOINT_SLICE, SERVICE
from ovnbridge_lab.client import Object
from ovnbridge_lab.due import Due
from ovnbridge_lab.lab import Lab
from ovnbridge_lab.machine import OUTSIDE
from ovnbridge_lab.matrix import Matrix


async def show_services(lab: Lab, pods: list[str], due: Due) -> bool:
    """Probe every port of every Service with endpoints, and print the results.

    Returns whether all required succeeded.
    """
    if not (lab.options.controller and lab.options.cni):
        return True  # no component implements Services
    served = await _served(lab)
    services = [service for service in await lab.items(SERVICE) if _name(service) in served]
    if not services:
        return True
    inside = due.counted_services(await _inside(lab, services, pods), served)
    outside = due.counted_services(await _outside(lab, services), served)
    _show("each pod and node to each Service", inside)
    if outside.answers:
        _show("outside to each node port", outside)
    await _show_requests(lab, services, pods)
    return inside.ok and outside.ok


def _show(way: str, found: Matrix) -> None:
    print(f"\nTCP from {way}: {len(found.failures)} of {len(found.due)} without answer")
    print(found.table())


async def _served(lab: Lab) -> dict[str, list[str]]:
    """Return the backend pods of each Service that has a ready endpoint."""
    served: defaultdict[str, list[str]] = defaultdict(list)
    for found in await lab.items(ENDPOINT_SLICE):
        meta = found["metadata"]
        service = (meta.get("labels") or {}).get("kubernetes.io/service-name")
        for endpoint in found.get("endpoints") or ():
            if service and (endpoint.get("conditions") or {}).get("ready", True):
                target = endpoint.get("targetRef") or {}
                pods = [f"{meta['namespace']}/{target['name']}"] if target.get("kind") == "Pod" else []
                served[f"{meta['namespace']}/{service}"] += pods
    return served


def _name(service: Object) -> str:
    return f"{service['metadata']['namespace']}/{service['metadata']['name']}"


def _ports(service: Object) -> Iterator[Object]:
    return (port for port in service["spec"].get("ports") or () if port.get("protocol", "TCP") == "TCP")


async def _inside(lab: Lab, services: list[Object], pods: list[str]) -> Matrix:
    sandboxes = await lab.remote.sandboxes()
    sources = {pod: sandboxes[pod]["netns"] for pod in pods if pod in sandboxes}
    sources |= {node: node for node in lab.node_names}
    aims: defaultdict[int, dict[str, str]] = defaultdict(dict)
    for service in services:
        for address in service["spec"].get("clusterIPs") or ():
            for port in _ports(service) if address != "None" else ():
                aims[port["port"]][address] = _name(service)
    return await _probe(lab, sources, aims)


async def _outside(lab: Lab, services: list[Object]) -> Matrix:
    """Probe node ports on every node. Those with policy Local are skipped: only some nodes serve them."""
    aims: defaultdict[int, dict[str, str]] = defaultdict(dict)
    for service in services:
        if service["spec"].get("externalTrafficPolicy") != "Local":
            for port in _ports(service):
                if number := port.get("nodePort"):
                    for index, node in enumerate(lab.node_names, 1):
                        aims[number][lab.options.node_addresses(index)[0]] = f"{_name(service)} at {node}:{number}"
    return await _probe(lab, {OUTSIDE: OUTSIDE}, aims)


async def _probe(lab: Lab, sources: dict[str, str], aims: dict[int, dict[str, str]]) -> Matrix:
    """Probe TCP ports. `aims` maps each port to its addresses, and each address to its name in the table."""
    answers: dict[tuple[str, str], bool] = {}
    for port, targets in sorted(aims.items()):
        request = {"sources": list(dict.fromkeys(sources.values())), "targets": list(targets), "port": port}
        found = await lab.remote.ask("/reach", request)
        for source, place in sources.items():
            for address, name in targets.items():
                answers[source, name] = answers.get((source, name), True) and address in found[place]
    return Matrix(answers)


async def _show_requests(lab: Lab, services: list[Object], pods: list[str]) -> None:
    """Send one HTTP request from a pod by Service name, and one from the external host, and print the responses."""
    service = min(services, key=lambda found: (found["spec"].get("type") in (None, "ClusterIP"), _name(found)))
    port = next(_ports(service), None)
    if port is None or not pods:
        return
    meta = service["metadata"]
    url = f"http://{meta['name']}.{meta['namespace']}:{port['port']}"
    namespace, _, pod = pods[0].partition("/")
    requests = [(pods[0], url, lab.exec(pod, "curl", "-sm3", url, namespace=namespace, check=False))]
    if number := port.get("nodePort"):
        url = f"http://{lab.options.node_addresses(1)[0]}:{number}"
        requests.append((OUTSIDE, url, lab.outside_exec("curl", "-sm3", url, check=False)))
    answers = await asyncio.gather(*(answer for _, _, answer in requests))
    for (who, url, _), answer in zip(requests, answers, strict=True):
        print(f"\n{who} requests {url}\n  {answer.stdout.strip()[:200] or '(no text)'}")
