"""The single bits of a connection's mark. All features share that mark, so no other module chooses a bit.

`access/marks.py` uses the upper half and the low seven bits for a route.
"""

from __future__ import annotations

import enum


@enum.unique
class Bit(enum.IntEnum):
    """The modules that use these bits explain them."""

    KEEPS_SOURCE = 0x80
    MAY_LEAVE = 0x100
    OF_PLATFORM = 0x200
    TO_ENDPOINT = 0x400
    IS_EGRESS = 0x800
    TO_OWN_NODE_PORT = 0x1000
    FROM_NODE_THROUGH_OVN = 0x2000
    ENDED_BY_MIGRATION = 0x8000
