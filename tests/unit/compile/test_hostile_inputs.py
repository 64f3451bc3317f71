"""No value of an annotation, a label or a field makes the controller or the agent raise.

The names come from `model/inputs.py` and from the decoded types, so a new input is tried without a change here.
"""

from __future__ import annotations

import msgspec
import pytest
from msgspec import inspect

from ovnbridge.features import FEATURES
from ovnbridge.model import inputs
from ovnbridge.model.crd.codec import convert
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY
from tests.support.cluster import key_of, merged
from tests.support.hostile_objects import NUMBERS, STRINGS
from tests.support.scenarios.cluster_access import agent
from tests.support.scenarios.every_kind import every_kind

KINDS = {kind.resource.kind: kind for kind in (*FEATURES.kinds, *WITHOUT_KUBE_PROXY.kinds)}
WORST = ("1" * 4301, "²", '{"a":' * 20_000, "fe80::1%eth0/64", "")
PREFERRED = ("red/client", "red/web", "red", "red-net", "n-1", "client.red", "app/np", "access-facts")
PLACEHOLDERS = {"PROVIDER": "ovn", "NETWORK": "net1", "NIC": "eth0"}


def variants(kind, valid, texts, depth=0):
    """Yield copies of a valid JSON value, or of None, in each of which one leaf is hostile."""
    match kind:
        case inspect.Metadata():
            yield from variants(kind.type, valid, texts, depth)
        case inspect.UnionType():
            for one in kind.types:
                yield from variants(one, valid, texts, depth)
        case inspect.StrType() | inspect.IntType() | inspect.BoolType():
            yield from {inspect.StrType: texts, inspect.IntType: NUMBERS[-len(texts) :]}.get(type(kind), [not valid])
        case inspect.VarTupleType() | inspect.ListType():
            first, *others = valid or [None]
            yield from ([one, *others] for one in variants(kind.item_type, first, texts, depth))
        case inspect.DictType():
            for name in valid or ["a"]:
                yield from ({**(valid or {}), name: one} for one in variants(kind.value_type, None, texts, depth))
        case inspect.StructType() if depth < 7:
            yield from struct_variants(kind, valid or {}, texts, depth + 1)


def struct_variants(kind, valid, texts, depth):
    for field in kind.fields:
        if field.name != "metadata":
            for one in variants(field.type, valid.get(field.encode_name), texts, depth):
                yield {**valid, field.encode_name: one}


def hostile_versions(valid, texts):
    for part, entries in (("annotations", inputs.ANNOTATIONS), ("labels", inputs.LABELS)):
        for name in (entry.name for entry in entries if entry.kind == valid["kind"]):
            for placeholder, word in PLACEHOLDERS.items():
                name = name.replace(placeholder, word)
            yield from (merged(valid, {"metadata": {part: {name: text}}}) for text in texts)
    yield from variants(inspect.type_info(KINDS[valid["kind"]].type), valid, texts)


def valid_objects(cluster, kind):
    stored = {key: obj for (its_kind, key), obj in cluster.api.objects.items() if its_kind == kind}
    if kind == "Subnet":
        return [stored["red-net"], stored["s1"]]
    space = {"namespace": "submariner-operator"} if KINDS[kind].resource.namespaced else {}
    bare = {"kind": kind, "metadata": {"name": "bare", **space}}
    return [next((stored[key] for key in (*PREFERRED, *stored) if key in stored), bare)]


@pytest.mark.exhaustive
@pytest.mark.parametrize("texts", [WORST, pytest.param(STRINGS, marks=pytest.mark.slow)], ids=["worst", "all"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.timeout(1800)
def test_no_input_raises(kind, texts):
    cluster = every_kind()
    node = agent(cluster, "n-1")
    failed = {}
    for valid in valid_objects(cluster, kind):
        _, key = key_of(valid)
        for obj in (*hostile_versions(valid, texts), valid):
            try:
                value = convert(obj, KINDS[kind].type)
            except msgspec.ValidationError:
                continue
            cluster.state.source.apply(KINDS[kind].resource, key, value)
            cluster.state.reactor.settle()
            node.world.put(kind, key, value)
            node.settle()
            for failure in (*cluster.world.failures, *node.world.failures):
                failed.setdefault(failure, obj)
    assert not failed
