"""Fetches the files of other projects that the scheduled tests read, from fixed tags of their repositories.

The repository does not contain them. Give the same directory to the tests as OVNBRIDGE_SHARED.
"""

from __future__ import annotations

import argparse
import contextlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

import yaml

KUBE_OVN_TAGS: Final = ("v1.12.35", "v1.13.15", "v1.14.41", "v1.15.24", "v1.16.2", "v1.17.0")
BOUTIQUE_TAG: Final = "v0.10.6"
_HELM: Final = Path(__file__).resolve().with_name("helm")
_MEMBER: Final = "172.30.0.101"
"""The address of the lab's first node."""
_POD_FIELDS: Final = (
    *("automountServiceAccountToken", "containers", "hostNetwork", "hostPID", "initContainers", "nodeSelector"),
    *("priorityClassName", "restartPolicy", "serviceAccountName", "volumes"),
)
_CONTAINER_FIELDS: Final = ("args", "command", "env", "image", "name")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--server", default="https://github.com", help="the git server, or a mirror of it")
    options = parser.parse_args()
    target = options.directory / "reference"
    for folder in ("apps", "dashboards", "installations"):
        (target / folder).mkdir(parents=True, exist_ok=True)

    with _checkout(f"{options.server}/GoogleCloudPlatform/microservices-demo", BOUTIQUE_TAG) as source:
        shutil.copy(source / "release/kubernetes-manifests.yaml", target / "apps/online-boutique.yaml")
    for tag in KUBE_OVN_TAGS:
        series = tag.removeprefix("v").rpartition(".")[0]
        with _checkout(f"{options.server}/kubeovn/kube-ovn", tag) as source:
            for chart in source.glob("charts/kube-ovn*"):
                (target / f"installations/{series}-{chart.name}.yaml").write_text(_installation(chart))
            for dashboard in source.glob("dist/monitoring/*-grafana.json"):  # the last tag's stay
                shutil.copy(dashboard, target / "dashboards" / dashboard.name.replace("-grafana", ""))


@contextlib.contextmanager
def _checkout(repository: str, tag: str) -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as directory:
        clone = ["git", "clone", "--depth=1", f"--branch={tag}", repository, directory]
        done = subprocess.run(clone, capture_output=True, text=True)
        if done.returncode:
            sys.exit(f"{done.stderr}cannot fetch {tag} of {repository}: give a mirror that has it as --server")
        yield Path(directory)


def _installation(chart: Path) -> str:
    """Return the objects that a chart installs with its defaults."""
    members = f"--set=masterNodes={{{_MEMBER}}}" if chart.name.endswith("-v2") else f"--set=MASTER_NODES={_MEMBER}"
    command = [str(_HELM), "template", "kube-ovn", str(chart), "--namespace=kube-system", "--include-crds", members]
    rendered = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
    objects = [document for document in yaml.safe_load_all(rendered) if document]
    for document in objects:
        if template := document.get("spec", {}).get("template"):
            template["spec"] = _for_stand_ins(template["spec"])
    return yaml.safe_dump_all(objects)


def _for_stand_ins(pod: dict[str, Any]) -> dict[str, Any]:
    """Remove probes, mounts and the image's registry, because the tests run their own programs in these pods."""
    pod = _only(pod, _POD_FIELDS)
    for field in pod.keys() & {"containers", "initContainers"}:
        pod[field] = [_only(container, _CONTAINER_FIELDS) for container in pod[field]]
        for container in pod[field]:
            container["image"] = container["image"].rpartition("/")[2]
    return pod


def _only(mapping: dict[str, Any], fields: Iterable[str]) -> dict[str, Any]:
    return {field: mapping[field] for field in fields if mapping.get(field) is not None}


if __name__ == "__main__":
    main()
