"""The annotation of the default Vpc through which the ic-controller instructs the controller.

Written by `interconnect/`, read by `compile/vpcs/interconnection`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

import msgspec

ANNOTATION: Final = "ovn.kubernetes.io/interconnection"
_TRANSIT_SWITCH: Final = re.compile(r"ts\d*")


class Interconnection(msgspec.Struct, frozen=True, omit_defaults=True):
    """What this cluster is to other clusters. An empty zone: not connected, and nothing of it is to be left."""

    zone: str = ""
    """The cluster's name among the others."""
    gateways: tuple[str, ...] = ()
    """Nodes, in the order of their turn."""
    switches: Mapping[str, tuple[str, ...]] = {}
    """Our addresses with prefix lengths on each transit switch."""
    routes: bool = False
    """Whether routes are exchanged by themselves."""
    remote: tuple[str, ...] = ()
    """Prefixes that other clusters announce."""


def parse(text: str) -> Interconnection | None:
    """What an annotation says; None when there is none, or nobody can read it."""
    try:
        return msgspec.json.decode(text, type=Interconnection) if text else None
    except (msgspec.DecodeError, UnicodeDecodeError):
        return None


def is_transit_switch(name: str) -> bool:
    """Whether a switch may be one between clusters: `ts`, `ts1`, …"""
    return _TRANSIT_SWITCH.fullmatch(name) is not None
