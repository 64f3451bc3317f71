"""Finds this release's chart."""

from __future__ import annotations

from pathlib import Path

import ovnbridge


def directory() -> Path:
    """Return the chart in the package, or that of the checkout around it."""
    package = Path(ovnbridge.__file__).parent
    return package / "chart" if (package / "chart").is_dir() else package.parent / "charts" / "ovnbridge"
