"""Images for nodes that run containers: archives are taken in, every name has an answer, absent programs a stand-in."""

from __future__ import annotations

import hashlib
import io
import json
import tarfile
from pathlib import Path
from typing import Any

import pytest
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.nodes.archive import full_name, load
from ovnbridge_lab.nodes.layout import Layout
from ovnbridge_lab.nodes.registry import FALLBACK, Registry
from ovnbridge_lab.nodes.stand_in import instead


def archive(path: Path, files: dict[str, bytes]) -> Path:
    with tarfile.open(path, "w") as opened:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            opened.addfile(member, io.BytesIO(content))
    return path


def docker_archive(path: Path, tags: list[str]) -> Path:
    """As `podman save` and older versions of docker write it."""
    images = [{"Config": "c0ffee.json", "RepoTags": tags, "Layers": ["1/layer.tar", "2/layer.tar"]}]
    files = {"1/layer.tar": b"one", "2/layer.tar": b"two", "c0ffee.json": b"{}"}
    return archive(path, {**files, "manifest.json": json.dumps(images).encode()})


def oci_archive(path: Path, annotations: dict[str, str]) -> Path:
    manifest = json.dumps({"schemaVersion": 2, "layers": []}).encode()
    digest = hashlib.sha256(manifest).hexdigest()
    entry = {"mediaType": "m", "digest": f"sha256:{digest}", "size": len(manifest), "annotations": annotations}
    index = json.dumps({"manifests": [entry]}).encode()
    return archive(path, {f"blobs/sha256/{digest}": manifest, "./index.json": index})


def manifest_of(layout: Layout, name: str) -> dict[str, Any]:
    digest = layout.names()[name]["digest"].removeprefix("sha256:")
    content = (layout.blobs / digest).read_bytes()
    assert hashlib.sha256(content).hexdigest() == digest
    return dict(json.loads(content))


def test_an_archive_of_the_older_format_becomes_an_image_of_its_layers(tmp_path: Path) -> None:
    layout = Layout(tmp_path / "layout")
    assert load(docker_archive(tmp_path / "x.tar", ["shop/web:1", "web"]), layout) == [
        "docker.io/shop/web:1",
        "docker.io/library/web:latest",
    ]
    manifest = manifest_of(layout, "docker.io/shop/web:1")
    contents = [(layout.blobs / layer["digest"][7:]).read_bytes() for layer in manifest["layers"]]
    assert contents == [b"one", b"two"]
    assert manifest["config"]["size"] == 2


@pytest.mark.parametrize(
    "annotations",
    [
        {"io.containerd.image.name": "docker.io/library/web:1", "org.opencontainers.image.ref.name": "1"},
        {"org.opencontainers.image.ref.name": "web:1"},
    ],
    ids=["docker, containerd", "podman"],
)
def test_an_archive_in_oci_layout(tmp_path: Path, annotations: dict[str, str]) -> None:
    layout = Layout(tmp_path / "layout")
    assert load(oci_archive(tmp_path / "x.tar", annotations), layout) == ["docker.io/library/web:1"]
    assert manifest_of(layout, "docker.io/library/web:1") == {"schemaVersion": 2, "layers": []}


def test_a_file_that_is_no_archive_of_named_images_is_rejected_with_a_message(tmp_path: Path) -> None:
    (tmp_path / "text").write_text("no archive")
    for path in (tmp_path / "text", tmp_path / "absent", archive(tmp_path / "empty.tar", {"a": b""})):
        with pytest.raises(LabError, match="not an archive of container images"):
            load(path, Layout(tmp_path / "layout"))
    for path in (docker_archive(tmp_path / "old.tar", []), oci_archive(tmp_path / "new.tar", {})):
        with pytest.raises(LabError, match="no image in it has a name"):
            load(path, Layout(tmp_path / "layout"))


@pytest.mark.parametrize(
    ("short", "full"),
    [
        ("nginx", "docker.io/library/nginx:latest"),
        ("nginx:1.29", "docker.io/library/nginx:1.29"),
        ("kubeovn/kube-ovn:v1.17.0", "docker.io/kubeovn/kube-ovn:v1.17.0"),
        ("localhost/web", "localhost/web:latest"),
        ("registry:5000/web", "registry:5000/web:latest"),
        ("quay.io/a/b:2", "quay.io/a/b:2"),
    ],
)
def test_names_are_those_that_a_kubelet_asks_for(short: str, full: str) -> None:
    assert full_name(short) == full


def test_every_name_has_an_image_and_what_was_loaded_comes_first(tmp_path: Path) -> None:
    built, loaded = Layout(tmp_path / "built"), Layout(tmp_path / "loaded")
    digests = {}
    for name in ("registry.k8s.io/e2e-test-images/busybox:1.37.0-1", FALLBACK):
        manifest = built.document({"of": name}, "m")
        built.name(manifest, [name])
        digests[name] = manifest["digest"]
    busybox, fallback = digests.values()
    registry = Registry((loaded, built))
    assert registry.resolve("docker.io/library/busybox:latest") == busybox
    assert registry.resolve("docker.io/library/nginx:1.29") == fallback
    load(docker_archive(tmp_path / "x.tar", ["nginx:1.29", "busybox"]), loaded)
    mine = loaded.names()["docker.io/library/nginx:1.29"]["digest"]
    assert registry.resolve("docker.io/library/nginx:1.29") == mine
    assert registry.resolve("docker.io/library/busybox:latest") == mine
    assert registry.resolve("docker.io/library/redis:8") == fallback


@pytest.mark.parametrize(
    ("name", "policy", "expected"),
    [
        ("web", "Always", ["/stand-in", "TCP:80", "UDP:53"]),
        ("idle", "Always", ["/stand-in"]),
        ("idle", "Never", ["true"]),
        ("migrate", "Always", ["true"]),
        ("sidecar", "Always", ["/stand-in", "TCP:15001"]),
    ],
)
def test_what_runs_for_a_program_that_is_missing(name: str, policy: str, expected: list[str]) -> None:
    spec = {
        "restartPolicy": policy,
        "initContainers": [
            {"name": "migrate"},
            {"name": "sidecar", "restartPolicy": "Always", "ports": [{"containerPort": 15001}]},
        ],
        "containers": [
            {"name": "web", "ports": [{"containerPort": 80}, {"containerPort": 53, "protocol": "UDP"}]},
            {"name": "idle"},
        ],
    }
    assert instead(spec, name) == expected
