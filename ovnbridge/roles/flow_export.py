"""The agent's flags for the export of flow records, and their validation."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from typing import Final
from urllib.parse import urlsplit

from ovnbridge.settings import Flag, boolean

_DESTINATIONS: Final = (
    Flag("flow-export-stdout", False, "write flow records to standard output (ovnbridge only)", boolean),
    Flag("flow-export-dir", "", "directory in which to write flow records to NODE.jsonl (ovnbridge only)"),
    Flag("flow-export-otlp", "", "URL of an OTLP/HTTP receiver of flow records (ovnbridge only)"),
)
_OF_FILES: Final = (
    Flag("flow-export-file-mib", 100, "size at which the file of flow records is rotated (ovnbridge only)", int),
    Flag("flow-export-files", 10, "files of flow records to keep, with the current one (ovnbridge only)", int),
)
_OF_ALL: Final = (
    Flag(
        "flow-export-traffic",
        "application",
        "all also exports kubelet probes and ovnbridge's checks (ovnbridge only)",
        choices=("application", "all"),
    ),
    Flag(
        "flow-export-controller",
        "",
        "URL of the controller that names exported records; found by its pods when empty (ovnbridge only)",
    ),
)
FLAGS: Final = (*_DESTINATIONS, *_OF_FILES, *_OF_ALL)


def is_on(settings: argparse.Namespace) -> bool:
    """Return whether the export has a destination."""
    return any(_changed(settings, _DESTINATIONS))


def problems(settings: argparse.Namespace) -> Iterator[str]:
    """Yield a message for each flag that is invalid or has no effect."""
    for name in ("otlp", "controller"):
        url = getattr(settings, f"flow_export_{name}")
        if url and not _is_url(url):
            yield f"--flow-export-{name} must be a URL such as http://HOST:PORT, without a user or a query"
    if settings.flow_export_file_mib < 1 or settings.flow_export_files < 2:
        yield "--flow-export-file-mib must be at least 1, and --flow-export-files at least 2"
    if not settings.flow_export_dir:
        yield from (f"--{name} needs --flow-export-dir" for name in _changed(settings, _OF_FILES))
    if not is_on(settings):
        destinations = "--flow-export-stdout, --flow-export-dir or --flow-export-otlp"
        yield from (f"--{name} needs {destinations}" for name in _changed(settings, _OF_ALL))


def _changed(settings: argparse.Namespace, flags: tuple[Flag, ...]) -> Iterator[str]:
    return (flag.name for flag in flags if getattr(settings, flag.name.replace("-", "_")) != flag.default)


def _is_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        has_server = bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    is_plain = text.isascii() and text.isprintable() and not any(sign in text for sign in " @?#")
    return parts.scheme in ("http", "https") and has_server and is_plain
