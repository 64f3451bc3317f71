"""The offline commands give YAML the meaning that kubectl gives it."""

from __future__ import annotations

import json
import shutil
import subprocess

import pytest

from ovnbridge.kube import access, kubeconfig, kubectl_yaml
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
  tagged: [!!str 010, !!binary aGk=, !!set {a: 1}, !!omap [a: 1]]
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
    path.write_text(
        kubectl_yaml.dump_all([{"apiVersion": "a.org/v1", "kind": "A", "metadata": {"name": "a"}, "spec": spec}])
    )
    assert read_by_kubectl(path) == spec


@pytest.mark.parametrize("opening", ["[", "{a: "])
def test_deep_nesting_is_an_error_with_its_position(tmp_path, opening):
    path = manifest(tmp_path, "  a: " + opening * 200_000)
    with pytest.raises(InputError, match=r"line 6, column \d+: more than 150 levels"):
        list(read_objects(path, pytest.fail))


def aliases(levels):
    lines = [f"  a{level + 1}: &a{level + 1} [{f'*a{level}, ' * 10}]\n" for level in range(levels)]
    return "".join(["  a0: &a0 [x]\n", *lines])


@needs_kubectl
def test_aliases_may_multiply_as_far_as_kubectl_lets_them(tmp_path):
    path = manifest(tmp_path, aliases(2))
    (read,) = read_objects(path, pytest.fail)
    assert read["spec"] == read_by_kubectl(path)
    for spec, words in ((aliases(6), "repeat too many values"), ("  a: &a [*a]\n", "contains itself")):
        path = manifest(tmp_path, spec)
        with pytest.raises(subprocess.CalledProcessError):
            read_by_kubectl(path)
        with pytest.raises(InputError, match=words):
            list(read_objects(path, pytest.fail))


KUBECONFIG = """\
apiVersion: v1
kind: Config
current-context: NAME
clusters: [{name: NAME, cluster: {server: "https://192.0.2.1"}}]
users: [{name: NAME, user: {}}]
contexts: [{name: NAME, context: {cluster: NAME, user: NAME}}]
"""


@needs_kubectl
@pytest.mark.parametrize(
    "text",
    [
        f"{KUBECONFIG}---\n",
        f"---\n{KUBECONFIG}...\n",
        f"{KUBECONFIG}---\n{KUBECONFIG.replace('.1', '.2')}",
        f"\ufeff{KUBECONFIG}".replace("\n", "\r\n"),
        *(KUBECONFIG.replace("NAME", name) for name in ("2024-05-01", "12:30", "=", "2024")),
    ],
    ids=["separator", "markers", "two documents", "Windows", "date", "time", "equals sign", "number"],
)
def test_a_kubeconfig_means_what_it_means_to_kubectl(tmp_path, text):
    path = tmp_path / "config"
    path.write_text(text)
    command = ["kubectl", f"--kubeconfig={path}", "config", "view", "--minify", "-o=jsonpath={..server}"]
    expected = subprocess.run(command, capture_output=True, text=True).stdout
    try:
        server = kubeconfig.read(str(path))[0].server
    except access.CredentialsError:
        server = ""
    assert server == expected
