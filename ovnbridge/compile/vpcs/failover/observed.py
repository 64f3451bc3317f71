"""Reads the inputs of the state machine: an external port's BFD session, its timeout, and where OVN bound the port."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from ovnbridge.compile.vpcs.failover import states
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.reader import Reader
from ovnbridge.model.ovn import Key

_HOST: Final = "GatewayPortHost"
"""World table: the chassis that has each gateway port. OVN reports it since 23.09. Key: port name."""


def state_to_store(reader: Reader, port: str, gateway: str, chassis: tuple[str, ...]) -> states.Session:
    """Return the failover state to store for a port's session with the external gateway."""
    key = states.session_key(port, gateway)
    stored = reader.get(states.SESSIONS, key) or states.Session()
    timed_out = reader.get(states.TIMED_OUT, key) == stored
    return states.next_state(chassis, stored, hosting_chassis(reader, port), timed_out=timed_out)


def hosting_chassis(reader: Reader, port: str) -> str:
    """Return the chassis that has a gateway port, or "" if OVN reports none."""
    return reader.get(_HOST, port) or ""


def _host(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, str | None]:
    return str(key), (row.get("status") or {}).get("hosting-chassis")


FACT: Final = Fact("Logical_Router_Port", _HOST, _host)
