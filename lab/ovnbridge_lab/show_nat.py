"""The part of `lab run` that tries the rules of NAT in OVN between the pods and the outside host."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

from ovnbridge.model import address
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import OVN_DNAT_RULE, OVN_FIP, OVN_SNAT_RULE, POD
from ovnbridge_lab.client import Object
from ovnbridge_lab.lab import Lab
from ovnbridge_lab.processes import SLOWDOWN

_PATIENCE = 15 * SLOWDOWN
_Probe = tuple[str, Callable[[], Awaitable[bool]]]


async def show_nat(lab: Lab) -> bool:
    """Print one line for each translation. Returns whether all rules are ready and all probes succeeded."""
    rules = {kind.kind: await lab.items(kind) for kind in (OVN_SNAT_RULE, OVN_FIP, OVN_DNAT_RULE)}
    if not any(rules.values()):
        return True
    print("NAT in OVN:")
    pods, good = await lab.items(POD), True
    floating = {(status["vpc"], ip) for rule in rules["OvnFip"] for status, _, ip in _translations(rule)}
    for kind, found in rules.items():
        for rule in found:
            name, status = f"{kind} {rule['metadata']['name']}", rule.get("status") or {}
            if not status.get("ready"):
                reasons = "; ".join(condition.get("message", "") for condition in status.get("conditions") or ())
                print(f"  {name} is NOT ready: {reasons}")
                good = False
                continue
            for text, probe in _probes(lab, kind, rule, pods, floating):
                works = await _retried(probe)
                print(f"  {name}: {text}: {'yes' if works else 'NO'}")
                good &= works
    return good


def _translations(rule: Object) -> Iterator[tuple[Object, str, str]]:
    """Yield the status, the external address and the internal address or CIDR of each family."""
    status = rule.get("status") or {}
    for family in ("v4", "v6"):
        if status.get(f"{family}Eip"):
            yield status, status[f"{family}Eip"], status.get(f"{family}Ip") or status[f"{family}IpCidr"]


def _probes(lab: Lab, kind: str, rule: Object, pods: list[Object], floating: set[tuple[str, str]]) -> Iterator[_Probe]:
    for status, external, internal in _translations(rule):
        if kind == "OvnDnatRule":
            if status["protocol"].lower() == "tcp":
                target = address.host_port(external, status["externalPort"])
                connect = ("timeout", "2", "bash", "-c", ': </dev/tcp/"$0"/"$1"', external, status["externalPort"])
                yield f"the outside host connects to {target}", partial(_succeeds, lab, connect)
            continue
        if kind == "OvnFip":
            yield f"the outside host pings {external}", partial(_succeeds, lab, ("ping", "-c1", "-W1", external))
        senders = (
            key
            for key, host in _addresses(pods, status["vpc"])
            if (host == internal or ("/" in internal and address.contains(internal, host)))
            and (kind == "OvnFip" or (status["vpc"], host) not in floating)
        )
        if pod := next(senders, ""):
            yield f"the outside host sees {pod} as {external}", partial(_seen_as, lab, pod, external)


def _addresses(pods: list[Object], vpc: str) -> Iterator[tuple[str, str]]:
    for pod in pods:
        meta = pod["metadata"]
        if (meta.get("annotations") or {}).get(annotation("logical_router")) == vpc:
            yield from ((f"{meta['namespace']}/{meta['name']}", one["ip"]) for one in pod["status"].get("podIPs") or ())


async def _succeeds(lab: Lab, command: tuple[str, ...]) -> bool:
    return (await lab.outside_exec(*command, check=False)).returncode == 0


async def _seen_as(lab: Lab, pod: str, external: str) -> bool:
    namespace, _, name = pod.partition("/")
    url = address.host_port(lab.options.outside_addresses[":" in external], 80)
    return (await lab.exec(name, "curl", "-sgm2", url, namespace=namespace, check=False)).stdout.strip() == external


async def _retried(probe: Callable[[], Awaitable[bool]]) -> bool:
    deadline = time.monotonic() + _PATIENCE
    while not await probe():
        if time.monotonic() > deadline:
            return False
        await asyncio.sleep(0.2)
    return True
