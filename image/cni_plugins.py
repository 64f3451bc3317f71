"""Builds the standard CNI plug-ins that the agent copies to the host; see `ovnbridge/node/cni/install.py`."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

import cache
from debian_archive import Processor
from messages import progress

PLUGINS: Final = ("main/loopback", "meta/portmap", "main/macvlan", "main/ipvlan")
MODULE: Final = Path(__file__).resolve().parent.parent / "kubernetes" / "cni-plugins"
TOOLCHAIN: Final = "go1.26.8"
"""Each version of Go gives other bytes. Since Go 1.21, the go command fetches the one that GOTOOLCHAIN names."""
_REMEDY: Final = (
    "Run `apt-get install golang-go`, on Debian 12 with `-t bookworm-backports` after adding that suite. "
    "Or use the Dockerfile."
)


def require_go() -> None:
    """End the program unless the host's Go can switch to `TOOLCHAIN`."""
    if shutil.which("go") is None:
        sys.exit(f"The image's CNI plug-ins need Go 1.21 or newer, and this host has no Go. {_REMEDY}")
    report = subprocess.check_output(["go", "version"], cwd="/", env={**os.environ, "GOTOOLCHAIN": "local"}, text=True)
    found = re.search(r"go1\.(\d+)", report)
    if found and int(found[1]) < 21:
        sys.exit(f"The image's CNI plug-ins need Go 1.21 or newer, and this host has {found[0]}. {_REMEDY}")


def standard_plugins(processor: Processor) -> Path:
    """Return a directory of static programs: they run on the host, whose C library may be old or absent."""
    key = cache.key(*(path.read_text() for path in (Path(__file__), MODULE / "go.mod", MODULE / "go.sum")))
    target = cache.directory() / "cni-plugins" / f"{processor.debian}-{key}"
    return cache.make_once(target, lambda new: _build(processor, new))


def _build(processor: Processor, target: Path) -> None:
    progress("building the standard CNI plug-ins")
    packages = [f"github.com/containernetworking/plugins/plugins/{name}" for name in PLUGINS]
    command = ["go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", f"-o={target}/"]
    settings = {
        "CGO_ENABLED": "0",
        "GOAMD64": "v1",
        "GOARCH": processor.debian,
        "GOARM64": "v8.0",
        "GOFLAGS": "-mod=readonly",
        "GOOS": "linux",
        "GOTOOLCHAIN": TOOLCHAIN,
        "GOWORK": "off",
    }
    subprocess.run([*command, *packages], check=True, cwd=MODULE, env={**os.environ, **settings})
