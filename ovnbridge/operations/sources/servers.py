"""Reaches OVN's databases from a command, directly or through the API server.

**The problem.** Only the cluster's nodes may connect to the databases, and with a certificate. A laptop has neither.

**The invariant.** The same OVSDB client reads the same columns on both ways. Through the API server, a remote names a
pod, in which `in_pod.py` joins the client to a server, as `kubectl exec` would. OVN's own programs run in that pod too.

**Example.** `pod/ovn-central-x7k2p/nb` is the NB server of one Raft member. If the databases are in another cluster,
the pod is the controller's, and the remotes are its own.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from importlib.resources import files
from typing import Any, Final, NamedTuple, TypeAlias

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.execute import CommandFailed, Streams, attach, execute
from ovnbridge.model.resource import POD
from ovnbridge.operations.sources.api_server import ApiServer
from ovnbridge.operations.sources.files import InputError
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.transport import TlsFiles
from ovnbridge.pki.tls import DEFAULT_DIRECTORY
from ovnbridge.settings import comma_list

Pod: TypeAlias = Mapping[str, Any]
Program: TypeAlias = Callable[[str, Sequence[str]], Sequence[str]]
"""Returns a command line, for a remote and the TLS arguments that it needs."""
_TLS_IN_PODS: Final = TlsFiles(*(f"{DEFAULT_DIRECTORY}/{name}" for name in ("key", "cert", "cacert")))


@dataclass(frozen=True)
class Servers:
    """The remotes of both databases. This class connects to them itself."""

    nb: tuple[str, ...] = ()
    sb: tuple[str, ...] = ()
    tls: TlsFiles | None = None

    def client(self, name: str, remotes: Sequence[str], columns: Mapping[str, Sequence[str]]) -> Database:
        """Return a client that reads from any of some remotes."""
        return Database(name=name, remotes=remotes, columns=columns, leader_only=False, tls=self.tls)


class _Place(NamedTuple):
    pod: str
    container: str
    remote: str


class ThroughPods(Servers):
    """The remotes of both databases, and the pods of an installation that reach them."""

    def __init__(self, api: ApiServer, namespace: str, nb: Mapping[str, _Place], sb: Mapping[str, _Place]) -> None:
        super().__init__(tuple(nb), tuple(sb))
        self.api = api
        self.namespace = namespace
        self._places = {**nb, **sb}

    def client(self, name: str, remotes: Sequence[str], columns: Mapping[str, Sequence[str]]) -> Database:
        """Return a client that reads from any of some remotes."""
        return Database(name=name, remotes=remotes, columns=columns, leader_only=False, opener=self._open)

    async def _open(self, remote: str) -> Streams:
        place = self._places[remote]
        command = _in_pod("relay", place.remote)
        try:
            return await attach(self.api.connected(), self.namespace, place.pod, place.container, command)
        except (ApiError, CommandFailed, InputError) as error:
            raise OSError(self._reason(error)) from error

    async def output(self, remotes: Sequence[str], program: Program) -> bytes:
        """Run one of OVN's programs for the first remote with which it succeeds. Raises InputError."""
        failure = InputError(f"namespace {self.namespace} has no pod of ovn-central")
        for place in map(self._places.__getitem__, remotes):
            try:
                return await self._run(*place[:2], program(place.remote, _TLS_IN_PODS.arguments(place.remote)))
            except InputError as error:
                failure = error
        raise failure

    async def post(self, pod: Pod, port: int, path: str) -> str:
        """Send a request that a role accepts only from its own host, and return the reply. Raises InputError."""
        container = pod["spec"]["containers"][0]["name"]
        printed = await self._run(pod["metadata"]["name"], container, _in_pod("post", str(port), path))
        status, _, body = printed.decode(errors="replace").partition("\n")
        if status != "200":
            raise InputError(f"pod {pod['metadata']['name']}: {body.strip() or status}")
        return body

    async def pods(self, app: str, node: str = "") -> list[Pod]:
        """Return the pods of a component. Raises InputError."""
        async with self.api.connected() as connection:
            return await _pods(connection, self.namespace, app, node)

    async def _run(self, pod: str, container: str, command: Sequence[str]) -> bytes:
        async with self.api.connected() as connection:
            try:
                return await execute(connection, self.namespace, pod, container, command)
            except (ApiError, CommandFailed) as error:
                raise InputError(self._reason(error)) from error

    def _reason(self, error: Exception) -> str:
        if isinstance(error, ApiError) and error.status in (401, 403):
            return f"no permission: you need `get` and `create` on pods/exec in namespace {self.namespace}"
        return str(error)


@functools.cache
def _script() -> str:
    return files(__package__).joinpath("in_pod.py").read_text("utf-8").split('"""', 2)[2]


def _in_pod(*words: str) -> tuple[str, ...]:
    return "python3", "-c", _script(), *words


async def of_installation(api: ApiServer, namespace: str) -> ThroughPods:
    """Find the pods that reach the databases. There may be none. Raises InputError."""
    async with api.connected() as connection:
        members, controllers = await asyncio.gather(
            *(_pods(connection, namespace, app) for app in ("ovn-central", "kube-ovn-controller"))
        )
    nb, sb = (_of_members(members, kind) or _of_controller(controllers, kind) for kind in ("nb", "sb"))
    return ThroughPods(api, namespace, nb, sb)


async def _pods(connection: Connection, namespace: str, app: str, node: str = "") -> list[Pod]:
    """Running pods come first. A pod that has ended for good, as after an eviction, is left out."""
    selectors = {"labelSelector": f"app={app}", "fieldSelector": f"spec.nodeName={node}" if node else ""}
    try:
        pods = (await connection.list(POD, namespace, params=selectors))["items"] or ()
    except ApiError as error:
        raise InputError(f"the pods of {app} cannot be listed: {error.message}") from error
    by_phase = [(pod.get("status", {}).get("phase"), pod) for pod in pods]
    return [pod for wanted in ("Running", "Pending") for phase, pod in by_phase if phase == wanted]


def _of_members(pods: Sequence[Pod], kind: str) -> dict[str, _Place]:
    places = {}
    for pod in pods:
        name = pod["metadata"]["name"]
        containers = [container["name"] for container in pod["spec"]["containers"]]
        container = kind if kind in containers else containers[0]
        places[f"pod/{name}/{kind}"] = _Place(name, container, f"unix:/var/run/ovn/ovn{kind}_db.sock")
    return places


def _of_controller(pods: Sequence[Pod], kind: str) -> dict[str, _Place]:
    if not pods:
        return {}
    container = pods[0]["spec"]["containers"][0]
    variables = {entry["name"]: entry.get("value", "") for entry in container.get("env") or ()}
    remotes = comma_list(variables.get(f"OVN_{kind.upper()}_ADDR", ""))
    return {remote: _Place(pods[0]["metadata"]["name"], container["name"], remote) for remote in remotes}


def probe_port(pod: Pod) -> int:
    """Return the port of a pod's HTTP readiness probe, or 0."""
    probes = (container.get("readinessProbe", {}).get("httpGet", {}) for container in pod["spec"]["containers"])
    return next((probe["port"] for probe in probes if isinstance(probe.get("port"), int)), 0)
