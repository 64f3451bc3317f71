"""Renders the chart with helm, for tests of its values."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any, Final

import pytest
import yaml

ROOT: Final = Path(__file__).parents[2]
CHART: Final = ROOT / "charts" / "ovnbridge"
HELM: Final = ROOT / "tools" / "helm"
_CACHE: Final = Path(os.environ.get("OVNBRIDGE_CACHE") or Path.home() / ".cache" / "ovnbridge")
needs_helm: Final = pytest.mark.skipif(
    not any(_CACHE.glob("helm/*/helm")), reason="helm is not here: run `make test-packages`"
)
WORKLOADS: Final = ("Deployment", "DaemonSet")

Key = tuple[str, ...]


class _WithoutDuplicates(yaml.CSafeLoader):
    """Rejects a key that a template writes twice. helm takes the last one, but a strict parser fails."""

    def construct_mapping(self, node, deep=False):
        keys = [key.value for key, _ in node.value]
        assert len(keys) == len(set(keys)), f"duplicate key in {keys}"
        return super().construct_mapping(node, deep)


@dataclass(frozen=True)
class Rendered:
    """The output of `helm template`. `error` is empty if helm succeeded."""

    text: str
    error: str

    @cached_property
    def objects(self) -> list[dict[str, Any]]:
        assert not self.error, self.error
        return [one for one in yaml.load_all(self.text, _WithoutDuplicates) if one]

    @property
    def warnings(self) -> list[str]:
        return re.findall(r"WARNING: (.*)", self.text)

    @property
    def pods(self) -> dict[str, dict[str, Any]]:
        """The PodSpec of each workload, by the workload's name."""
        workloads = (one for one in self.objects if one["kind"] in WORKLOADS)
        return {one["metadata"]["name"]: one["spec"]["template"]["spec"] for one in workloads}

    def find(self, name: str, *kinds: str) -> dict[str, Any]:
        """Return the object with this name: a workload, unless kinds are given."""
        (found,) = (o for o in self.objects if o["metadata"]["name"] == name and o["kind"] in (kinds or WORKLOADS))
        return found

    def arguments(self, workload: str) -> list[str]:
        return [word for container in self.pods[workload]["containers"] for word in container.get("args", ())]

    def environment(self, workload: str) -> dict[str, str | None]:
        return {entry["name"]: entry.get("value") for entry in self.pods[workload]["containers"][0]["env"]}


class Chart:
    """A copy of the chart without the CRDs, which no value changes and which take most of the time to render."""

    def __init__(self, directory: Path) -> None:
        self.path = directory / "ovnbridge"
        shutil.copytree(CHART, self.path, ignore=shutil.ignore_patterns("crds"))

    def render(self, values: Mapping[str, Any] | None = None, *arguments: str | Path) -> Rendered:
        """Render the chart. `values` overrides the values files among the arguments."""
        command = [HELM, "template", "ovnbridge", self.path, "-n", "kube-system", *arguments, "-f", "-"]
        given = yaml.dump(dict(values or {}), Dumper=yaml.CSafeDumper)
        done = subprocess.run(command, input=given, capture_output=True, text=True, check=False)
        return Rendered(done.stdout, done.stderr if done.returncode else "")


def leaves(values: Mapping[str, Any], prefix: Key = ()) -> Iterator[tuple[Key, Any]]:
    """Yield each key whose value is not a map with entries."""
    for name, value in values.items():
        if isinstance(value, dict) and value:
            yield from leaves(value, (*prefix, name))
        else:
            yield (*prefix, name), value


def nested(settings: Mapping[str, Any] | Mapping[Key, Any]) -> dict[str, Any]:
    """Build values from keys that are dotted paths or tuples."""
    values: dict[str, Any] = {}
    for key, value in settings.items():
        *sections, last = key.split(".") if isinstance(key, str) else key
        inner = values
        for section in sections:
            inner = inner.setdefault(section, {})
        inner[last] = value
    return values
