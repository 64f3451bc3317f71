"""The offline commands give YAML the meaning that kubectl gives it."""

from __future__ import annotations

import json
import shutil
import subprocess

import pytest

from ovnbridge.operations.sources import _yaml
from ovnbridge.operations.sources.files import InputError, read_objects

needs_kubectl = pytest.mark.skipif(shutil.which("kubectl") is None, reason="kubectl is not installed")
SCALARS = """
    52:54:00:12:34:56 1:30 1:30.5 = 2026-01-02 2026-01-02T03:04:05Z y n Y N yes No on OFF tRue true ~ null Null nULL
    0 -0 +7 010 08 0o17 0x1F 0b11 1_000 _1 1e3 1E-2 .5 5. 1.10 80.0 1e999 0.1.2 10.0.0.1 10.0.0.0/8 fd00::1 1e 0x +
    'y' "010" "1e3"
"""
STRUCTURES = """
  first: &name {a: 1}
  second: &name {b: 2}
  merged: {<<: *name, c: 3}
  keys: {80: number, true: boolean, 1.5: fraction}
  tagged: !!str 010
"""


def manifest(tmp_path, spec):
    path = tmp_path / "object.yaml"
    path.write_text(f"apiVersion: example.org/v1\nkind: Example\nmetadata:\n  name: a\nspec:\n{spec}")
    return path


def read_by_kubectl(path):
    command = ["kubectl", "label", "--local", "-f", path, "a=b", "-o", "json"]
    return json.loads(subprocess.run(command, capture_output=True, check=True).stdout)["spec"]


@needs_kubectl
def test_values_mean_what_they_mean_to_kubectl(tmp_path):
    scalars = "".join(f"  value{number}: {text}\n" for number, text in enumerate(SCALARS.split()))
    path = manifest(tmp_path, scalars + STRUCTURES)
    expected = read_by_kubectl(path)
    (read,) = read_objects(path, pytest.fail)
    assert {key: repr(value) for key, value in read["spec"].items() if key.startswith("value")} == {
        key: repr(value) for key, value in expected.items() if key.startswith("value")
    }
    assert read["spec"] == expected


@needs_kubectl
def test_written_strings_stay_strings_for_kubectl(tmp_path):
    spec = {text: text for text in SCALARS.split()}
    path = tmp_path / "written.yaml"
    path.write_text(_yaml.dump_all([{"apiVersion": "a.org/v1", "kind": "A", "metadata": {"name": "a"}, "spec": spec}]))
    assert read_by_kubectl(path) == spec


@pytest.mark.parametrize("opening", ["[", "{a: "])
def test_deep_nesting_is_an_error_with_its_position(tmp_path, opening):
    path = manifest(tmp_path, "  a: " + opening * 200_000)
    with pytest.raises(InputError, match=r"line 6, column \d+: more than 150 levels"):
        list(read_objects(path, pytest.fail))
