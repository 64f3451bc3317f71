"""Decides `--nb-layout=auto`. A new cluster gets the large layout, and an existing one keeps its own.

The default Vpc records the layout in an annotation. Without it, the cluster has the standard layout.
"""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.compile.options import _AUTO, LARGE, STANDARD, Options
from ovnbridge.model.crd.vpc import Vpc

ANNOTATION: Final = "ovnbridge.io/nb-layout"


def decided(options: Options, default_vpc: Vpc | None) -> Options:
    """Return the options with `standard` or `large` in place of `auto`."""
    if options.nb_layout != _AUTO:
        return options
    is_large = default_vpc is None or default_vpc.metadata.annotation(ANNOTATION) == LARGE
    return msgspec.structs.replace(options, nb_layout=LARGE if is_large else STANDARD)
