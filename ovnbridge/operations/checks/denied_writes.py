"""The doctor's check for writes of ovn-controller that SB's RBAC has rejected. Only the node's log records them."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.names import abridged
from ovnbridge.model.resource import POD
from ovnbridge.operations.findings import Finding

_MINUTES: Final = 10
_LOG_QUERY: Final = {"sinceSeconds": str(_MINUTES * 60), "tailLines": "1000"}
_AT_ONCE: Final = 32
_DENIAL: Final = re.compile(r'RBAC rules for client .* prohibit .* table \\?"(\w+)')
_ACTIONS: Final = {
    "BFD": "check that kube-ovn-controller runs: it names the node that may write a session's status."
    " It repairs a rejection during a fail-over by itself",
    "Service_Monitor": "check that kube-ovn-controller runs: it names the node that may write a health check's status",
    "Chassis": "if the node was renamed, delete its chassis with `kubectl ko sbctl chassis-del`",
}
_OTHER_ACTION: Final = "read its log, `kubectl ko log ovs`: each rejection fails all writes of that transaction"


async def denied_writes(connection: Connection, namespace: str) -> list[Finding]:
    """Read the recent log of each running ovn-controller. Raises ApiError if the pods cannot be listed."""
    selector = {"labelSelector": "app=ovn-controller", "fieldSelector": "status.phase=Running"}
    pods = msgspec.json.decode(await connection.request("GET", POD.path(namespace), params=selector))["items"]
    room = asyncio.Semaphore(_AT_ONCE)
    findings: list[Finding] = []
    unread: dict[str, str] = {}

    async def examine(pod: Mapping[str, Any]) -> None:
        node = f"Node {pod['spec']['nodeName']}"
        path = f"{POD.path(namespace, pod['metadata']['name'])}/log"
        query = {**_LOG_QUERY, "container": pod["spec"]["containers"][0]["name"]}
        try:
            async with room:
                text = await connection.request("GET", path, params=query)
        except ApiError as error:
            unread[node] = error.message
            return
        if tables := sorted(set(_DENIAL.findall(text.decode(errors="replace")))):
            message = f"in the last {_MINUTES} minutes, SB's RBAC rejected its writes to {abridged(tables)}"
            findings.append(Finding("write-denied", "error", (node,), message, _ACTIONS.get(tables[0], _OTHER_ACTION)))

    await asyncio.gather(*map(examine, pods))
    if unread:
        message = f"the logs of their ovn-controllers cannot be read ({unread[min(unread)]})"
        action = "allow `get` on pods/log; until then a write that SB rejects goes unnoticed"
        findings.append(Finding("not-observed", "note", tuple(sorted(unread)), message, action))
    return sorted(findings, key=lambda finding: finding.objects)
