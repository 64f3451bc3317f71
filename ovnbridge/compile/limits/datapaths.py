"""Finds out whether a node has the userspace datapath, which has limits of its own."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from ovnbridge.compile.nodes.chassis import CHASSIS
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.ovn import Key

_USERSPACE: Final = "UserspaceChassis"
"""World table: True for each chassis with the userspace datapath. Key: name."""


@memoised
def has_userspace(reader: Reader) -> bool:
    return bool(reader.keys(_USERSPACE))


def _is_userspace(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, bool | None]:
    return str(key), (row.get("other_config") or {}).get("datapath-type") == "netdev" or None


FACT: Final = Fact(CHASSIS, _USERSPACE, _is_userspace)
