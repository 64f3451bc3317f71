"""A directory of container images in OCI layout, and a command that adds a root file system as an image.

    layout.py DIRECTORY ROOT [--entrypoint WORD]… [--command WORD]… [--user UID:GID] [--env NAME=VALUE]… NAME…

`kubernetes/images/build.sh` runs the command, `archive` adds users' images, and `registry` serves such directories.
This module needs only the standard library.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import platform
import shutil
import tarfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import IO, Any

NAME = "io.containerd.image.name"
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
CONFIGURATION = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar"
_ARCHITECTURE = {"aarch64": "arm64", "x86_64": "amd64"}.get(platform.machine(), platform.machine())

Descriptor = dict[str, Any]
"""Type, digest and size of a blob."""


class Layout:
    """An OCI layout: images by name, and blobs by digest."""

    def __init__(self, directory: Path) -> None:
        self.blobs = directory / "blobs" / "sha256"
        self._index = directory / "index.json"

    def names(self) -> dict[str, Descriptor]:
        """Return the manifest of each image, by name."""
        if not self._index.exists():
            return {}
        return {entry["annotations"][NAME]: entry for entry in json.loads(self._index.read_text())["manifests"]}

    def name(self, manifest: Descriptor, names: Iterable[str]) -> None:
        """Tag an image. Any other image with one of these names loses it."""
        known = {**self.names(), **dict.fromkeys(names, manifest)}
        entries = [{**entry, "annotations": {NAME: name}} for name, entry in known.items()]
        partial = self._index.with_suffix(".partial")
        partial.write_text(json.dumps({"schemaVersion": 2, "manifests": entries}, indent=1))
        partial.rename(self._index)

    def image(self, configuration: Descriptor, layers: list[Descriptor]) -> Descriptor:
        """Store the manifest of an image whose blobs are already stored."""
        manifest = {"schemaVersion": 2, "mediaType": MANIFEST, "config": configuration, "layers": layers}
        return self.document(manifest, MANIFEST)

    def document(self, value: Mapping[str, Any], kind: str) -> Descriptor:
        content = json.dumps(value).encode()
        self.blobs.mkdir(parents=True, exist_ok=True)
        digest = hashlib.sha256(content).hexdigest()
        (self.blobs / digest).write_bytes(content)
        return {"mediaType": kind, "digest": f"sha256:{digest}", "size": len(content)}

    def blob(self, content: IO[bytes], kind: str) -> Descriptor:
        self.blobs.mkdir(parents=True, exist_ok=True)
        partial = self.blobs / ".partial"
        with partial.open("wb") as target:
            shutil.copyfileobj(content, target)
        return self._keep(partial, kind)

    def tree(self, root: Path) -> Descriptor:
        """Store a directory tree as a layer, with all files owned by root."""
        self.blobs.mkdir(parents=True, exist_ok=True)
        partial = self.blobs / ".partial"
        with tarfile.open(partial, "w") as archive:
            archive.add(root, ".", filter=_owned_by_root)
        return self._keep(partial, LAYER)

    def _keep(self, partial: Path, kind: str) -> Descriptor:
        with partial.open("rb") as content:
            digest = hashlib.file_digest(content, "sha256").hexdigest()
        size = partial.stat().st_size
        partial.rename(self.blobs / digest)
        return {"mediaType": kind, "digest": f"sha256:{digest}", "size": size}


def _owned_by_root(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    return entry


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("directory", type=Path)
    parser.add_argument("root", type=Path)
    for flag in ("--entrypoint", "--command", "--env"):
        parser.add_argument(flag, action="append", default=[])
    parser.add_argument("--user")
    parser.add_argument("names", nargs="+")
    values = parser.parse_args()
    layout = Layout(values.directory)
    layer = layout.tree(values.root)
    settings = {
        "Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", *values.env],
        "Entrypoint": values.entrypoint,
        "Cmd": values.command,
        "User": values.user,
        "WorkingDir": "/",
    }
    configuration = {
        "architecture": _ARCHITECTURE,
        "os": "linux",
        "config": {key: value for key, value in settings.items() if value},
        "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]},
    }
    layout.name(layout.image(layout.document(configuration, CONFIGURATION), [layer]), values.names)


if __name__ == "__main__":
    main()
