"""The CRD manifests that are generated from our types, against those that Kube-OVN publishes."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import jsonschema
import msgspec
import pytest
import yaml

from ovnbridge.model.crd.kind_info import KindInfo
from ovnbridge.model.crd.kinds import ALL_KINDS, KINDS
from ovnbridge.model.crd.schema import definition, differences, manifests
from ovnbridge.model.meta import ObjectMeta
from tests.support.kube_ovn_crds import (
    DIGESTS,
    STRICTER,
    digest,
    nodes,
    normalised,
    published,
    rebuilt,
    schemas,
    version_of,
)
from tests.support.reference import REFERENCE_FILES

ROOT = Path(__file__).parents[4]
REFERENCE = REFERENCE_FILES / "kube-ovn-crds.yaml"

ANY_KIND = pytest.mark.parametrize("info", ALL_KINDS.values(), ids=ALL_KINDS)


@pytest.fixture(scope="module")
def reference() -> dict[str, dict[str, Any]]:
    """Kind → CRD as Kube-OVN 1.17 publishes it."""
    if not REFERENCE.exists():
        pytest.skip("Kube-OVN's CRDs are not here: set OVNBRIDGE_SHARED")
    return published(REFERENCE)


def root_schema(info: KindInfo) -> dict[str, Any]:
    """The generated openAPIV3Schema."""
    schema = version_of(definition(info))["schema"]["openAPIV3Schema"]
    assert isinstance(schema, dict)
    return schema


class TestManifests:
    def test_every_kind_of_kube_ovn_and_no_other(self) -> None:
        assert set(KINDS) == set(json.loads(DIGESTS.read_text()))
        assert len(KINDS) == 25

    @pytest.mark.parametrize("info", KINDS.values(), ids=KINDS)
    def test_a_crd_is_kube_ovns_apart_from_the_listed_additions(self, info: KindInfo) -> None:
        """Names, scope, subresources, printer columns, fields and their keywords. The next test shows a difference."""
        assert digest(rebuilt(info)) == json.loads(DIGESTS.read_text())[info.resource.kind]

    def test_the_rebuilt_crds_equal_the_published_ones(self, reference: dict[str, Any]) -> None:
        for kind, info in KINDS.items():
            assert rebuilt(info) == normalised(reference[kind])

    def test_no_status_is_stricter(self) -> None:
        assert [path for path in STRICTER if ".status" in path] == []

    @ANY_KIND
    def test_every_field_is_described(self, info: KindInfo) -> None:
        kind = info.resource.kind
        for path, schema in nodes(root_schema(info), kind):
            if path == f"{kind}.metadata" or path.endswith(("[]", "{}")):
                continue
            assert schema.get("description", "").endswith("."), path

    def test_descriptions_are_our_own(self, reference: dict[str, Any]) -> None:
        """A description that happens to be identical must at least be short."""
        for kind, info in KINDS.items():
            theirs = schemas(reference[kind])
            for path, schema in schemas(definition(info)).items():
                text = schema.get("description", "")
                assert len(text) < 40 or text.strip(".") != theirs[path].get("description", "").strip("."), path

    @ANY_KIND
    def test_schema_is_structural(self, info: KindInfo) -> None:
        """What the API server insists on: types everywhere, defaults that are valid, map keys with a value."""
        for path, schema in nodes(root_schema(info), info.resource.kind):
            assert "type" in schema or schema.get("x-kubernetes-int-or-string"), path
            assert schema.get("required", []) == sorted(set(schema.get("required", []))), path
            assert set(schema.get("required", [])) <= set(schema.get("properties", {})), path
            if "default" in schema:
                jsonschema.validate(schema["default"], schema)
            if schema.get("x-kubernetes-list-type") == "map":
                defaulted = {name for name, field in schema["items"]["properties"].items() if "default" in field}
                assert set(schema["x-kubernetes-list-map-keys"]) <= {*schema["items"]["required"], *defaulted}, path

    @ANY_KIND
    def test_a_default_of_the_schema_is_the_default_of_the_type(self, info: KindInfo) -> None:
        """Leaving a default out when encoding is right only if the server fills in the same one."""

        def check(schema: dict[str, Any], value: Any, path: str) -> None:
            for name, child in schema.get("properties", {}).items():
                if "default" in child:
                    assert value[name] == child["default"], f"{path}.{name}"
                elif isinstance(value.get(name), dict):
                    check(child, value[name], f"{path}.{name}")

        for part in ("spec", "status"):
            holder = getattr(info.type(metadata=ObjectMeta(name="x")), part, None)
            if holder is not None:
                whole = {
                    name: _whole(getattr(holder, field))
                    for field, name in zip(holder.__struct_fields__, holder.__struct_encode_fields__, strict=True)
                }
                check(root_schema(info)["properties"][part], whole, info.resource.kind)

    def test_manifests_are_up_to_date(self) -> None:
        tool = ROOT / "tools" / "generate_crds.py"
        result = subprocess.run([sys.executable, tool, "--check"], capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stderr

    @pytest.mark.exhaustive
    def test_check_finds_what_is_wrong(self, tmp_path: Path) -> None:
        tool = [sys.executable, str(ROOT / "tools" / "generate_crds.py"), "--directory", str(tmp_path)]
        assert subprocess.run([*tool, "--check"], capture_output=True, check=False).returncode == 1
        subprocess.run(tool, check=True)
        assert len(list(tmp_path.glob("*.yaml"))) == 30
        (tmp_path / "vpcs.yaml").write_text("stale")
        (tmp_path / "leftovers.yaml").write_text("not a kind")
        result = subprocess.run([*tool, "--check"], capture_output=True, text=True, check=False)
        assert result.returncode == 1
        assert "vpcs.yaml" in result.stderr
        assert "leftovers.yaml" in result.stderr
        assert "subnets.yaml" not in result.stderr
        subprocess.run(tool, check=True)
        assert subprocess.run([*tool, "--check"], check=False).returncode == 0

    @pytest.mark.exhaustive
    def test_generation_is_deterministic_and_parses_back(self) -> None:
        first = manifests()
        assert first == manifests()
        assert differences(first) == []
        for info in ALL_KINDS.values():
            assert yaml.load(first[f"{info.resource.plural}.yaml"], yaml.CSafeLoader) == definition(info)


def _whole(value: Any) -> Any:
    """Builtins of a value with its defaults, by wire name."""
    if isinstance(value, msgspec.Struct):
        fields = zip(value.__struct_fields__, value.__struct_encode_fields__, strict=True)
        return {name: _whole(getattr(value, field)) for field, name in fields}
    return value
