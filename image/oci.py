"""Writes directories as the layers of an OCI image archive. All files are owned by root."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import os
import struct
import tarfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

EPOCH: Final = int(os.environ.get("SOURCE_DATE_EPOCH", "0"))
"""The modification time of each file in the image, which makes builds reproducible."""
LAYER: Final = "application/vnd.oci.image.layer.v1.tar+gzip"
PATH: Final = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
DOCKER_MANIFEST: Final = "manifest.json"
LAUNCHER: Final = "kube-ovn/setpriv"
"""A copy of setpriv with file capabilities, for `kube-ovn/common.sh`."""
_PERMITTED: Final = {"net_bind_service": 10, "net_admin": 12, "net_raw": 13, "sys_module": 16, "sys_nice": 23}
# struct vfs_cap_data of revision 2, without the effective flag. With it, exec fails in a container that lacks one.
_CAPABILITIES: Final = struct.pack("<5I", 0x02000000, sum(1 << bit for bit in _PERMITTED.values()), 0, 0, 0)


class _Measured(io.RawIOBase):
    """Writes bytes to a file and records their digest and size."""

    def __init__(self, target: Any) -> None:
        self._target = target
        self.digest = hashlib.sha256()
        self.size = 0

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self.digest.update(data)
        self.size += len(data)
        self._target.write(data)
        return len(data)


def _entry(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    if entry.name == LAUNCHER:
        entry.pax_headers = {"SCHILY.xattr.security.capability": _CAPABILITIES.decode(errors="surrogateescape")}
    entry.mtime = EPOCH
    return entry


class Layer(NamedTuple):
    """A compressed layer, in a file."""

    file: Path
    digest: str
    content: str
    """The digest of the uncompressed content."""
    size: int
    """The uncompressed size in bytes."""


def write_layer(file: Path, root: Path) -> Layer:
    """Pack the contents of a directory into a layer."""
    with file.open("wb") as opened:
        compressed = _Measured(opened)
        with gzip.GzipFile(fileobj=compressed, mode="wb", compresslevel=6, mtime=0, filename="") as squeezed:
            plain = _Measured(squeezed)
            with tarfile.open(fileobj=plain, mode="w|") as layer:
                for path in sorted(root.rglob("*")):
                    layer.add(path, path.relative_to(root).as_posix(), recursive=False, filter=_entry)
    return Layer(file, compressed.digest.hexdigest(), plain.digest.hexdigest(), plain.size)


def write_archive(archive: Path, layers: Sequence[Layer], names: Sequence[str], architecture: str) -> str:
    """Write the image, and return its digest. Without an entry point, Kube-OVN's manifests can pass their commands."""
    with tarfile.open(archive, "w") as out:

        def add(name: str, content: bytes) -> None:
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o644
            out.addfile(entry, io.BytesIO(content))

        def blob(value: Any, kind: str) -> dict[str, Any]:
            content = json.dumps(value, sort_keys=True).encode()
            digest = hashlib.sha256(content).hexdigest()
            add(f"blobs/sha256/{digest}", content)
            return {"mediaType": kind, "digest": f"sha256:{digest}", "size": len(content)}

        for layer in layers:
            entry = tarfile.TarInfo(f"blobs/sha256/{layer.digest}")
            entry.size, entry.mode = layer.file.stat().st_size, 0o644
            with layer.file.open("rb") as file:
                out.addfile(entry, file)
        platform = {"architecture": architecture, "os": "linux"}
        configuration = {
            **platform,
            "config": {"Env": [PATH], "WorkingDir": "/"},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{layer.content}" for layer in layers]},
        }
        manifest: dict[str, Any] = {
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": blob(configuration, "application/vnd.oci.image.config.v1+json"),
            "layers": [
                {"mediaType": LAYER, "digest": f"sha256:{layer.digest}", "size": layer.file.stat().st_size}
                for layer in layers
            ],
        }
        described = {**blob(manifest, manifest["mediaType"]), "platform": platform}
        named = [
            {**described, "annotations": {"io.containerd.image.name": name, "org.opencontainers.image.ref.name": name}}
            for name in names
        ]
        add("index.json", json.dumps({"schemaVersion": 2, "manifests": named}).encode())
        # Trivy opens an archive only by Docker's list of images.
        paths = [f"blobs/{one['digest'].replace(':', '/')}" for one in (manifest["config"], *manifest["layers"])]
        add(DOCKER_MANIFEST, json.dumps([{"Config": paths[0], "RepoTags": list(names), "Layers": paths[1:]}]).encode())
        add("oci-layout", b'{"imageLayoutVersion": "1.0.0"}')
    return str(described["digest"])
