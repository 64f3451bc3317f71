"""Unpacks image archives (`docker save`, `podman save`, `ctr export`) into the layout that the registry serves."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path
from typing import IO, Any

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.nodes.layout import CONFIGURATION, LAYER, NAME, Descriptor, Layout

_REFERENCE = "org.opencontainers.image.ref.name"


def load(archive: Path, layout: Layout) -> list[str]:
    """Add an archive's images to a layout. Returns their fully qualified names."""
    try:
        with tarfile.open(archive) as opened:
            files = {member.name.removeprefix("./"): member for member in opened if not member.isdir()}
            found = _oci(opened, files, layout) if "index.json" in files else {}
            if not found and ("manifest.json" in files or "index.json" not in files):
                found = _docker(opened, files, layout)
    except (OSError, tarfile.TarError, json.JSONDecodeError, KeyError) as error:
        raise LabError(f"{archive}: not an archive of container images: {error!r}") from error
    if not found:
        raise LabError(f"{archive}: no image in it has a name (save it by name, not by its ID)")
    for name, manifest in found.items():
        layout.name(manifest, [name])
    return list(found)


def full_name(name: str) -> str:
    """Qualify an image name: `nginx` becomes docker.io/library/nginx:latest."""
    first, slash, _ = name.partition("/")
    if not slash:
        name = f"docker.io/library/{name}"
    elif not ("." in first or ":" in first or first == "localhost"):
        name = f"docker.io/{name}"
    return name if ":" in name.rpartition("/")[2] else f"{name}:latest"


def _oci(opened: tarfile.TarFile, files: dict[str, tarfile.TarInfo], layout: Layout) -> dict[str, Descriptor]:
    found = {}
    for entry in json.load(_content(opened, files["index.json"]))["manifests"]:
        annotations = entry.get("annotations") or {}
        names = (annotations.get(NAME, ""), annotations.get(_REFERENCE, ""))
        # The second annotation may hold only a tag.
        name = next((name for name in names if "/" in name or ":" in name), "")
        if name:
            found[full_name(name)] = {key: entry[key] for key in ("mediaType", "digest", "size")}
    if found:
        for name, member in files.items():
            if name.startswith("blobs/sha256/"):
                layout.blob(_content(opened, member), "")
    return found


def _docker(opened: tarfile.TarFile, files: dict[str, tarfile.TarInfo], layout: Layout) -> dict[str, Descriptor]:
    """Load the legacy Docker format, in which `manifest.json` names the configuration and layer files."""
    found: dict[str, Descriptor] = {}
    images: list[dict[str, Any]] = json.load(_content(opened, files["manifest.json"]))
    for image in images:
        layers = [layout.blob(_content(opened, files[name]), LAYER) for name in image["Layers"]]
        configuration = layout.blob(_content(opened, files[image["Config"]]), CONFIGURATION)
        manifest = layout.image(configuration, layers)
        found |= {full_name(name): manifest for name in image.get("RepoTags") or ()}
    return found


def _content(opened: tarfile.TarFile, member: tarfile.TarInfo) -> IO[bytes]:
    content = opened.extractfile(member)
    if content is None:
        raise KeyError(member.name)
    return content
