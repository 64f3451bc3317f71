"""Loads the state for a dry run from files: objects, an NB and an SB database. `live.py` reads a running cluster."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeAlias

import msgspec
import yaml

from ovnbridge.compile.lease import STICKY
from ovnbridge.compile.options import UNKNOWN_KINDS
from ovnbridge.compile.switches.dhcp import dhcp_key, row_key
from ovnbridge.compile.switches.status import DHCP_ROWS
from ovnbridge.compile.workloads.holder import STATEFUL_SET, VIRTUAL_MACHINE
from ovnbridge.compile.workloads.networks import NETWORKS
from ovnbridge.controller import NB_COLUMNS, SB_COLUMNS, ControllerState
from ovnbridge.engine.failures import DECODING
from ovnbridge.features import FEATURES
from ovnbridge.kube import kubectl_yaml
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.subnet import Subnet, SubnetStatus
from ovnbridge.model.resource import ENDPOINT_SLICE, SERVICE
from ovnbridge.operations.sources import manifests, validation
from ovnbridge.ovsdb.dumps import documents
from ovnbridge.ovsdb.file import NB_SCHEMA, SB_SCHEMA, FileDatabase
from ovnbridge.settings import FLAGS_VARIABLE

Json: TypeAlias = dict[str, Any]
_BY_KIND = {kind.resource.kind: (kind.resource, kind.type) for kind in FEATURES.kinds}
_BY_PLURAL = {kind.resource.plural: kind.resource.kind for kind in FEATURES.kinds}
_SUFFIXES = frozenset({".yaml", ".yml", ".json"})
_MAX_WARNINGS = 10
_KIND = re.compile(r'\bkind"?: *"?(\w+)')


FLAGS_TOO = (
    "A cluster's controller tells its own flags. With --from-dir, give those that matter, such as --default-cidr=…, "
    f"here or in ${FLAGS_VARIABLE}."
)
GIVE_SB = "give --sb"
"""The reason shown when OVN SB is not examined because its location is unknown."""


class InputError(Exception):
    """An input cannot be read. The message names the input and the reason."""


class Malformed(msgspec.Struct, frozen=True):
    """An object that cannot be decoded. `subject` is its kind and name."""

    subject: str
    message: str

    def __str__(self) -> str:
        return f"{self.subject}: {self.message}"


class Notes(msgspec.Struct):
    """Diagnostics from reading the inputs."""

    problems: list[Malformed] = []
    """Objects that cannot be decoded. A plan without them is unreliable."""
    warnings: list[str] = []
    """Descriptions of the inputs that were ignored."""
    unread: dict[str, int] = {}
    """Row counts of the non-empty NB tables that the controller does not monitor."""
    unseen: str = ""
    """Why OVN SB was not examined, or "" if it was."""
    manifests: bool = False
    """Whether the objects are an application's manifests rather than a cluster dump."""
    rejected: bool = False
    """Whether `problems` has an object that an API server would reject."""
    nb_problem: str = ""
    """Why OVN NB could not be read, if the state has an empty NB database in its place."""


def why(error: Exception) -> str:
    """Format a read error as one line, without the file name."""
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    if isinstance(error, yaml.MarkedYAMLError) and error.problem_mark is not None:
        mark = error.problem_mark
        return f"line {mark.line + 1}, column {mark.column + 1}: {error.problem}"
    return " ".join(str(error).split())


def read_objects(
    directory: Path,
    warn: Callable[[str], None],
    *,
    leave: Sequence[Path] = (),
    broken: Callable[[Path, str], None] | None = None,
) -> Iterator[Json]:
    """Yield the Kubernetes objects in a YAML or JSON file, or in all such files under a directory. Raises InputError.

    A document may be an object, a list (`List`, `PodList`, a plain array), or a map from plural names to objects. An
    empty list yields `{"kind": "…List"}`. `warn` is called for any other content. The files in `leave` are skipped.
    `broken` is called for a file that cannot be parsed; without `broken`, such a file is an error.
    """
    if not directory.exists():
        raise InputError(f"{directory}: no such directory")
    files = sorted(_files(directory, warn)) if directory.is_dir() else [directory]
    if not files:
        raise InputError(f"{directory}: no YAML or JSON files")
    for path in files:
        if any(path.samefile(left) for left in leave):
            continue
        if path.stem.lower() == "kustomization":
            warn(f"{path}: it is not applied; use the output of `kubectl kustomize`")
            continue
        try:
            parsed = list(_documents(path))
        except (yaml.YAMLError, OSError, ValueError) as error:
            if broken is None:
                raise InputError(f"{path}: {why(error)}") from error
            broken(path, why(error))
            continue
        warnings: list[str] = []
        for number, document in enumerate(parsed):
            place = f"{path}, document {number + 1}" if len(parsed) > 1 else str(path)
            yield from _objects(document, place, warnings.append)
        for warning in _few(warnings, str(path)):
            warn(warning)


def _few(warnings: Iterable[str], origin: str) -> list[str]:
    """Return the first distinct warnings about one file, and the number of the others."""
    distinct = list(dict.fromkeys(warnings))
    if len(distinct) <= _MAX_WARNINGS:
        return distinct
    return [*distinct[:_MAX_WARNINGS], f"{origin}: {len(distinct) - _MAX_WARNINGS} more entries of this file"]


def _files(directory: Path, warn: Callable[[str], None]) -> Iterator[Path]:
    for place, folders, names in os.walk(directory, onerror=lambda error: warn(f"{error.filename}: {why(error)}")):
        for name in sorted(folders):
            if name.startswith(".") or name == "node_modules" or Path(place, name).is_symlink():
                folders.remove(name)
                if name != ".git":
                    warn(f"{Path(place, name)}: hidden directories, linked ones and node_modules are not searched")
        paths = (Path(place, name) for name in names)
        yield from (path for path in paths if path.suffix.lower() in _SUFFIXES and path.is_file())


def _parse_warning(path: Path, reason: str) -> str:
    """Return the warning for a manifest that cannot be parsed.

    Raises InputError if it seems to define a relevant kind.
    """
    try:
        text = path.read_text(errors="replace")
    except OSError as error:
        raise InputError(f"{path}: {why(error)}") from error
    if "{{" in text:
        return f"{path}: a template; use the output of `helm template`"
    if {*_KIND.findall(text)} & {*_BY_KIND, "DaemonSet", "Job", "CronJob"}:
        raise InputError(f"{path}: {reason}")
    return f"{path}: {reason}"


def _documents(path: Path) -> Iterator[Any]:
    data = path.read_bytes()
    if path.suffix.lower() == ".json":
        try:
            yield from documents(data)
        except json.JSONDecodeError:
            pass  # it may be YAML; if not, the YAML error gives the position
        else:
            return
    yield from kubectl_yaml.load_all(data)


def _objects(document: Any, place: str, warn: Callable[[str], None], kind: str = "") -> Iterator[Json]:
    """Yield the objects of a document, also from lists. `kind` is assumed for those that have none."""
    if document is None:
        return  # an empty YAML document
    if isinstance(document, list):
        for entry in document:
            yield from _objects(entry, place, warn, kind)
    elif not isinstance(document, dict):
        warn(f"{place}: not a Kubernetes object: {str(document)[:60]!r}")
    elif isinstance(document.get("items"), list):
        yield from _objects_of_list(document, place, warn, kind)
    elif isinstance(document.get("metadata"), dict) and document["metadata"].get("name"):
        if document.get("kind"):
            yield document
        elif kind:
            yield {"kind": kind, **document}
        else:
            warn(f"{place}: an object without kind: {document['metadata']['name']}")
    elif document and "kind" not in document and all(isinstance(value, list | dict) for value in document.values()):
        yield from _objects_by_plural(document, place, warn)
    else:
        warn(f"{place}: not a Kubernetes object (it has no metadata.name)")


def _objects_of_list(document: Json, place: str, warn: Callable[[str], None], kind: str) -> Iterator[Json]:
    """Yield the items of a `List` or `PodList`. An empty list yields only its kind."""
    if not document["items"]:
        yield {"kind": document.get("kind")}
    item_kind = str(document.get("kind") or "").removesuffix("List") or kind
    yield from _objects(document["items"], place, warn, item_kind)


def _objects_by_plural(document: Json, place: str, warn: Callable[[str], None]) -> Iterator[Json]:
    """Yield the objects of a map from plural names, such as `pods`, to objects."""
    if not any(str(plural) in _BY_PLURAL for plural in document):
        warn = _once(warn)  # not objects at all, for example a JSON dump of NB
    for plural, entries in document.items():
        kind = _BY_PLURAL.get(str(plural), f"({plural})")
        if not entries:
            yield {"kind": f"{kind}List"}
        yield from _objects(entries, f"{place}, {plural}", _once(warn), kind)


def _once(warn: Callable[[str], None]) -> Callable[[str], None]:
    """Wrap `warn` so that only the first warning is passed on."""
    seen: list[str] = []

    def first(text: str) -> None:
        if not seen:
            seen.append(text)
            warn(text)

    return first


def read_manifests(path: Path) -> list[Json]:
    """Return the objects in one file. Raises InputError."""
    warnings: list[str] = []
    objects: list[Json] = []
    try:
        for document in _documents(path):
            objects += _objects(document, str(path), warnings.append)
    except (yaml.YAMLError, OSError, ValueError) as error:
        raise InputError(f"{path}: {why(error)}") from error
    if warnings or not objects:
        raise InputError("; ".join(_few(warnings, str(path))) or f"{path}: no Kubernetes objects")
    for manifest in objects:
        if "metadata" not in manifest:
            continue
        if reason := validation.rejection(manifest):
            raise InputError(f"{path}: {manifest['kind']} {manifest['metadata']['name']}: {reason}")
    return objects


def parse_manifests(data: bytes, origin: str) -> list[Json]:
    """Return the objects in YAML or JSON text, of any kind and without validation. Raises InputError."""
    warnings: list[str] = []
    objects: list[Json] = []
    try:
        for document in kubectl_yaml.load_all(data):
            objects += _objects(document, origin, warnings.append)
    except (yaml.YAMLError, ValueError) as error:
        raise InputError(f"{origin}: {why(error)}") from error
    if warnings:
        raise InputError("; ".join(_few(warnings, origin)))
    return [manifest for manifest in objects if "metadata" in manifest]


def feed_objects(state: ControllerState, objects: Iterable[Json]) -> list[Malformed]:
    """Put the objects of the kinds that the controller reads into the World. Returns those that cannot be decoded.

    If an object occurs twice, the copy from an API server (it has a uid) takes precedence over the manifest.
    """
    tables: dict[str, dict[str, Any]] = {kind: {} for kind in _BY_KIND}
    problems: list[Malformed] = []
    unknown = set(_BY_KIND)  # a dump may omit any kind; only an empty list proves that there are no objects
    for manifest in objects:
        unknown.discard(str(manifest.get("kind")).removesuffix("List"))
        entry = _BY_KIND.get(str(manifest.get("kind")))
        if entry is None or "metadata" not in manifest:
            continue
        resource, kind = entry
        group = str(manifest.get("apiVersion") or resource.api_version).rpartition("/")[0]
        if group != resource.group:
            continue  # another product's Subnet, Vpc, …
        try:
            value = convert(manifest, kind)
        except Exception as error:  # noqa: BLE001 - recorded
            state.world.failures.record(resource.kind, manifest["metadata"]["name"], DECODING, error)
            malformed = Malformed(f"{resource.kind} {manifest['metadata']['name']}", str(error))
            problems.append(malformed)
            continue
        known = tables[resource.kind].get(value.metadata.key)
        if known is None or value.metadata.uid or not known.metadata.uid:
            tables[resource.kind][value.metadata.key] = value
    for name, values in tables.items():
        state.source.replace(_BY_KIND[name][0], None if name in unknown else values)
    return problems


async def from_files(
    directory: Path,
    nb: Path | None,
    sb: Path | None = None,
    sb_columns: Mapping[str, Sequence[str]] = SB_COLUMNS,
    also: Callable[[Iterable[Json]], Iterable[Json]] = iter,
    namespace: str = "default",
) -> tuple[ControllerState, Notes]:
    """Load the state from object files and from databases in any format of `ovsdb/file.py`. Raises InputError.

    Without `nb`, the database is empty. Manifests are completed as if they were applied in `namespace`. `also` may add
    objects to those that were read.
    """
    database = await _read_database(nb, NB_COLUMNS, NB_SCHEMA) if nb is not None else FileDatabase.empty(NB_COLUMNS)
    southbound = await _read_database(sb, sb_columns, SB_SCHEMA) if sb is not None else None
    notes = Notes(unread=database.unread, unseen=GIVE_SB if southbound is None else "")
    broken: dict[Path, str] = {}
    leave = [path for path in (nb, sb) if path is not None]
    objects = list(read_objects(directory, notes.warnings.append, leave=leave, broken=broken.__setitem__))
    notes.manifests = not manifests.is_dump(objects)
    for path, reason in broken.items():
        if not objects or (nb is not None and not notes.manifests):  # an incomplete dump would plan deletions
            raise InputError(f"{path}: {reason}" if objects else _parse_warning(path, reason))
        notes.warnings.append(_parse_warning(path, reason))
    objects = list(_accepted(objects, notes))
    if notes.manifests or nb is None:
        objects = manifests.applied(objects, namespace, notes.warnings.append)
    state = ControllerState(database, southbound)
    database.publish()
    if southbound is not None:
        southbound.publish()
    notes.problems += feed_objects(state, also(objects))
    if not database.says_uuids:
        _take_uuids(state)
    if not notes.manifests:
        notes.warnings += held(state)
    if not notes.problems and not any(state.world.size(kind) for kind in _BY_KIND):
        ignored = "".join(f"; ignored: {warning}" for warning in notes.warnings[:5])
        kinds = ", ".join(_BY_KIND)
        raise InputError(f"{directory}: no objects of the kinds that the controller reads ({kinds}){ignored}")
    return state, notes


def _accepted(objects: Iterable[Json], notes: Notes) -> Iterator[Json]:
    """Yield the objects that an API server would accept, and add the others to the problems.

    An object with a uid comes from an API server, which may be a newer one. Of those, only a NetworkPolicy is checked,
    because users export one, edit it and then test it.
    """
    for candidate in objects:
        metadata = candidate.get("metadata")
        needs_check = metadata is not None and (not metadata.get("uid") or candidate["kind"] == "NetworkPolicy")
        reason = validation.rejection(candidate) if needs_check else None
        if reason:
            malformed = Malformed(f"{candidate['kind']} {candidate['metadata']['name']}", reason)
            notes.problems.append(malformed)
            notes.rejected = True
        else:
            yield candidate


async def _read_database(path: Path, columns: Mapping[str, Sequence[str]], stand_in: Path) -> FileDatabase:
    try:
        return await FileDatabase.read(path, columns, stand_in)
    except (OSError, ValueError) as error:
        raise InputError(f"{path}: {why(error)}") from error


def held(state: ControllerState) -> Iterator[str]:
    """Yield a warning for each group of rows that is preserved because the objects of a kind are unknown."""
    world = state.world
    kept = {world.get(STICKY, owner) for owner in world.keys(STICKY)}
    pods = (world.get("Pod", key) for key in world.keys("Pod"))
    networks = any(pod.metadata.annotation(NETWORKS) for pod in pods if pod)
    balanced = any(world.size(kind) for kind in (SERVICE.kind, ENDPOINT_SLICE.kind))
    for kinds, needed, effect in (
        ((STATEFUL_SET,), STATEFUL_SET in kept, "the addresses of their pods stay"),
        ((VIRTUAL_MACHINE, f"{VIRTUAL_MACHINE}Instance"), VIRTUAL_MACHINE in kept, "their addresses stay"),
        (("NetworkAttachmentDefinition",), networks, "networks that pods are attached to stay"),
        ((SERVICE.kind, ENDPOINT_SLICE.kind), balanced, "the VIPs of load balancers stay"),
    ):
        missing = [kind for kind in kinds if world.get(UNKNOWN_KINDS, kind)]
        if needed and missing:
            yield f"the absence of {', '.join(missing)} objects: {effect}"


def _take_uuids(state: ControllerState) -> None:
    """Assign existing DHCP rows the UUIDs in the subnets' statuses. This is for database dumps without UUIDs."""
    for name in list(state.world.keys("Subnet")):
        subnet = state.world.get("Subnet", name)
        status = subnet.status if isinstance(subnet, Subnet) else SubnetStatus()
        for version, uuid in ((4, status.dhcp_v4_options_uuid), (6, status.dhcp_v6_options_uuid)):
            row = dhcp_key(row_key(name, f"IPv{version}"))
            if uuid and state.world.get(DHCP_ROWS, row) is not None:
                state.world.put(DHCP_ROWS, row, uuid)
