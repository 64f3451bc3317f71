"""The format of the `ovnbridge sysdump` archive. `sysdump.py` writes it, and `--from-dir` reads it, packed or unpacked.

Secrets are excluded by an allow list. An object keeps only the top-level fields that features read. A container loses
its environment, command line and probes, except the flag `-localip` of a DNS cache. BGP passwords are replaced.
"""

from __future__ import annotations

import argparse
import re
import shlex
import tarfile
import tempfile
import zlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge.engine.feature import Kind
from ovnbridge.model import dns_cache
from ovnbridge.operations.sources.files import InputError

OBJECTS: Final = "objects"
NB: Final = "nb.db"
SB: Final = "sb.db"
FLAGS: Final = "controller-flags"
FLOWS: Final = "flows.json"
MISSING: Final = "MISSING.txt"

_ALWAYS_UNPACKED: Final = 32 << 20
_MAX_COMPRESSION: Final = 200
_CONTAINERS: Final = frozenset({"containers", "initContainers", "ephemeralContainers"})
_OF_CONTAINER: Final = frozenset({"name", "image", "ports", "resources", "restartPolicy"})
_COPY: Final = "kubectl.kubernetes.io/last-applied-configuration"
"""The annotation in which kubectl stores the whole applied object, including its environment."""
_REMOVED: Final = "removed"
_PASSWORD: Final = re.compile(r'(?<="password":")(?:[^"\\]|\\.)+')
"""A BGP password in the plan of a gateway, which is an annotation with JSON."""


def scrubbed(kind: Kind, entry: Mapping[str, Any]) -> dict[str, Any]:
    """Return an object without the fields that no feature reads or that may contain secrets."""
    fields = {field.encode_name for field in msgspec.structs.fields(kind.type)}
    metadata = {name: value for name, value in entry["metadata"].items() if name != "managedFields"}
    if annotations := metadata.get("annotations"):
        metadata["annotations"] = {
            name: _PASSWORD.sub(_REMOVED, text) for name, text in annotations.items() if name != _COPY
        }
    kept = {name: _without_environment(value) for name, value in entry.items() if name in fields}
    return {**kept, "metadata": metadata}


def _without_environment(value: Any) -> Any:
    if isinstance(value, list):
        return [_without_environment(entry) for entry in value]
    if not isinstance(value, dict):
        return value
    if value.get("password"):
        value = {**value, "password": _REMOVED}
    scrubbed = {}
    for name, inner in value.items():
        if name in _CONTAINERS and isinstance(inner, list):
            scrubbed[name] = [_container_summary(container) for container in inner]
        else:
            scrubbed[name] = _without_environment(inner)
    return scrubbed


def _container_summary(container: Any) -> dict[str, Any]:
    summary = {key: container[key] for key in container if key in _OF_CONTAINER}
    command_line = [*(container.get("command") or ()), *(container.get("args") or ())]
    if addresses := ",".join(dns_cache.addresses_in(command_line)):
        summary["args"] = ["-localip", addresses]
    return summary


@contextmanager
def opened(values: argparse.Namespace) -> Iterator[None]:
    """If `--from-dir` names a sysdump, use its objects, databases and flags for the duration of the block.

    Command-line arguments take precedence. Raises InputError.
    """
    given: Path | None = getattr(values, "from_dir", None)
    with tempfile.TemporaryDirectory(prefix="ovnbridge-") as place:
        if given is not None and given.is_file() and _is_archive(given):
            given = _unpacked(given, Path(place))
        if given is not None and (given / OBJECTS).is_dir() and (given / FLAGS).is_file():
            values.from_dir = given / OBJECTS
            for name, file in (("nb", given / NB), ("sb", given / SB)):
                if not getattr(values, name) and file.is_file():
                    setattr(values, name, str(file))
            values.rest = [*_flags(given / FLAGS), *values.rest]
        yield


def _is_archive(path: Path) -> bool:
    try:
        return tarfile.is_tarfile(path)
    except (OSError, EOFError, zlib.error) as error:
        raise InputError(f"{path}: {error}") from error


def _flags(path: Path) -> list[str]:
    try:
        return shlex.split(path.read_text())
    except (OSError, ValueError) as error:
        raise InputError(f"the sysdump's {FLAGS} cannot be read: {error}") from error


def _unpacked(archive: Path, place: Path) -> Path:
    """Unpack an archive into `place` and return its top directory.

    It is untrusted, so only regular files are written, and only as much as a real sysdump of its size can have.
    """
    room = _ALWAYS_UNPACKED + _MAX_COMPRESSION * archive.stat().st_size
    try:
        with tarfile.open(archive) as packed:
            for member in packed:
                room -= member.size + tarfile.BLOCKSIZE
                if room < 0:
                    advice = "if you trust it, unpack it and give the directory"
                    raise InputError(f"{archive}: it unpacks to over {_MAX_COMPRESSION} times its size: {advice}")
                content = packed.extractfile(member) if member.isfile() else None
                if content is None:
                    continue
                path = (place / member.name).resolve()
                if not path.is_relative_to(place.resolve()):
                    raise InputError(f"{archive}: {member.name} would be written outside the target directory")
                path.parent.mkdir(parents=True, exist_ok=True)
                with path.open("wb") as file:
                    while part := content.read(1 << 20):
                        file.write(part)
    except (tarfile.TarError, OSError, EOFError, ValueError, zlib.error) as error:
        raise InputError(f"{archive}: {error}") from error
    inside = list(place.iterdir())
    return inside[0] if len(inside) == 1 and inside[0].is_dir() else place
