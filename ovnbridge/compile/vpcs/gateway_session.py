"""Reads the observed state that `failover.py` decides on: an external port's BFD session, and where OVN bound it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from ovnbridge.compile.vpcs import failover
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.reader import Reader
from ovnbridge.model.ovn import Key

_HOST: Final = "GatewayPortHost"
"""World table: the chassis that has each gateway port. OVN reports it since 23.09. Key: port name."""


def next_state(reader: Reader, port: str, gateway: str, chassis: tuple[str, ...]) -> failover.Session:
    """Return the failover state to store for a port's session with the external gateway."""
    key = failover.session_key(port, gateway)
    stored = reader.get(failover.SESSIONS, key) or failover.Session()
    timed_out = reader.get(failover.TIMED_OUT, key) == stored
    return failover.after(chassis, stored, hosting_chassis(reader, port), timed_out=timed_out)


def hosting_chassis(reader: Reader, port: str) -> str:
    """Return the chassis that has a gateway port, or "" if OVN reports none."""
    return reader.get(_HOST, port) or ""


def _host(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, str | None]:
    return str(key), (row.get("status") or {}).get("hosting-chassis")


FACT: Final = Fact("Logical_Router_Port", _HOST, _host)
