"""Where the tests find other projects' files. CONTRIBUTING.md lists them, and a test skips without its file."""

from __future__ import annotations

import os
from pathlib import Path

_BESIDE_CHECKOUT = Path(__file__).parents[3] / "shared"
REFERENCE_FILES = Path(os.environ.get("OVNBRIDGE_SHARED", _BESIDE_CHECKOUT)) / "reference"
