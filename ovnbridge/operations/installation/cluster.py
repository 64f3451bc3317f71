"""The requests with which a command changes an installation. Each can be repeated after an interruption."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, Final, TypeAlias

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.execute import CommandFailed, execute
from ovnbridge.kube.permissions import is_unserved
from ovnbridge.model.resource import Resource

Json: TypeAlias = dict[str, Any]
FAILURES: Final = (ApiError, CommandFailed, TimeoutError)
"""What the methods of `Cluster` raise."""
_PAGE: Final = 500
_POLL_SECONDS: Final = 0.5
_REPORT_SECONDS: Final = 15.0
_CONFLICT_TRIES: Final = 5


def name_of(manifest: Mapping[str, Any]) -> str:
    """Return an object's name."""
    return str(manifest["metadata"]["name"])


def identity(manifest: Mapping[str, Any]) -> tuple[str, str, str]:
    """Return an object's kind, namespace and name."""
    return manifest["kind"], manifest["metadata"].get("namespace") or "", name_of(manifest)


def key_of(manifest: Mapping[str, Any]) -> str:
    """Return NAMESPACE/NAME, or the name of an object without a namespace."""
    return "/".join(filter(None, identity(manifest)[1:]))


def title(manifest: Mapping[str, Any]) -> str:
    """Return an object's kind and name, for a message."""
    return f"{manifest['kind']} {name_of(manifest)}"


def labels_of(manifest: Mapping[str, Any]) -> dict[str, str]:
    """Return an object's labels."""
    return dict(manifest["metadata"].get("labels") or {})


def annotations_of(manifest: Mapping[str, Any]) -> dict[str, str]:
    """Return an object's annotations."""
    return dict(manifest["metadata"].get("annotations") or {})


def is_ready(manifest: Mapping[str, Any]) -> bool:
    """Return whether a pod or a node is Ready, and is not being deleted."""
    conditions = (manifest.get("status") or {}).get("conditions") or ()
    ready = any(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)
    return ready and not manifest["metadata"].get("deletionTimestamp")


def is_running(pod: Mapping[str, Any]) -> bool:
    """Return whether a pod has started, and is not being deleted."""
    return (pod.get("status") or {}).get("phase") == "Running" and not pod["metadata"].get("deletionTimestamp")


class Cluster:
    """The API server, and the namespace of the installation. `patience` is the longest wait, in seconds."""

    def __init__(self, connection: Connection, namespace: str, patience: float = 120.0) -> None:
        self.connection = connection
        self.namespace = namespace
        self.patience = patience
        self.report: Callable[[str], None] = lambda line: None
        """Gets each line of progress."""
        self._resources: dict[tuple[str, str], Resource] = {}

    async def version(self) -> str:
        """Return the release of Kubernetes, such as `v1.34.3+k3s1`."""
        return str(msgspec.json.decode(await self.connection.request("GET", "/version"))["gitVersion"])

    async def minor_version(self) -> int:
        """Return the second number of that release."""
        return int((await self.version()).split(".")[1])

    async def find(self, resource: Resource, name: str, namespace: str | None = None) -> Json | None:
        """Return an object, or None if it or its kind does not exist."""
        try:
            found = await self.connection.get(resource, self._place(resource, namespace), name)
        except ApiError as error:
            await self._raise_unless_absent(error, "get", resource)
            return None
        return self._typed(resource, found)

    async def items(self, resource: Resource, namespace: str | None = None, **selectors: str) -> list[Json]:
        """Return a kind's objects, or none if the kind does not exist. The namespace "" means all namespaces."""
        items: list[Json] = []
        params: dict[str, str | int] = {**selectors, "limit": _PAGE}
        while True:
            try:
                page = await self.connection.list(resource, self._place(resource, namespace), params=params)
            except ApiError as error:
                await self._raise_unless_absent(error, "list", resource)
                return []
            items += [self._typed(resource, item) for item in page["items"] or ()]
            params["continue"] = page["metadata"].get("continue", "")
            if not params["continue"]:
                return items

    async def _raise_unless_absent(self, error: ApiError, verb: str, resource: Resource) -> None:
        if error.status == 404 or (error.status == 403 and await is_unserved(self.connection, resource)):
            return
        if error.status == 403:
            name = ".".join(filter(None, (resource.plural, resource.group)))
            raise ApiError(403, "Forbidden", f"you need `{verb}` on {name}: {error.message}") from error
        raise error

    async def current(self, manifest: Json) -> Json | None:
        """Return the stored object that has a manifest's kind and name."""
        resource = await self.resource_of(manifest)
        return await self.find(resource, name_of(manifest), manifest["metadata"].get("namespace"))

    async def patch(self, manifest: Json, changes: Json) -> None:
        """Apply a merge patch to an object, if it still exists."""
        resource = await self.resource_of(manifest)
        place = self._place(resource, manifest["metadata"].get("namespace"))
        await _unless_gone(self.connection.patch(resource, place, name_of(manifest), changes))

    async def delete(self, *manifests: Json, propagation: str = "Background") -> None:
        """Delete the objects that still exist."""
        for manifest in manifests:
            resource = await self.resource_of(manifest)
            place = self._place(resource, manifest["metadata"].get("namespace"))
            await _unless_gone(self.connection.delete(resource, place, name_of(manifest), propagation=propagation))

    async def put(self, manifest: Json, *, dry_run: bool = False) -> Json:
        """Create an object, or replace it as a whole, and return what is stored.

        A patch would keep each field that the manifest omits, such as `automountServiceAccountToken: false`. A deletion
        would lose a Service's address, and would invalidate the tokens of a ServiceAccount's running pods.
        """
        resource = await self.resource_of(manifest)
        place = self._place(resource, manifest["metadata"].get("namespace"))
        params = {"dryRun": "All"} if dry_run else None
        tries = 0
        while True:
            stored = await self.current(manifest)
            method = "PUT" if stored else "POST"
            path = resource.path(place, name_of(manifest) if stored else "")
            version = {"resourceVersion": stored["metadata"]["resourceVersion"]} if stored else {}
            body = msgspec.json.encode({**manifest, "metadata": {**manifest["metadata"], **version}})
            try:
                reply = await self.connection.request(method, path, params=params, body=body)
            except ApiError as error:
                tries += 1
                if error.status != 409 or tries == _CONFLICT_TRIES:  # a controller may write the status meanwhile
                    raise
            else:
                return self._typed(resource, msgspec.json.decode(reply))

    async def resource_of(self, manifest: Mapping[str, Any]) -> Resource:
        """Return the resource that serves an object's kind."""
        api_version = manifest["apiVersion"]
        key = (api_version, manifest["kind"])
        if key not in self._resources:
            group, _, version = api_version.rpartition("/")
            path = f"/apis/{api_version}" if group else f"/api/{version}"
            for entry in msgspec.json.decode(await self.connection.request("GET", path))["resources"]:
                if "/" not in entry["name"]:
                    served = Resource(group, version, entry["name"], entry["kind"], entry["namespaced"])
                    self._resources[api_version, served.kind] = served
        if key not in self._resources:
            raise ApiError(404, "NotFound", f"the cluster has no kind {manifest['kind']} in {api_version}")
        return self._resources[key]

    async def run(self, pod: Json, *command: str, stdin: bytes = b"") -> bytes:
        """Run a command in a pod's first container, and return its output."""
        container = pod["spec"]["containers"][0]["name"]
        namespace = pod["metadata"]["namespace"]
        try:
            return await execute(self.connection, namespace, name_of(pod), container, command, stdin=stdin)
        except ApiError as error:
            if error.status != 403:
                raise
            needed = f"you need `get` and `create` on pods/exec in namespace {namespace}"
            raise ApiError(403, "Forbidden", needed) from error

    async def wait(self, goal: str, remaining: Callable[[], Awaitable[Iterable[str]]]) -> None:
        """Poll until `remaining` returns nothing. The TimeoutError says what it has returned last."""
        deadline = time.monotonic() + self.patience
        reported = time.monotonic()
        while True:
            try:
                obstacles = list(await remaining())
            except (ApiError, CommandFailed) as error:  # pods restart, and an API server may too
                obstacles = [str(error)]
            if not obstacles:
                return
            detail = "; ".join(obstacles[:3])
            if time.monotonic() - reported > _REPORT_SECONDS:
                self.report(f"  waiting until {goal}: {detail}")
                reported = time.monotonic()
            if time.monotonic() > deadline:
                raise TimeoutError(f"timed out after {self.patience:g} s waiting until {goal}: {detail}")
            await asyncio.sleep(_POLL_SECONDS)

    def _place(self, resource: Resource, namespace: str | None) -> str:
        if not resource.namespaced:
            return ""
        return self.namespace if namespace is None else namespace

    def _typed(self, resource: Resource, manifest: Json) -> Json:
        """Add the kind, which the items of a list lack."""
        self._resources[resource.api_version, resource.kind] = resource
        return {**manifest, "apiVersion": resource.api_version, "kind": resource.kind}


async def _unless_gone(request: Awaitable[object]) -> None:
    try:
        await request
    except ApiError as error:
        if error.status != 404:
            raise
