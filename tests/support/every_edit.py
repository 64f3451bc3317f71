"""Random edits of the cluster of `everything`, for every kind that the controller watches.

Annotations and labels come from the table `model/inputs.py`, so a new one is tried without a change here.
"""

from __future__ import annotations

import random
import typing
from collections.abc import Iterator
from typing import Any

import msgspec

from ovnbridge.features import FEATURES
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.inputs import ANNOTATIONS, LABELS
from tests.support.cluster import Cluster, Json, key_of, merged
from tests.support.everything import NETWORKS, WORKLOADS

TYPES = {kind.resource.kind: kind.type for kind in FEATURES.kinds}
_NAMESPACED = {kind.resource.kind for kind in FEATURES.kinds if kind.resource.namespaced}
_TEMPLATES = (*NETWORKS, *WORKLOADS)
_ADDRESSES = ("10.21.0.5", "10.21.0.40", "10.21.0.70", "10.22.0.5", "10.22.0.9", "192.0.2.9", "203.0.113.9", "fd21::5")
_NAMES = ("s1", "s2", "s3", "public", "v1", "ovn-cluster", "pool", "spare", "group", "a", "b", "n-1", "n-2", "gone")
_WORDS = ("true", "false", "100", "", "ipv6", "macvlan.a", "second", "10.21.0.0/24", "centralized", "LoadBalancer")
_BY_KEY = {
    ("_vip", "ip_address", "north_gateway", "ips"): _ADDRESSES,
    ("switch", "subnet"): ("s1", "s2", "s3", "public", "gone"),
    ("router", "vpc", "vpc_derived"): ("v1", "ovn-cluster", "gone"),
}
_OTHER_NAMES = ("twin", "s1", "s2", "slr-r", "rlr-r", "lb-svc-by-pod", "vpc-dns-d")
"""Most are names that the controller gives to objects of its own."""


def _fitting(name: str) -> tuple[str, ...]:
    return next((texts for endings, texts in _BY_KEY.items() if name.lower().endswith(endings)), ())


def _text(pick: random.Random, name: str) -> str:
    fitting = _fitting(name)
    return pick.choice(fitting if fitting and pick.random() < 0.8 else (*_ADDRESSES, *_NAMES, *_WORDS))


def each_annotation(kind: str) -> Iterator[tuple[str, str]]:
    """Yield each annotation of a kind with values that it may well have."""
    for entry in ANNOTATIONS:
        name = entry.name.replace("PROVIDER", "ovn").replace("NETWORK", "net1")
        if entry.kind == kind:
            yield from ((name, text) for text in _fitting(name)[:2] or ("true",))


def _value(pick: random.Random, name: str, kind: Any) -> Any:
    """Return a value of a field's type, as JSON."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        fields = [field for field in msgspec.structs.fields(kind) if field.required or pick.random() < 0.5]
        return {field.encode_name: _value(pick, field.encode_name, field.type) for field in fields}
    if origin is tuple:
        return [_value(pick, name, arguments[0]) for _ in range(pick.randrange(3))]
    if origin is dict:
        return {}
    if origin is typing.Literal:
        return pick.choice(arguments)
    if arguments:  # Annotated, or a union
        return _value(pick, name, arguments[0])
    return {bool: pick.random() < 0.5, int: pick.choice((0, 1, 80))}.get(kind, _text(pick, name))


def _metadata(pick: random.Random, kind: str) -> Json:
    entries = [("annotations", e) for e in ANNOTATIONS if e.kind == kind] + [
        ("labels", e) for e in LABELS if e.kind == kind
    ]
    if not entries:
        return _field(pick, kind)
    part, entry = pick.choice(entries)
    name = entry.name.replace("PROVIDER", pick.choice(("ovn", "ovn", "second.a.ovn"))).replace("NETWORK", "net1")
    return {"metadata": {part: {name: _text(pick, name) if pick.random() < 0.9 else None}}}


def _field(pick: random.Random, kind: str) -> Json:
    parts = {field.encode_name: field.type for field in msgspec.structs.fields(TYPES[kind])}
    name = "status" if kind == "Pod" or pick.random() < 0.15 else "spec"  # the spec of a pod is immutable
    found = _value(pick, name, parts[name]) if name in parts else {}
    return {name: dict(pick.sample(sorted(found.items()), 1))} if found else {}


def _new(pick: random.Random) -> Json:
    """Return a template, the same under another name, or an object of any kind."""
    obj = pick.choice(_TEMPLATES)
    if pick.random() < 0.3:
        kind = pick.choice(sorted(TYPES))
        obj = merged({"kind": kind, "metadata": {"name": "twin"}}, _field(pick, kind))
        obj["metadata"] |= {"namespace": pick.choice(("a", "b"))} if kind in _NAMESPACED else {}
    found: Json = merged(obj, {"metadata": {"name": pick.choice(_OTHER_NAMES)}}) if pick.random() < 0.6 else obj
    return found


def edit(pick: random.Random, cluster: Cluster) -> object:
    """Make one edit in the API, as a user does. Returns it, for the report of a failure."""
    by_kind: dict[str, list[str]] = {}
    for kind, key in sorted(cluster.api.objects):
        by_kind.setdefault(kind, []).append(key)
    kind = pick.choice([*by_kind, *(kind for kind in ("Service", "Service", "Pod", "Subnet") if kind in by_kind)])
    key, chance = pick.choice(by_kind[kind]), pick.random()
    if chance < 0.25:
        keys = by_kind[kind] if kind.endswith("Rule") else [key]
        for one in keys:
            cluster.delete(kind, one)
        return "delete", kind, keys
    change = _new(pick) if chance < 0.4 else (_metadata if chance < 0.75 else _field)(pick, kind)
    obj = change if "kind" in change else merged(cluster.get(kind, key), change)
    try:
        convert(obj, TYPES[obj["kind"]])
    except msgspec.ValidationError:
        return "nothing: the API server refuses it"
    if "kind" in change:
        cluster.apply(obj)
    else:
        cluster.api.patch(kind, key, change)
    return key_of(obj), change
