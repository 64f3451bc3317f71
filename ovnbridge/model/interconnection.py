"""The annotation of the default Vpc that carries the OVN-IC settings.

The ic-controller role writes it, and `compile/vpcs/interconnection.py` reads it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON

ANNOTATION: Final = "ovn.kubernetes.io/interconnection"
_TRANSIT_SWITCH: Final = re.compile(r"ts\d*")


class Interconnection(msgspec.Struct, frozen=True, omit_defaults=True):
    """This cluster's OVN-IC settings. An empty `zone` means disconnected, and all OVN-IC rows are removed."""

    zone: str = ""
    """The cluster's availability zone name."""
    gateways: tuple[str, ...] = ()
    """The gateway nodes, in order of priority."""
    switches: Mapping[str, tuple[str, ...]] = {}
    """This cluster's addresses, with prefix lengths, by transit switch."""
    routes: bool = False
    """Whether routes are advertised and learned automatically."""
    remote: tuple[str, ...] = ()
    """Prefixes that other clusters announce."""


def parse(text: str) -> Interconnection | None:
    """Parse the annotation. Return None if it is empty or malformed."""
    try:
        return msgspec.json.decode(text, type=Interconnection) if text else None
    except INVALID_JSON:
        return None


def is_transit_switch(name: str) -> bool:
    """Return whether a switch has the name of a transit switch: `ts`, `ts1` and so on."""
    return _TRANSIT_SWITCH.fullmatch(name) is not None
