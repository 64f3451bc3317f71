"""Performs the agent's writes to Kubernetes: events, the node of an IP object, and the Node's metadata and condition.

Events and IP object updates never delay a pod. They go through a bounded queue and are dropped if it is full. An event
is sent again until the API server answers, because many report a change that has also broken the connection.
"""

from __future__ import annotations

import asyncio
import datetime
import secrets
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, NamedTuple, Protocol

from ovnbridge.activity import Work
from ovnbridge.kube.connection import ApiError
from ovnbridge.model import tenant_names
from ovnbridge.model.crd.address import IP
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.names import LABEL_NODE_NAME, label_value
from ovnbridge.model.resource import EVENT, NODE, TENANT_NETWORK, VPC, Resource
from ovnbridge.model.resource import IP as IPS
from ovnbridge.model.tenant_objects import Owner
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff

log = logger(__name__)

COMPONENT: Final = "kube-ovn-cni"
_QUEUE: Final = 1000
_NODES_IN_PAGE: Final = 100
_WARNINGS_SECONDS: Final = 2.0


class Api(Protocol):
    """The part of `kube.connection.Connection` that this module uses."""

    async def create(self, resource: Resource, namespace: str, body: Mapping[str, Any]) -> dict[str, Any]:
        """Create an object."""

    async def list(
        self, resource: Resource, namespace: str = "", *, params: Mapping[str, str | int] | None = None
    ) -> dict[str, Any]:
        """List objects."""

    async def patch(
        self, resource: Resource, namespace: str, name: str, patch: Any, *, kind: Any = "merge", subresource: str = ""
    ) -> dict[str, Any]:
        """Patch an object."""


class _Job(NamedTuple):
    description: str
    work: Callable[[], Awaitable[Any]]


class Reporter:
    """Writes events and Node updates to the API server."""

    def __init__(self, api: Api, *, node_name: str, failures: tuple[type[Exception], ...]) -> None:
        """`failures` lists the exception types that `api` raises."""
        self._api = api
        self._node_name = node_name
        self._failures: tuple[type[Exception], ...] = (*failures, TimeoutError)
        self._jobs: asyncio.Queue[_Job] = asyncio.Queue(_QUEUE)
        self._work = Work("reporter", lambda: not self._jobs.empty())

    async def run(self) -> None:
        """Send the queued writes until cancelled."""
        while True:
            job = await self._jobs.get()
            try:
                await job.work()
            except self._failures as error:
                is_deleted_pod = isinstance(error, ApiError) and (error.namespace_ends or error.status == 404)
                report = log.debug if is_deleted_pod else log.warning
                report("write to Kubernetes failed", what=job.description, error=error)

    def _queue(self, description: str, work: Callable[[], Awaitable[Any]]) -> None:
        try:
            self._jobs.put_nowait(_Job(description, work))
        except asyncio.QueueFull:
            log.warning("write to Kubernetes dropped: the queue is full", what=description)

    def lease_used_here(self, lease: IP) -> None:
        """Queue an update of an IP object that names another node, as when a StatefulSet pod has moved."""
        if lease.spec.node_name != self._node_name:
            name = lease.metadata.name
            self._queue(f"lease {name}", lambda: self._place_lease(name, lease.spec.subnet))

    async def _place_lease(self, name: str, subnet: str) -> None:
        labels = {subnet: "", LABEL_NODE_NAME: label_value(self._node_name)}
        spec = {"nodeName": self._node_name, "attachIps": [], "attachSubnets": [], "attachMacs": []}
        await self._api.patch(IPS, "", name, {"metadata": {"labels": labels}, "spec": spec})

    def pod_event(self, namespace: str, pod: str, uid: str, *, kind: str, reason: str, message: str) -> None:
        """Queue an event about a pod; `kind` is Normal or Warning."""
        about = {"kind": "Pod", "namespace": namespace, "name": pod, "uid": uid}
        self._event(namespace, about, kind=kind, reason=reason, message=message)

    def node_event(self, *, reason: str, message: str) -> None:
        """Queue a Warning event about this node."""
        # the kubelet also uses the name as UID
        about = {"kind": "Node", "name": self._node_name, "uid": self._node_name}
        self._event("default", about, kind="Warning", reason=reason, message=message)

    def network_event(self, vpc: str, vpc_uid: str, owner: Owner | None, *, reason: str, message: str) -> None:
        """Queue a Warning event about a TenantNetwork, or about a Vpc that has none."""
        about = {"apiVersion": VPC.api_version, "kind": VPC.kind, "name": vpc, "uid": vpc_uid}
        if owner is not None:
            namespace, _, name = owner.key.partition("/")
            about = {"apiVersion": TENANT_NETWORK.api_version, "kind": TENANT_NETWORK.kind}
            about |= {"namespace": namespace, "name": name, "uid": owner.uid}
        self._event(about.get("namespace", "default"), about, kind="Warning", reason=reason, message=message)

    def _event(self, namespace: str, about: Mapping[str, str], *, kind: str, reason: str, message: str) -> None:
        now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        body = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": f"{about['name'][:220]}.{secrets.token_hex(8)}", "namespace": namespace},
            "involvedObject": {"apiVersion": "v1", **about},
            "type": kind,
            "reason": reason,
            "message": tenant_names.for_people(message)[:1024],
            "source": {"component": COMPONENT, "host": self._node_name},
            "reportingComponent": COMPONENT,
            "reportingInstance": self._node_name,
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
        }
        self._queue(f"event {reason} of {namespace}/{about['name']}", lambda: self._post(namespace, body))

    async def _post(self, namespace: str, event: Mapping[str, Any]) -> None:
        backoff = Backoff(first=0.2, longest=10.0)
        while True:
            try:
                await self._api.create(EVENT, namespace, event)
            except ApiError as error:
                if error.status == 409:  # An attempt without an answer has created it.
                    return
                if not error.unreachable:
                    raise
                await asyncio.sleep(backoff.next())
            else:
                return

    async def pod_warning(self, pod: Pod, *, of_kubelet: bool = False) -> str:
        """Return the latest Warning event of a pod, or "". It is the kubelet's, or of neither that nor this agent."""
        selector = f"involvedObject.uid={pod.metadata.uid},type=Warning"
        try:
            async with asyncio.timeout(_WARNINGS_SECONDS):
                events = await self._api.list(EVENT, pod.metadata.namespace, params={"fieldSelector": selector})
        except self._failures:
            return ""
        texts = [
            (str(item.get("lastTimestamp") or item.get("eventTime") or ""), f"{item.get('reason')}: {item['message']}")
            for item in events.get("items") or ()
            if item.get("message")
            and item.get("reportingComponent") != COMPONENT
            and (item.get("source") or {}).get("component") != COMPONENT
            and ((item.get("source") or {}).get("component") == "kubelet") == of_kubelet
            and (item.get("involvedObject") or {}).get("uid") == pod.metadata.uid
            and item.get("type") == "Warning"
        ]
        return max(texts)[1] if texts else ""

    async def node_annotation(self, node: str, name: str) -> str:
        """Return an annotation of another Node, or "" if it cannot be read."""
        params = {"fieldSelector": f"metadata.name={node}", "resourceVersion": "0"}
        try:
            nodes = (await self._api.list(NODE, params=params)).get("items")
        except self._failures:
            return ""
        annotations = nodes[0]["metadata"].get("annotations") if nodes else None
        return str((annotations or {}).get(name, ""))

    async def annotation_of_other_nodes(self, name: str) -> list[str] | None:
        """Return the values that the other Nodes have for an annotation, or None if they cannot be read."""
        values = []
        params: dict[str, str | int] = {"limit": _NODES_IN_PAGE}
        while True:
            try:
                page = await self._api.list(NODE, params=params)
            except self._failures as error:
                log.warning("nodes not listed", error=error)
                return None
            others = (node["metadata"] for node in page.get("items") or ())
            values += [(one.get("annotations") or {}).get(name) for one in others if one["name"] != self._node_name]
            params["continue"] = (page.get("metadata") or {}).get("continue", "")
            if not params["continue"]:
                return list(filter(None, values))

    async def annotate_node(self, values: Mapping[str, str | None]) -> bool:
        """Set annotations of this Node; None removes one. Return False on failure."""
        return await self._patch_node({"metadata": {"annotations": dict(values)}})

    async def mark_node(self, *, labels: Mapping[str, str | None], annotations: Mapping[str, str | None]) -> bool:
        """Set labels and annotations of this Node; None removes one. Return False on failure."""
        metadata = {"labels": dict(labels), "annotations": dict(annotations)}
        return await self._patch_node({"metadata": metadata})

    async def node_condition(self, node: Node, *, available: bool, reason: str, message: str) -> bool:
        """Set the NetworkUnavailable condition. Return False on failure."""
        return await self._condition(node, "NetworkUnavailable", not available, reason, message)

    async def set_condition(self, node: Node, name: str, problem: str) -> bool:
        """Make a condition true, with a problem as its message, or false. Return False on failure."""
        return await self._condition(node, name, bool(problem), name if problem else "Resolved", problem)

    async def _condition(self, node: Node, name: str, is_true: bool, reason: str, message: str) -> bool:
        now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        status = str(is_true)
        condition = {"type": name, "status": status, "reason": reason, "message": message, "lastHeartbeatTime": now}
        known = {condition.type: condition.status for condition in node.status.conditions or ()}
        if known.get(name) != status:
            condition["lastTransitionTime"] = now
        patch = {"status": {"conditions": [condition]}}
        return await self._patch_node(patch, subresource="status", kind="strategic")

    async def _patch_node(self, patch: Any, *, subresource: str = "", kind: str = "merge") -> bool:
        try:
            await self._api.patch(NODE, "", self._node_name, patch, kind=kind, subresource=subresource)
        except self._failures as error:
            log.warning("node not patched", node=self._node_name, error=error)
            return False
        return True
