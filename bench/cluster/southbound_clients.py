"""Simulated clients of SB, which make it send each change as often as in a cluster with as many nodes.

Each monitors the tables that change with a pod or a Service. It asks for no initial rows, and discards the updates.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Sequence
from typing import Any

from ovnbridge_lab import Lab

from bench.processes import BenchError

CLIENTS = 200
_BY_DATAPATH = {"Port_Binding": "datapath", "Logical_Flow": "logical_datapath", "Multicast_Group": "datapath"}
_WHOLE = ("Address_Set", "Port_Group", "Load_Balancer")


class _Discard(asyncio.Protocol):
    def __init__(self) -> None:
        self.reply: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def data_received(self, data: bytes) -> None:
        if not self.reply.done():
            self.reply.set_result(data)


def _monitor_request(datapaths: Sequence[str], *, monitor_all: bool) -> bytes:
    """Return the request of an ovn-controller whose node needs all datapaths, as in a cluster with one VPC."""
    conditions: dict[str, list[Any]] = {table: [True] for table in (*_BY_DATAPATH, *_WHOLE)}
    if not monitor_all:
        for table, column in _BY_DATAPATH.items():
            conditions[table] = [[column, "==", ["uuid", datapath]] for datapath in datapaths]
        conditions["Logical_Flow"].append(["logical_dp_group", "!=", ["set", []]])
    tables = {table: [{"where": where, "select": {"initial": False}}] for table, where in conditions.items()}
    return json.dumps({"id": 1, "method": "monitor_cond", "params": ["OVN_Southbound", "node", tables]}).encode()


@contextlib.asynccontextmanager
async def connected(lab: Lab, *, monitor_all: bool = False) -> AsyncIterator[None]:
    """Keep `CLIENTS` clients connected. `monitor_all` is ovn-controller's setting `ovn-monitor-all`."""
    datapaths = await lab.sbctl("--bare", "--columns=_uuid", "list", "Datapath_Binding")
    request = _monitor_request(datapaths.split(), monitor_all=monitor_all)
    socket = str(lab.remote.paths.central / "run" / "ovnsb_db.sock")
    with contextlib.ExitStack() as stack:
        for _ in range(CLIENTS):
            transport, client = await asyncio.get_running_loop().create_unix_connection(_Discard, socket)
            stack.callback(transport.abort)
            transport.write(request)
            reply, _ = json.JSONDecoder().raw_decode((await client.reply).decode())
            if reply["error"] is not None:
                raise BenchError(f"SB rejects a simulated client: {reply['error']}")
        yield
