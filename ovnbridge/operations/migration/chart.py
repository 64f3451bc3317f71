"""Renders ovnbridge's chart with Helm, and checks the result against the running Kube-OVN."""

from __future__ import annotations

import asyncio
import shutil
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.retrying import RetryingConnection
from ovnbridge.model.resource import CONFIG_MAP
from ovnbridge.operations.installation import own_chart, parts
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, identity, labels_of, name_of, title
from ovnbridge.operations.installation.owners import Owners
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.migration import values
from ovnbridge.operations.sources.files import InputError, parse_manifests

RELEASE: Final = "ovnbridge"
_FIXED_FLAGS: Final = ("default-ls", "default-cidr", "cluster-router", "node-switch", "node-switch-cidr")
"""The flags that name existing rows and addresses, and so cannot change in a migration."""
_DATA_VOLUMES: Final = ((parts.CENTRAL, "host-config-ovn"), ((parts.SWITCH,), "host-config-openvswitch"))
_INSTALL_ORDER: Final = ("CustomResourceDefinition", "ServiceAccount", "ClusterRole", "Role")
"""The kinds that other objects refer to. Workloads come last."""


class Source(msgspec.Struct, frozen=True):
    """Where ovnbridge's objects come from: a file of `manifests`, or else a chart with an image and files of values."""

    manifests: str = ""
    chart: str = ""
    image: str = ""
    values: tuple[str, ...] = ()

    def helm_arguments(self, derived_values: Path) -> list[str]:
        """Return the chart and its values."""
        arguments = [
            self.chart or str(own_chart.directory()),
            *(f"--values={path}" for path in (derived_values, *self.values)),
        ]
        return [*arguments, f"--set-string=ovnbridge.image={self.image}"] if self.image else arguments

    def gets_release(self, owners: Owners) -> bool:
        """Return whether ovnbridge becomes a Helm release. It is installed in the way in which Kube-OVN was."""
        return bool(owners.releases) and not self.manifests


class Helm:
    """Runs Helm for the release in one cluster and namespace."""

    def __init__(self, program: str, kubeconfig: str, namespace: str) -> None:
        self._program = program
        self._options = [f"--namespace={namespace}", *([f"--kubeconfig={kubeconfig}"] if kubeconfig else ())]

    async def render(self, arguments: Sequence[str], kubernetes_version: str) -> list[Json]:
        """Return the objects of a chart. `arguments` are the chart and its values. Raises InputError."""
        text = await self._run("template", RELEASE, *arguments, f"--kube-version={kubernetes_version}")
        return parse_manifests(text, "the output of helm template")

    async def record(self, arguments: Sequence[str], connection: Connection | None = None) -> None:
        """Create the release of objects that exist already. Raises InputError."""
        words = ("upgrade", "--install", RELEASE, *arguments)
        if not isinstance(connection, RetryingConnection):
            await self._run(*words)
            return
        async with connection.proxy() as url:
            context = {"name": RELEASE, "context": {"cluster": RELEASE}}
            clusters = [{"name": RELEASE, "cluster": {"server": url}}]
            with tempfile.NamedTemporaryFile(buffering=0) as file:
                file.write(msgspec.json.encode({"clusters": clusters, "contexts": [context]}))
                await self._run(*words, f"--kubeconfig={file.name}", f"--kube-context={RELEASE}")

    async def _run(self, *words: str) -> bytes:
        if shutil.which(self._program) is None:
            raise InputError(
                f"{self._program} is not installed. Install Helm, or give the rendered chart as --manifests"
            )
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(self._program, *self._options, *words, stdout=pipe, stderr=pipe)
        output, errors = await process.communicate()
        if process.returncode:
            reasons = [line for line in errors.decode(errors="replace").splitlines() if "symbolic link" not in line]
            raise InputError(f"helm {words[0]}: {' '.join(reasons)}")
        return output


def to_install(rendered: Iterable[Json], installation: Installation, namespace: str, *, for_helm: bool) -> list[Json]:
    """Return the objects in the order of their creation. Existing ConfigMaps keep their settings and are left out.

    Helm adopts an existing object if it has the release's marks.
    """
    existing = {
        identity(one) for one in (*installation.objects, *installation.foreign) if one["kind"] == CONFIG_MAP.kind
    }
    objects = [manifest for manifest in rendered if identity(manifest) not in existing]
    for manifest in objects if for_helm else ():
        release = {parts.RELEASE_NAME: RELEASE, parts.RELEASE_NAMESPACE: namespace}
        manifest["metadata"]["annotations"] = {**annotations_of(manifest), **release}
        manifest["metadata"]["labels"] = {**labels_of(manifest), "app.kubernetes.io/managed-by": "Helm"}
    return in_order(objects)


def in_order(objects: Iterable[Json]) -> list[Json]:
    """Sort objects so that each finds what it refers to."""

    def rank(manifest: Json) -> int:
        if manifest["kind"] in _INSTALL_ORDER:
            return _INSTALL_ORDER.index(manifest["kind"])
        return len(_INSTALL_ORDER) + is_workload(manifest)

    return sorted(objects, key=rank)


def is_workload(manifest: Json) -> bool:
    """Return whether an object is a Deployment or a DaemonSet."""
    return manifest["kind"] in ("Deployment", "DaemonSet")


def contradictions(objects: list[Json], installation: Installation, namespace: str) -> Iterator[str]:
    """Yield the reasons why these objects cannot continue Kube-OVN's network."""
    new = Installation(objects, [])
    if not all(new.first(*group) for group in ((parts.CONTROLLER,), (parts.AGENT,), (parts.SWITCH,), parts.CENTRAL)):
        yield "The manifests lack the controller, the agents, ovs-ovn or ovn-central. Render the whole chart."
        return
    if (elsewhere := identity(new.select(parts.CONTROLLER)[0])[1]) != namespace:
        yield f"The manifests are for the namespace {elsewhere}, not for {namespace}."
    foreign = set(map(identity, installation.foreign))
    for manifest in objects:
        if identity(manifest) in foreign:
            yield f"{title(manifest)} belongs to another program. Turn off the part of the chart that has this name."
    old_flags, new_flags = (values.flags_of(one.select(parts.CONTROLLER)[0]) for one in (installation, new))
    for flag in _FIXED_FLAGS:
        if flag in old_flags and old_flags[flag] != new_flags.get(flag):
            yield f"The values change --{flag} from {old_flags[flag]} to {new_flags.get(flag)}. Keep it."
    old_tls, new_tls = (_uses_tls(one) for one in (installation, new))
    if old_tls != new_tls:
        yield "The values change ENABLE_SSL, so old nodes could not reach the databases. Change it after the migration."
    for workload, volume in _DATA_VOLUMES:
        path = values.host_paths(installation.select(*workload)[0]).get(volume)
        if path and path not in values.host_paths(new.select(*workload)[0]).values():
            yield f"The values move the database files of {workload[0][1]} away from {path}. Keep that directory."


def _uses_tls(installation: Installation) -> bool:
    return values.environment(installation.select(*parts.CENTRAL)[0]).get("ENABLE_SSL", "").lower() == "true"


async def rejections(cluster: Cluster, objects: Iterable[Json]) -> list[str]:
    """Send each object as a dry run, and return the API server's objections."""
    problems = []
    for manifest in objects:
        trial = manifest
        if is_workload(manifest):  # it will be recreated, so the old selector does not matter
            trial = {**manifest, "metadata": {**manifest["metadata"], "name": f"{name_of(manifest)}-trial"}}
        try:
            await cluster.put(trial, dry_run=True)
        except ApiError as error:
            if error.unreachable:
                raise
            problems.append(f"The API server rejects {title(manifest)}: {error.message}")
    return problems


async def apply(cluster: Cluster, manifest: Json, manager: str) -> None:
    """Make an object equal to its manifest, as if `manager` had always applied it on the server.

    The API server remembers who has set each field. If that stayed Kube-OVN's installer, the next `helm upgrade` or
    `kubectl apply --server-side` that changes such a field would end with a conflict.
    """
    stored = await cluster.put(manifest)
    entries = stored["metadata"].get("managedFields") or ()
    fields: Json = {}
    for entry in entries:
        if not entry.get("subresource"):
            fields = _union(fields, entry.get("fieldsV1") or {})
    if fields:
        applied = {"manager": manager, "operation": "Apply", "apiVersion": manifest["apiVersion"]}
        applied |= {"fieldsType": "FieldsV1", "fieldsV1": fields}
        kept = [entry for entry in entries if entry.get("subresource")]
        await cluster.patch(manifest, {"metadata": {"managedFields": [applied, *kept]}})


def _union(one: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
    return {key: _union(one.get(key, {}), other.get(key, {})) for key in one.keys() | other.keys()}
