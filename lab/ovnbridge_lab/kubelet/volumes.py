"""Mounts `downwardAPI` volumes whose files are single annotations, and updates them. Other volumes are not mounted."""

from __future__ import annotations

import re
import shutil
from collections.abc import Sequence
from pathlib import Path

from ovnbridge_lab.client import Object
from ovnbridge_lab.machine import Holder

_ANNOTATION = re.compile(r"metadata\.annotations\['(.+)'\]")
_MOUNT = 'mkdir -p "$1" "$2" && mount -n --bind "$1" "$2" && shift 2 && exec "$@"'


def files_of(volume: Object) -> dict[str, str]:
    """Return the annotation of each file by path, or nothing if the lab does not mount the volume."""
    items = (volume.get("downwardAPI") or {}).get("items") or ()
    found = {item["path"]: _ANNOTATION.fullmatch((item.get("fieldRef") or {}).get("fieldPath", "")) for item in items}
    files = {path: match[1] for path, match in found.items() if match and re.fullmatch(r"\w[\w.-]*", path)}
    return files if len(files) == len(found) else {}


def _directory(pod: Object) -> str:
    return f"/run/volumes/{pod['metadata']['uid']}"


def refresh(root: Holder, pod: Object) -> None:
    """Replace the files atomically with the pod's current annotations."""
    for volume in pod["spec"].get("volumes") or ():
        directory = Path(f"/proc/{root.pid}/root{_directory(pod)}", volume["name"])
        for path, annotation in files_of(volume).items():
            directory.mkdir(parents=True, exist_ok=True)
            (directory / ".new").write_text((pod["metadata"].get("annotations") or {}).get(annotation, ""))
            (directory / ".new").replace(directory / path)


def remove(root: Holder, pod: Object) -> None:
    """Delete the files of a pod."""
    shutil.rmtree(f"/proc/{root.pid}/root{_directory(pod)}", ignore_errors=True)


def mounted(pod: Object, container: Object, command: Sequence[str]) -> list[str]:
    """Wrap a container's command so that it runs with its volumes."""
    known = {volume["name"] for volume in pod["spec"].get("volumes") or () if files_of(volume)}
    wrapped = list(command)
    for mount in container.get("volumeMounts") or ():
        if mount["name"] in known:
            paths = (f"{_directory(pod)}/{mount['name']}", mount["mountPath"])
            wrapped = ["unshare", "--mount", "--propagation=slave", "sh", "-c", _MOUNT, "sh", *paths, *wrapped]
    return wrapped
