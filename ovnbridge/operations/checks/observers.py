"""Collects the current observations of node agents, pingers and speakers, and the events of pods that do not start.

`observed.py` turns them into findings.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Iterator, Mapping
from typing import Any, Final, Literal

import aiohttp
import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.address import host_family, host_port
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import EVENT, POD
from ovnbridge.observe.http import Observation
from ovnbridge.operations.checks.observed import starting
from ovnbridge.operations.findings import Facts, Observer
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.sources.servers import probe_port

_SECONDS: Final = 8.0
"""Longer than an agent waits for its daemons."""
_CONNECT_SECONDS: Final = 2.0
_AT_ONCE: Final = 256
_AT_ONCE_BY_PROXY: Final = 48
_ROLES: Final[Mapping[str, tuple[Literal["pinger", "speaker"], int]]] = {
    "kube-ovn-pinger": ("pinger", 8080),
    "kube-ovn-speaker": ("speaker", 10667),
}
"""The role and the default port of the optional observers, by their label `app`."""
_REASONS: Final = ("PodNetworkWaiting", "PodNetworkConfigureFailed", "FailedCreatePodSandBox")
"""Reasons of the events in which the agent and the kubelet report a failed network set-up."""


async def observed(
    facts: Facts, connection: Connection, namespace: str, agent_port: int, *, through_api: bool = False
) -> Facts:
    """Add `observers` and `pod_warnings` to a snapshot. `agent_port` 0 skips all nodes. Raises InputError.

    `through_api` uses the API server's proxy, for a computer that has no route to the nodes and pods.
    """
    selector = {"labelSelector": "app in (kube-ovn-cni,kube-ovn-pinger,kube-ovn-speaker)"}
    try:
        listed = await connection.request("GET", POD.path(namespace), params=selector)
    except ApiError as error:
        raise InputError(f"the Kubernetes API: {error.message}") from error
    pods = msgspec.json.decode(listed)["items"]
    to_ask = _observers(facts, pods, agent_port) if agent_port else ()
    timeout = aiohttp.ClientTimeout(total=_SECONDS, sock_connect=_CONNECT_SECONDS)
    room = asyncio.Semaphore(_AT_ONCE_BY_PROXY if through_api else _AT_ONCE)
    async with aiohttp.ClientSession(timeout=timeout, connector=aiohttp.TCPConnector(limit=0)) as session:

        async def in_turn(observer: Observer) -> Observer:
            async with room:
                return await (_ask_by_proxy(connection, namespace, observer) if through_api else ask(session, observer))

        observers = await asyncio.gather(*map(in_turn, to_ask))
    warnings = await _pod_warnings(facts, connection)
    return msgspec.structs.replace(facts, observers=tuple(observers), pod_warnings=warnings)


def _observers(facts: Facts, pods: list[Mapping[str, Any]], agent_port: int) -> Iterator[Observer]:
    agents = {}
    for pod in pods:
        node = pod["spec"].get("nodeName", "")
        status = pod.get("status", {})
        if pod["metadata"]["labels"]["app"] == "kube-ovn-cni":
            agents[node] = (pod["metadata"]["name"], probe_port(pod) or agent_port)
        elif status.get("phase") == "Running" and status.get("podIP") and not pod["metadata"].get("deletionTimestamp"):
            role, usual_port = _ROLES[pod["metadata"]["labels"]["app"]]
            address = host_port(status["podIP"], probe_port(pod) or usual_port)
            yield Observer(role, node, address, pod=pod["metadata"]["name"])
    for name, node in sorted(facts.all("Node").items()):
        internal_ips = (entry.address for entry in node.status.addresses or () if entry.type == "InternalIP")
        host = next(filter(host_family, internal_ips), "")
        if host and node.metadata.annotation(annotation("chassis")):  # an agent has run there
            pod_name, port = agents.get(name, ("", agent_port))
            yield Observer("agent", name, host_port(host, port), pod=pod_name)


async def ask(session: aiohttp.ClientSession, observer: Observer) -> Observer:
    """Query an observer. Returns it with its observations, or with the reason why it did not answer."""
    for scheme in ("http", "https"):
        try:
            # The certificate is self-signed and cannot be verified. The request contains no secret.
            url = f"{scheme}://{observer.address}/observed"
            async with session.get(url, ssl=False, allow_redirects=False) as reply:
                reply.raise_for_status()
                observations = msgspec.json.decode(await reply.read(), type=tuple[Observation, ...])
                return msgspec.structs.replace(observer, observations=observations)
        except aiohttp.ClientResponseError as error:
            if error.status in (404, 405):
                return msgspec.structs.replace(observer, unknown="it runs an earlier release")
        except aiohttp.ClientConnectorError as error:
            if error.errno == errno.ECONNREFUSED:
                return msgspec.structs.replace(observer, refused=True)
            break
        except TimeoutError:
            break
        except (aiohttp.ClientError, msgspec.DecodeError):
            continue  # it may serve TLS
    return msgspec.structs.replace(observer, unknown="no answer")


async def page_by_proxy(connection: Connection, namespace: str, observer: Observer, path: str) -> bytes:
    """Get a page of an observer's pod through the API server, over HTTP or else HTTPS. Raises ApiError."""
    place = f"{observer.pod}:{observer.address.rpartition(':')[2]}/proxy/{path}"
    try:
        return await connection.request("GET", f"{POD.path(namespace)}/http:{place}", timeout=_SECONDS)
    except ApiError as plain:
        if plain.unreachable or plain.status in (401, 403, 404):
            raise
        return await connection.request("GET", f"{POD.path(namespace)}/https:{place}", timeout=_SECONDS)


async def _ask_by_proxy(connection: Connection, namespace: str, observer: Observer) -> Observer:
    if not observer.pod:
        return msgspec.structs.replace(observer, refused=True)
    try:
        page = await page_by_proxy(connection, namespace, observer, "observed")
        return msgspec.structs.replace(observer, observations=msgspec.json.decode(page, type=tuple[Observation, ...]))
    except msgspec.DecodeError:
        unknown = "its answer is invalid"
    except ApiError as error:
        if "connection refused" in error.message:
            return msgspec.structs.replace(observer, refused=True)
        forbidden = f"no permission: you need `get` on pods/proxy in namespace {namespace}"
        unknown = {401: forbidden, 403: forbidden, 404: "it runs an earlier release"}.get(error.status, "no answer")
    return msgspec.structs.replace(observer, unknown=unknown)


async def _pod_warnings(facts: Facts, connection: Connection) -> dict[str, str]:
    """Return the latest network warning of each pod that has not started."""
    waiting = {pod.metadata.uid: key for key, pod in starting(facts)}
    if not waiting:
        return {}
    events: list[Mapping[str, Any]] = []
    for reason in _REASONS:
        try:
            page = await connection.request("GET", EVENT.path(), params={"fieldSelector": f"reason={reason}"})
        except ApiError as error:
            raise InputError(f"events cannot be read: {error.message}") from error
        for event in msgspec.json.decode(page)["items"]:
            if event["involvedObject"].get("uid") in waiting:
                events.append(event)
    events.sort(key=lambda event: str(event.get("lastTimestamp") or event.get("eventTime") or ""))
    return {
        waiting[event["involvedObject"]["uid"]]: f"{event['reason']}: {event.get('message', '')}" for event in events
    }
