"""Reads the errors of the CNI library, which the kubelet repeats in a pod's events."""

from __future__ import annotations

import re
from typing import Final

_NOT_FOUND: Final = re.compile(r'failed to find plugin \\*"kube-ovn\\*" in path \[(/[\w./-]+)')


def unfound_plugin(message: str) -> str:
    """Return the remedy if a message says that the runtime does not find ovnbridge's plug-in, or ""."""
    found = _NOT_FOUND.search(message)
    if found is None:
        return ""
    return f"the runtime looks for CNI plug-ins in {found[1]}: set the chart's value cni_conf.CNI_BIN_DIR to that"
