"""Finds what the Kube-OVN of a rollback would lose, or read differently. Pure.

**The problem.** Users go on working under ovnbridge, which has the fields of Kube-OVN 1.17 and more. The API server
drops what the restored CRDs lack, and an older controller ignores what it does not know. Neither reports that.

**The invariant.** Kube-OVN gets only what it is known to handle: what its saved CRDs have, and before 1.17, what an
object of this cluster had while it ran. Anything else is a `Loss`, which blocks the rollback until it is accepted.

**Example.** An allow rule of a SecurityGroup has `localAddress`, which the CRD of 1.13 lacks. The rule would allow
more, so it is a loss with the consequence `fields`. With `--accept=fields`, `closing.py` removes the rule.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from typing import Any, Final, NamedTuple

import jsonschema

from ovnbridge.model import inputs
from ovnbridge.model.crd.kinds import ALL_KINDS, KINDS
from ovnbridge.model.crd.schema import object_schema
from ovnbridge.model.public_objects import HOLDER, HOLDER_UID
from ovnbridge.model.tenant_objects import OWNER, OWNER_UID
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Json, annotations_of, identity, key_of, labels_of
from ovnbridge.operations.migration import own_marks

TENANTS: Final = "tenants"
UNKNOWN_KINDS: Final = "kinds"
FIELDS: Final = "fields"
ANNOTATIONS: Final = "annotations"
UNTRIED: Final = "untried"
ADMIN_POLICIES: Final = "admin-policies"
CLOSED: Final = (TENANTS, UNKNOWN_KINDS, FIELDS, ANNOTATIONS, UNTRIED)
"""The consequences that `--accept=all` means. Kube-OVN has no object that could replace an admin policy."""
CONSEQUENCES: Final = (*CLOSED, ADMIN_POLICIES)
DEFAULT_SUBNET: Final = "spec.defaultSubnet"

_TENANT_KINDS: Final = ("TenantNetwork", "PublicAddress", "TenantVPN")
_WITHOUT_EFFECT: Final = ("NetworkClass", "NodeMessage")
"""These act only through other objects."""
_RECORDS: Final = ("IP",)
"""Both controllers write these, and in the same form."""
_POLICIES_SINCE: Final = {"AdminNetworkPolicy": 13, "BaselineAdminNetworkPolicy": 13, "ClusterNetworkPolicy": 15}
_OF_KUBE_OVN: Final = ("ovn.", "PROVIDER.", "NETWORK.")
_PLACEHOLDER: Final = re.compile("PROVIDER|NETWORK|NIC")


class Loss(NamedTuple):
    """An object, and its fields or annotations that are concerned. Without `names`, the whole object is."""

    consequence: str
    kind: str
    key: str
    effect: str
    names: tuple[str, ...] = ()


@dataclass(frozen=True)
class Release:
    """The saved Kube-OVN: its CRDs, the objects that it had, and the flags of its controller."""

    version: str
    definitions: Sequence[Json]
    objects: Sequence[Json]
    flags: Mapping[str, str]

    @property
    def minor(self) -> int:
        return parts.minor_of(self.version)

    @property
    def default_vpc(self) -> str:
        return self.flags.get("cluster-router", "ovn-cluster")

    @cached_property
    def schemas(self) -> dict[str, Json]:
        """The schema of each kind's spec."""
        return {definition["spec"]["names"]["kind"]: spec_schema(definition) for definition in self.definitions}

    @cached_property
    def _specs(self) -> dict[tuple[str, str, str], Json]:
        return {identity(manifest): manifest.get("spec") or {} for manifest in self.objects}

    def former_spec(self, manifest: Json) -> Json:
        """Return an object's spec under Kube-OVN. It is empty for a newer object."""
        return self._specs.get(identity(manifest), {})

    @cached_property
    def seen(self) -> dict[str, set[str]]:
        """The settings that any object had, by kind."""
        seen: dict[str, set[str]] = {}
        for manifest in self.objects:
            seen.setdefault(manifest["kind"], set()).update(_settings(manifest))
        return seen


def spec_schema(definition: Json) -> Json:
    """Return the schema of the spec in a CRD's stored version."""
    stored = next(version for version in definition["spec"]["versions"] if version["storage"])
    return dict(stored["schema"]["openAPIV3Schema"].get("properties", {}).get("spec", {}))


@cache
def own_schema(kind: str) -> Json:
    """Return the schema of a spec in ovnbridge's CRD."""
    return dict(object_schema(ALL_KINDS[kind].type)["properties"]["spec"])


def essence(value: Any, schema: Json) -> Any:
    """Return a value without the fields that have their default, or are empty and have none."""
    if isinstance(value, list):
        return [essence(item, schema.get("items", {})) for item in value]
    if not isinstance(value, dict) or "properties" not in schema:
        return value
    kept = {}
    for name, inner in value.items():
        described = schema["properties"].get(name, {})
        rest = essence(inner, described)
        is_set = inner != described["default"] if "default" in described else bool(rest)
        if is_set:
            kept[name] = rest
    return kept


def pruned(value: Any, schema: Json) -> Any:
    """Return a value as the API server would store it."""
    if isinstance(value, list):
        return [pruned(item, schema.get("items", {})) for item in value]
    if not isinstance(value, dict) or "properties" not in schema or schema.get("x-kubernetes-preserve-unknown-fields"):
        return value
    known = schema["properties"]
    return {name: pruned(inner, known[name]) for name, inner in value.items() if name in known}


def _paths(value: Any, schema: Json, path: str = "spec") -> Iterator[str]:
    """Yield the path of each field. One with a fixed set of values also yields `PATH=VALUE`."""
    if isinstance(value, list):
        for item in value:
            yield from _paths(item, schema.get("items", {}), f"{path}[]")
    elif isinstance(value, dict) and "properties" in schema:
        for name, inner in value.items():
            yield f"{path}.{name}"
            yield from _paths(inner, schema["properties"].get(name, {}), f"{path}.{name}")
    elif "enum" in schema:
        yield f"{path}={value}"


def _outermost(paths: set[str]) -> tuple[str, ...]:
    prefixes = tuple(path + separator for path in paths for separator in (".", "[", "="))
    return tuple(sorted(path for path in paths if not path.startswith(prefixes)))


def _set_fields(manifest: Json) -> Json:
    return dict(essence(manifest.get("spec") or {}, own_schema(manifest["kind"])))


@cache
def _patterns(kind: str) -> dict[str, re.Pattern[str]]:
    """Return the annotations and labels with which users configure Kube-OVN."""
    return {
        entry.name: re.compile(_PLACEHOLDER.sub(".+", re.escape(entry.name)))
        for entry in (*inputs.ANNOTATIONS, *inputs.LABELS)
        if entry.kind == kind and entry.use is inputs.Use.INPUT and entry.name.startswith(_OF_KUBE_OVN)
    }


@cache
def _setting_of(kind: str, key: str) -> str:
    return next((name for name, pattern in _patterns(kind).items() if pattern.fullmatch(key)), "")


def _settings(manifest: Json) -> set[str]:
    """Return the fields, annotations and labels that an object uses."""
    kind = manifest["kind"]
    marks = {_setting_of(kind, key) for key in annotations_of(manifest) | labels_of(manifest)} - {""}
    if kind not in KINDS or kind in _RECORDS:
        return marks
    return marks | set(_paths(_set_fields(manifest), own_schema(kind)))


def lost_fields(release: Release, manifest: Json) -> tuple[str, ...]:
    """Return the fields that the saved CRD would drop, or whose values it would reject."""
    kind = manifest["kind"]
    if kind not in KINDS or kind not in release.schemas or manifest.get("spec") == release.former_spec(manifest):
        return ()
    old, own = release.schemas[kind], own_schema(kind)
    fields = _set_fields(manifest)
    dropped = set(_paths(fields, own)) - set(_paths(pruned(fields, old), own))
    errors = jsonschema.Draft4Validator(old).iter_errors(fields)
    # `fields` has no empty values, so a required field can seem to be missing.
    rejected = {_rejected(error) for error in errors if error.validator != "required"}
    return _outermost(dropped | rejected)


def _rejected(error: jsonschema.ValidationError) -> str:
    path = re.sub(r"\[\d+\]", "[]", error.json_path.removeprefix("$"))
    return f"spec{path}={error.instance}"


def misreads_default_subnet(release: Release, vpc: Json) -> bool:
    """Return whether Kube-OVN would give a custom VPC's default subnet to all namespaces, as each 1.13 does."""
    subnet = vpc["spec"].get("defaultSubnet")
    is_custom = key_of(vpc) != release.default_vpc
    is_new = subnet != release.former_spec(vpc).get("defaultSubnet")
    return release.minor == 13 and is_custom and bool(subnet) and is_new


def tenant_of(manifest: Json) -> tuple[str, str] | None:
    """Return the kind and key of the tenant's object that an object is, or was generated for."""
    labels, marks = labels_of(manifest), annotations_of(manifest)
    if manifest["kind"] in _TENANT_KINDS:
        return manifest["kind"], key_of(manifest)
    if manifest["kind"] not in KINDS:  # Anyone can put these marks on a pod.
        return None
    if HOLDER_UID in labels and HOLDER in marks:
        kind, _, key = marks[HOLDER].partition(" ")
        return kind, key
    return ("TenantNetwork", marks[OWNER]) if OWNER_UID in labels and OWNER in marks else None


def find(release: Release, objects: Iterable[Json]) -> list[Loss]:
    """Return the losses of a cluster's present objects."""
    return list(dict.fromkeys(loss for manifest in objects for loss in _of_object(release, manifest)))


def _of_object(release: Release, manifest: Json) -> Iterator[Loss]:
    kind, key = manifest["kind"], key_of(manifest)
    if tenant := tenant_of(manifest):
        yield Loss(TENANTS, *tenant, "Kube-OVN neither keeps a tenant's boundary nor follows its objects")
    elif kind in ALL_KINDS and kind not in release.schemas:
        if kind not in _WITHOUT_EFFECT:
            yield Loss(UNKNOWN_KINDS, kind, key, "Kube-OVN lacks this kind")
    elif kind in _POLICIES_SINCE and not _enforces(release, kind):
        yield Loss(ADMIN_POLICIES, kind, key, "this Kube-OVN does not enforce it")
    else:
        yield from _of_settings(release, manifest)


def _enforces(release: Release, kind: str) -> bool:
    return release.minor >= _POLICIES_SINCE[kind] and release.flags.get("enable-anp", "").lower() == "true"


def _of_settings(release: Release, manifest: Json) -> Iterator[Loss]:
    kind, key = manifest["kind"], key_of(manifest)
    lost = lost_fields(release, manifest)
    if lost:
        yield Loss(FIELDS, kind, key, f"Kube-OVN's CRD lacks {', '.join(lost)}", lost)
    if kind == "Vpc" and misreads_default_subnet(release, manifest):
        lost = (*lost, DEFAULT_SUBNET)
        yield Loss(FIELDS, kind, key, f"Kube-OVN would apply {DEFAULT_SUBNET} to all namespaces", (DEFAULT_SUBNET,))
    if ignored := own_marks.settings_of(manifest):
        yield Loss(ANNOTATIONS, kind, key, f"Kube-OVN ignores {', '.join(ignored)}", ignored)
    if release.minor >= parts.NEWEST_MINOR or kind in _RECORDS:
        return
    if kind in KINDS and kind not in release.seen:
        yield Loss(UNTRIED, kind, key, "Kube-OVN has had no object of this kind in this cluster")
    elif unseen := _settings(manifest) - release.seen.get(kind, set()):
        untried = tuple(name for name in _outermost(unseen | set(lost)) if name not in lost)
        if untried:
            yield Loss(UNTRIED, kind, key, f"Kube-OVN has not had {', '.join(untried)} in this cluster", untried)
