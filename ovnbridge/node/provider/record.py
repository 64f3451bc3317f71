"""The record, in a bridge's OVS row, of the host's addresses, routes and neighbours that the bridge has.

A userspace datapath loses the bridge's link on every restart, and the record restores them.
"""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from ovnbridge.node.linux.link_move import Things

_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")


class Record(NamedTuple):
    """What the link with this ifindex had during one boot of the host."""

    boot_id: str
    ifindex: int
    things: Things

    def is_of_this_boot(self) -> bool:
        return self.boot_id == _boot_id()


def encode(ifindex: int, things: Things) -> str:
    """Return the text of a record of this boot."""
    encoded = [[kind, base64.b64encode(payload).decode()] for kind, payload in things]
    return msgspec.json.encode([_boot_id(), ifindex, encoded]).decode()


def decode(text: str) -> Record:
    """Parse a record. An empty text gives one of no boot."""
    if not text:
        return Record("", 0, [])
    boot_id, ifindex, encoded = msgspec.json.decode(text, type=tuple[str, int, list[tuple[int, str]]])
    return Record(boot_id, ifindex, [(kind, base64.b64decode(payload)) for kind, payload in encoded])


def _boot_id() -> str:
    return _BOOT_ID.read_text().strip()
