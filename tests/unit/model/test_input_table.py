"""`model/inputs.py` lists everything that the code reads, and the controller never acts on its own outputs."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

import ovnbridge
from ovnbridge.bgp.announce import FEATURE as ANNOUNCED
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.items import Annotations, Event, Labels, Status
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.flows.workload import CHANGING_LABELS
from ovnbridge.model.inputs import ANNOTATIONS, FIELDS, LABELS, STATUS_RECORDS, Entry, Use
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY
from ovnbridge.node.shaping import requests
from tests.support.cluster import Cluster
from tests.support.everything import everything
from tests.support.fields import paths

KINDS = {kind.resource.kind: kind for kind in (*FEATURES.kinds, *WITHOUT_KUBE_PROXY.kinds, *ANNOUNCED.kinds)}
KEY = re.compile(r"[\w.-]*\b(kubernetes\.io|ovnbridge\.io|kubevirt\.io|cncf\.io|multus-cni\.io)/[\w.-]+")
NO_KEYS = {
    "kubectl.kubernetes.io/last-applied-configuration",  # dropped when an object is decoded
    "endpoints.kubernetes.io/last-change-trigger-time",  # the same
    "kubernetes.io/hostname",  # only the scheduler reads it
    "kubernetes.io/tls",  # type of a Secret
    "node.kubernetes.io/out-of-service",  # a taint
    "node.kubernetes.io/not-ready",  # the same
    "node.kubernetes.io/unreachable",  # the same
    "ovnbridge.io/migration",  # the same
    "authentication.kubernetes.io/pod-",  # extra fields of a user
    "ovnbridge.io/ovn-node",  # a signer
    "kubevirt.io/migrationJob",  # the beginning of two listed keys
    "ovnbridge.io/total-",  # the same
    "ovn.kubernetes.io/",
    # `migrate` and `uninstall` use these on the objects of an installation, which no role reads.
    *(f"app.kubernetes.io/{name}" for name in ("instance", "managed-by", "name", "part-of")),
    "kubernetes.io/os",
    "ovnbridge.io/before-rollback",
    "ovnbridge.io/kept-by-rollback",
    "ovnbridge.io/kept-permissions",
    "ovnbridge.io/migration-directory",
    "ovnbridge.io/switch-digest",
    # `verify` marks its own namespaces, and chooses nodes of different kinds.
    *(f"ovnbridge.io/{name}" for name in ("v1alpha1", "verify", "verify-heartbeat")),
    "node-role.kubernetes.io/control-plane",
    "node.kubernetes.io/instance-type",
    *CHANGING_LABELS,  # flow records leave them out of a pod's labels, and name its workload by them
    "kubernetes.io/metadata.name",  # in the selectors that `policy suggest` prints
}


def entry_for(entries: tuple[Entry, ...], kind: str, key: str) -> Entry | None:
    """Return the entry that covers a key of a kind; of any kind if `kind` is empty."""
    for entry in entries:
        pattern = re.sub("PROVIDER|NETWORK|NIC", ".*", re.escape(entry.name))
        if kind in ("", entry.kind) and re.fullmatch(pattern, key):
            return entry
    return None


def keys_in(source: str) -> Iterator[str]:
    """Yield the annotation and label keys that a module spells out."""
    for found in ast.walk(ast.parse(source)):
        if isinstance(found, ast.Constant) and isinstance(found.value, str) and KEY.fullmatch(found.value):
            yield found.value
        if not (isinstance(found, ast.Call) and found.args and isinstance(first := found.args[0], ast.Constant)):
            continue
        called = ast.unparse(found.func)
        if called == "annotation" or re.search(r"\b(requested|user_annotations)\.get$", called):
            yield f"ovn.kubernetes.io/{first.value!s}"
        elif called.endswith((".annotation", ".label", "notes.get", "annotations.get", "labels.get")):
            yield str(first.value)


def unlisted(source: str) -> set[str]:
    return {key for key in {*keys_in(source)} - NO_KEYS if entry_for((*ANNOTATIONS, *LABELS), "", key) is None}


@pytest.mark.exhaustive
def test_every_key_in_the_source_is_listed() -> None:
    """Add a missing key to `model/inputs.py` with its rule, then run `make references`."""
    files = (path for path in Path(ovnbridge.__file__).parent.rglob("*.py") if path.name != "inputs.py")
    sources = {path: text for path in files if re.search(r"\.io/|annotation|label|requested", text := path.read_text())}
    assert {path.name: found for path, text in sources.items() if (found := unlisted(text))} == {}


@pytest.mark.parametrize(
    "line", ['annotation("new")', 'requested.get("new")', 'NEW = "ovnbridge.io/new"', 'pod.metadata.label("new")']
)
def test_a_new_key_is_found(line: str) -> None:
    assert len(unlisted(line)) == 1


@pytest.fixture(scope="module")
def cluster() -> Cluster:
    return everything()


class Watched(dict[str, str]):
    """Annotations that record which keys are looked up."""

    seen: set[str]

    def get(self, key: str, default: Any = None) -> Any:
        self.seen.add(key)
        return super().get(key, default)

    def __contains__(self, key: object) -> bool:
        self.seen.add(str(key))
        return super().__contains__(key)


def test_every_annotation_that_a_unit_looks_up_is_listed_for_its_kind(cluster: Cluster) -> None:
    """This finds computed keys, and a listed key that is read from another kind."""
    seen: dict[str, set[str]] = {kind: set() for kind in KINDS}

    def watched(kind: str, notes: dict[str, str]) -> Watched:
        found = Watched(notes | {"example.com/other": ""})
        found.seen = seen[kind]
        return found

    for features in (FEATURES, WITHOUT_KUBE_PROXY, ANNOUNCED):
        world = World(features.indexes)
        world.put("Options", "", cluster.options)
        for (kind, key), obj in cluster.api.objects.items():
            value = convert(obj, KINDS[kind].type)
            msgspec.structs.force_setattr(
                value.metadata, "annotations", watched(kind, value.metadata.annotations or {})
            )
            world.put(kind, key, value)
        Engine(world, features.units).settle()
    requests.values(watched("Pod", {}), "ovn", {})
    assert {"ovn.kubernetes.io/switch_lb_vip", "ovn.kubernetes.io/bgp"} <= seen["Service"]
    assert {
        (kind, key) for kind in seen for key in seen[kind] - {""} if entry_for(ANNOTATIONS, kind, key) is None
    } == set()


def test_every_field_of_a_namespaced_kind_is_listed() -> None:
    """A decoded type has only the fields that the code reads."""
    for name, kind in KINDS.items():
        listed = {path for entry in FIELDS if entry.kind == name for path in entry.name.split()}
        decoded = {path for path in paths(kind.type) if not path.startswith("metadata")}
        leaves = {path for path in decoded if not any(other.startswith(f"{path}.") for other in decoded)}
        missing = {path for path in leaves if not any(f"{path}.".startswith(f"{one}.") for one in listed)}
        assert not (kind.resource.namespaced and missing), f"add to FIELDS: {name} {sorted(missing)}"
        assert listed <= decoded, name


def test_every_entry_of_a_namespaced_kind_specifies_who_may_set_it() -> None:
    unwatched = {"Secret": True, "CertificateSigningRequest": False}
    for entry in (*ANNOTATIONS, *LABELS, *FIELDS):
        namespaced = KINDS[entry.kind].resource.namespaced if entry.kind in KINDS else unwatched[entry.kind]
        assert bool(entry.strict) == namespaced, entry


# -- outputs


def decisions(cluster: Cluster, *, statuses: bool = True) -> dict[Any, Any]:
    """Return what the controller wants, without the events that report a changed status."""
    skipped = () if statuses else (Status, Event)
    found = {
        unit: [i for i in items if not isinstance(i, skipped)]
        for unit, items in cluster.engine.desired.snapshot().items()
    }
    return {unit: items for unit, items in found.items() if items}


def written(cluster: Cluster) -> Iterator[tuple[str, str, str, str, Entry | None]]:
    """Yield kind, object, part of the metadata, key and entry of everything that the controller writes."""
    for kind, key in list(cluster.engine.desired.object_keys()):
        for item in cluster.engine.desired.items(kind, key):
            if isinstance(item, Annotations | Labels):
                part, entries = ("annotations", ANNOTATIONS) if isinstance(item, Annotations) else ("labels", LABELS)
                yield from ((kind, key, part, name, entry_for(entries, kind, name)) for name in item.values)


def test_what_the_controller_writes_is_not_listed_as_an_input(cluster: Cluster) -> None:
    found = {(kind, name) for kind, _, _, name, entry in written(cluster) if entry is None or entry.use is Use.INPUT}
    assert found == set()


@pytest.mark.parametrize("text", ["v1", "s2", "10.22.0.0/24"])
def test_an_edited_output_changes_nothing_and_is_restored(cluster: Cluster, text: str) -> None:
    before, objects = decisions(cluster), dict(cluster.api.objects)
    outputs = [one for one in written(cluster) if one[4] is not None and one[4].use in (Use.OUTPUT, Use.MESSAGE)]
    assert {"Pod", "Namespace", "Node", "Subnet"} <= {kind for kind, *_ in outputs}
    for kind, key, part, name, _ in outputs:
        cluster.api.patch(kind, key, {"metadata": {part: {name: text}}})
    cluster.hear()
    assert decisions(cluster) == before
    assert cluster.run() == []
    assert cluster.api.objects == objects


def other_than(value: Any) -> Any:
    if isinstance(value, bool | int):
        return not value if isinstance(value, bool) else value + 1
    return "n-2" if isinstance(value, str) else None


def test_an_edited_status_changes_nothing_and_is_restored(cluster: Cluster) -> None:
    before, objects = decisions(cluster, statuses=False), dict(cluster.api.objects)
    records = {(entry.kind, name) for entry in STATUS_RECORDS for name in entry.name.split()}
    edited = set()
    for (kind, key), obj in objects.items():
        if kind != "Service" and any(isinstance(item, Status) for item in cluster.engine.desired.items(kind, key)):
            status = obj.get("status", {})
            edit = {name: other_than(value) for name, value in status.items() if (kind, name) not in records}
            cluster.api.patch(kind, key, {"status": edit})
            edited.add(kind)
    assert {"Subnet", "Vpc", "IPPool", "Vip", "Vlan", "SecurityGroup", "SwitchLBRule", "VpcDns"} <= edited
    cluster.hear()
    assert decisions(cluster, statuses=False) == before
    assert cluster.run() == []
    assert cluster.api.objects == objects
