"""The limits that keep one VPC from using up a node, and the annotations that carry them.

A NetworkClass has them in `spec.limits`, which the controller copies to `CLASS_LIMITS` of its Vpcs. An administrator's
`LIMITS` on a Vpc overrides single values. Agents do not watch Vpcs, so each Subnet gets the result as `RECORD`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.numbers import is_whole

LIMITS: Final = "ovnbridge.io/limits"
CLASS_LIMITS: Final = "ovnbridge.io/class-limits"
RECORD: Final = "ovnbridge.io/network-limits"
DEFAULT: Final = "default"
"""The value of `LIMITS` that changes no single limit."""
USUAL_TABLE_SIZE: Final = 262144
SNAT_PORTS: Final = 64512
"""The source ports above 1023 that SNAT has for one server."""
_PERCENTAGE: Final = re.compile(r"(100|[1-9]?[0-9])%")
_LARGEST: Final = {"connections": 10**9, "sourcePorts": SNAT_PORTS, "controlPackets": 10**6, "upcalls": 10**6}


class Limits(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """What a VPC may use on each node, with the defaults. 0 means no limit."""

    connections: int | str = "10%"
    source_ports: int = 16000
    control_packets: int = 100
    upcalls: int = 2000

    def entries(self, table_size: int) -> int:
        """Return the limit of conntrack entries on a node whose table has this size."""
        if isinstance(self.connections, int):
            return self.connections
        percent = int(self.connections.removesuffix("%"))
        return max(table_size * percent // 100, 1) if percent else 0

    def text(self) -> str:
        """Return the value of an annotation."""
        return ",".join(f"{name}={value}" for name, value in msgspec.to_builtins(self).items())


def overridden(limits: Limits, values: Mapping[str, int | str]) -> Limits:
    """Return limits with other values, which have the names of `spec.limits`. Raises ValueError."""
    merged = msgspec.to_builtins(limits)
    for name, value in values.items():
        if name not in _LARGEST:
            raise ValueError(f"{name!r} is no limit: use {', '.join(_LARGEST)}")
        text = str(value)
        if name == "connections" and _PERCENTAGE.fullmatch(text):
            merged[name] = text
        elif is_whole(text, most=_LARGEST[name]):
            merged[name] = int(text)
        else:
            share = ", or a percentage such as 10%" if name == "connections" else ""
            raise ValueError(f"the limit {name} is {text!r}: write a number from 0 to {_LARGEST[name]}{share}")
    return msgspec.convert(merged, Limits)


def parsed(text: str, limits: Limits) -> Limits:
    """Return limits with the values of an annotation, such as `connections=5000,upcalls=0`. Raises ValueError."""
    pairs = (entry.partition("=") for entry in text.split(",") if entry.strip() not in ("", DEFAULT))
    return overridden(limits, {name.strip(): value.strip() for name, _, value in pairs})


class LimitsRecord(msgspec.Struct, frozen=True, rename="camel"):
    """The value of `RECORD`. Events about a VPC without a TenantNetwork need the Vpc's UID."""

    limits: Limits
    vpc_uid: str = ""

    def __post_init__(self) -> None:
        overridden(self.limits, msgspec.to_builtins(self.limits))

    def encoded(self) -> str:
        """Return the annotation's text."""
        return msgspec.json.encode(self).decode()


def record_in(text: str) -> LimitsRecord | None:
    """Return the record in an annotation, or None if it is absent or malformed."""
    try:
        return msgspec.json.decode(text, type=LimitsRecord)
    except INVALID_JSON:
        return None


def meter_name(vpc: str) -> str:
    """Return the name of a VPC's Meter and Copp in OVN."""
    return f"limits_{vpc}"
