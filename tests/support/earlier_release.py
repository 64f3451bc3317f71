"""The image and the chart of the previous release, built from this repository's history."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
COMMIT = "13d37ee"
SOURCE = ROOT / "build" / f"release-{COMMIT}"
CHART = SOURCE / "charts" / "ovnbridge"
OVN = "25.03.0"
"""The version in that image: Debian 13's."""


def image() -> Path:
    """Build the image once, and return its archive."""
    if not (found := list(SOURCE.glob("build/image/ovnbridge-*.tar"))):
        SOURCE.mkdir(parents=True, exist_ok=True)
        files = subprocess.run(["git", "archive", COMMIT], cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout
        subprocess.run(["tar", "-x", "-C", SOURCE], input=files, check=True)
        subprocess.run([sys.executable, SOURCE / "image" / "build.py"], check=True)
        found = list(SOURCE.glob("build/image/ovnbridge-*.tar"))
    return found[0]
