"""The two settings that make a node's tunnel fast, and the Node's record of them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.kube import Node

RECORD: Final = "ovnbridge.io/tunnel-settings"
"""Annotation of a Node, with a `TunnelRecord`."""
OFFLOAD: Final = "offload"
"""The tunnel link leaves checksums and segmentation to the NIC."""
NOTRACK: Final = "notrack"
"""Conntrack ignores the node's own tunnel packets."""
SETTINGS: Final = (OFFLOAD, NOTRACK)
AUTO: Final = "auto"
MODES: Final = (AUTO, "on", "off")


class TunnelRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """A setting that is in neither `on` nor `off` is off until it has passed a test."""

    host: str = ""
    """The kernel, NICs and flags for which the record holds."""
    on: tuple[str, ...] = ()
    off: Mapping[str, str] = {}
    """The reason for each setting that stays off."""

    def encoded(self) -> str:
        """Return the value of the annotation."""
        return msgspec.json.encode(self, order="deterministic").decode()


def record_of(node: Node | None) -> TunnelRecord:
    """Return a Node's record, or an empty one."""
    try:
        return msgspec.json.decode(node.metadata.annotation(RECORD) if node is not None else "", type=TunnelRecord)
    except INVALID_JSON:
        return TunnelRecord()
