"""Simulates the ovn-controllers of the nodes that do not exist: registers their chassis in SB, and binds their ports.

They share one connection and monitor two columns, so they put far less load on SB than real nodes do.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

import msgspec

from bench.ovsdb import Raw, checked

_BATCH = 5000


class SimulatedChassis:
    """The chassis of all simulated nodes."""

    def __init__(self, southbound: Raw) -> None:
        self._raw = southbound
        self._chassis: dict[str, str] = {}
        """The UUID of each simulated Chassis, by name."""
        self._unbound: dict[str, str] = {}
        """The chassis that each Port_Binding waits for."""
        self._work = asyncio.Event()
        self._addresses: dict[str, asyncio.Future[str]] = {}
        self.places: dict[str, str] = {}
        """The node of each port. The caller adds a port before it creates the pod."""

    async def _transact(self, operations: list[Any]) -> list[Any]:
        return checked(await self._raw.send("transact", msgspec.json.encode(["OVN_Southbound", *operations])))

    async def register(self, addresses: Mapping[str, str]) -> None:
        """Insert a Chassis for each node name and address. It has the features of a real one."""
        (real,) = await self._transact([{"op": "select", "table": "Chassis", "where": [], "columns": ["other_config"]}])
        operations: list[Any] = []
        for number, (name, address) in enumerate(addresses.items()):
            encap = {"type": "geneve", "ip": address, "chassis_name": name, "options": ["map", [["csum", "true"]]]}
            row = {"name": name, "hostname": name, "encaps": ["named-uuid", f"e{number}"], **real["rows"][0]}
            operations.append({"op": "insert", "table": "Encap", "uuid-name": f"e{number}", "row": encap})
            operations.append({"op": "insert", "table": "Chassis", "row": row})
            self.places[f"node-{name}"] = name
        results = await self._transact(operations)
        self._chassis = {name: result["uuid"][1] for name, result in zip(addresses, results[1::2], strict=True)}

    def address(self, port: str) -> asyncio.Future[str]:
        """Return the future address of a port that does not exist yet."""
        return self._addresses.setdefault(port, asyncio.get_running_loop().create_future())

    async def bind(self) -> None:
        """Bind each port of a simulated node when it appears, until cancelled."""
        self._raw.on_update = lambda params: self._seen(params[1])
        wanted = {"columns": ["logical_port", "mac"], "select": {"modify": False}}
        self._seen(
            await self._raw.send("monitor", msgspec.json.encode(["OVN_Southbound", "ports", {"Port_Binding": wanted}]))
        )
        while await self._work.wait():
            self._work.clear()
            while self._unbound:
                batch = [self._unbound.popitem() for _ in range(min(_BATCH, len(self._unbound)))]
                await self._transact([_binding(uuid, chassis) for uuid, chassis in batch])

    def _seen(self, updates: Any) -> None:
        for uuid, change in updates.get("Port_Binding", {}).items():
            row = change.get("new")
            if row is None:
                continue
            if chassis := self._chassis.get(self.places.get(row["logical_port"], "")):
                self._unbound[uuid] = chassis
                self._work.set()
            if (waiting := self._addresses.pop(row["logical_port"], None)) is not None and not waiting.done():
                waiting.set_result(row["mac"].split()[1])


def _binding(uuid: str, chassis: str) -> dict[str, Any]:
    row = {"chassis": ["uuid", chassis], "up": True}
    return {"op": "update", "table": "Port_Binding", "where": [["_uuid", "==", ["uuid", uuid]]], "row": row}
