"""A feature that another package brings: one module and one entry point, and every part of the program knows it."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

MODULE = '''
"""Lamps: for each Lamp a port group with its colour."""

from ovnbridge.api import DELETE, Check, Denial, Fault, Feature, Kind, Lease, LeaseRecord, ObjectMeta, Resource
from ovnbridge.api import Struct, Unit, external_id, ours, rows, warning


class LampSpec(Struct, frozen=True, kw_only=True):
    colour: str = ""
    address: str = ""


class Lamp(Struct, frozen=True, kw_only=True):
    metadata: ObjectMeta
    spec: LampSpec = LampSpec()


def lamp(reader, key):
    found = reader.get(Lamp, key)
    if found is None:
        return
    if not found.spec.colour:
        yield warning("Lamp", key, "LampIsDark", Fault("spec.colour", "say which: red, green or blue"))
        return
    yield rows.port_group(f"lamp.{found.metadata.name}", {"lamp": found.spec.colour})


def check(reader, request):
    if request.operation == DELETE and request.old.spec.colour == "red":
        yield Denial("spec.colour", "a red lamp stays")


def lease(found):
    return Lease("ovn-default", found.spec.address, "", "") if found.spec.address else None


FEATURE = Feature(
    name="lamp",
    kinds=(Kind(Resource("example.org", "v1", "lamps", "Lamp", False), Lamp, optional=True),),
    units=(Unit("lamp", "Lamp", lamp),),
    owns={"Port_Group": lambda row: ours(row) and bool(external_id(row, "lamp"))},
    checks=(Check("Lamp", check),),
    leases=(LeaseRecord("Lamp", "lamp/{}".format, lease),),
)
'''
REVIEW = """
import json, sys
from tests.support.admission import GROUPS, validator_of, review
GROUPS["Lamp"] = "example.org"
for operation, colour in json.loads(sys.argv[1]):
    lamp = {"kind": "Lamp", "metadata": {"name": "hall"}, "spec": {"colour": colour}}
    print(json.dumps(review(validator_of(), operation, **{"old" if operation == "DELETE" else "obj": lamp})))
"""
ALLOCATE = """
from tests.support.cluster import Cluster, namespace, node, pod
lamp = {"kind": "Lamp", "metadata": {"name": "hall"}, "spec": {"colour": "red", "address": "10.16.0.2"}}
cluster = Cluster().apply(namespace("a"), node("n-1", "192.168.0.11"), lamp, pod("a/p", "n-1"))
cluster.run()
print(cluster.get("IP", "p.a")["spec"]["ipAddress"])
"""


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    """A path with the package installed on it."""
    (tmp_path / "lamps.py").write_text(MODULE)
    information = tmp_path / "lamps-1.0.dist-info"
    information.mkdir()
    (information / "METADATA").write_text("Metadata-Version: 2.1\nName: lamps\nVersion: 1.0\n")
    (information / "entry_points.txt").write_text("[ovnbridge.features]\nlamps = lamps:FEATURE\n")
    return {**os.environ, "PYTHONPATH": os.pathsep.join((str(tmp_path), os.environ.get("PYTHONPATH", "")))}


def test_the_feature_is_registered_everywhere(tmp_path: Path, environment: dict[str, str]) -> None:
    lamps = [{"apiVersion": "example.org/v1", "kind": "Lamp", "metadata": {"name": "hall"}, "spec": {"colour": "red"}}]
    objects = tmp_path / "objects"
    objects.mkdir()
    (objects / "lamps.json").write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": lamps}))
    old = {"name": "lamp.cellar", "external_ids": {"vendor": "kube-ovn", "lamp": "blue"}}
    (tmp_path / "nb.json").write_text(json.dumps({"Port_Group": [old]}))

    def run(command: str, *arguments: str) -> str:
        inputs = (f"--from-dir={objects}", f"--nb={tmp_path / 'nb.json'}", "--output=json")
        done = subprocess.run(
            [sys.executable, "-m", "ovnbridge", command, *arguments, *inputs],
            env=environment, capture_output=True, text=True, timeout=60, check=False,
        )  # fmt: skip
        assert done.stdout, done.stderr
        return done.stdout

    planned = json.loads(run("plan"))["operations"]
    groups = {o["key"]: o["operation"] for o in planned if o.get("table") == "Port_Group"}
    assert groups.items() >= {"lamp.hall": "insert", "lamp.cellar": "delete"}.items()
    assert "lamp.hall" in run("explain", "lamp", "hall")
    assert "lamp.hall" in run("doctor")


def python(environment: dict[str, str], *arguments: str) -> str:
    """What a script prints in a process that has the package."""
    return subprocess.check_output([sys.executable, "-c", *arguments], env=environment, text=True, timeout=60)


def test_the_webhook_rejects_what_the_feature_finds_invalid(environment: dict[str, str]) -> None:
    is_allowed = {("CREATE", "red"): True, ("CREATE", ""): False, ("DELETE", "blue"): True, ("DELETE", "red"): False}
    responses = map(json.loads, python(environment, REVIEW, json.dumps(list(is_allowed))).splitlines())
    for (request, allowed), response in zip(is_allowed.items(), responses, strict=True):
        assert response["allowed"] is allowed, request
        if not allowed:
            assert [cause["field"] for cause in response["status"]["details"]["causes"]] == ["spec.colour"]


def test_no_pod_gets_the_address_that_it_records(environment: dict[str, str]) -> None:
    assert python(environment, ALLOCATE).strip() == "10.16.0.3"
