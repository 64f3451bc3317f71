"""Measures how many ports per second the committer inserts into a large switch, against a raw client.

The raw client sends pre-serialised transactions of 100 ports, while no client monitors the database. For
`monitored_ratio` it also monitors all ports, as a client with a replica must. The committer starts from desired rows
and maintains its replica. Each in turn adds the same number of ports to the same database, and the ports are removed in
between.
"""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

from bench import baseline
from bench.generate import SUBNET, Cluster, address, mac, owner
from bench.ovsdb import Ovsdb, connect
from bench.processes import Machine
from bench.report import Measurement
from bench.settings import Settings
from ovnbridge.engine.desired import DesiredStore, UnitKey
from ovnbridge.engine.diff import Differ
from ovnbridge.engine.items import Row
from ovnbridge.model.ovn import NORTHBOUND, Ref
from ovnbridge.observe.loop import settle_garbage_collector
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.commit.committer import Committer
from ovnbridge.ovsdb.replica import Replica

TARGETS = {10_000: 0.8, 50_000: 0.6}
BATCH, WINDOW = 100, 4
ROUNDS = 4
"""The best round of each client counts, because it had the least interference."""
Port = tuple[str, str, str]


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure all switch sizes."""
    sizes = settings.sizes_wanted or ((1000,) if settings.small else (10_000, 50_000))
    measurements: list[Measurement] = []
    for existing in sizes:
        place = directory / str(existing)
        place.mkdir()
        measurements += await _compare(place, existing, 2000 if settings.small else 10_000, settings.seed)
    return measurements


async def _compare(directory: Path, existing: int, fresh: int, seed: int) -> list[Measurement]:
    cluster = Cluster(pods=existing + fresh, seed=seed)
    ports = [(owner(cluster, index), mac(cluster, index), address(index)) for index in range(existing + fresh)]
    base, added = ports[:existing], ports[existing:]
    machine = Machine()
    async with Ovsdb(directory) as nb:
        async with connect(nb) as raw:
            await raw.transact({"op": "insert", "table": "Logical_Switch", "row": {"name": SUBNET}})
        for begin in range(0, existing, 2000):
            await baseline.insert_rate(nb, SUBNET, base[begin : begin + 2000], 1000, 1)
        ceilings: list[float] = []
        monitored: list[float] = []
        rates: list[float] = []
        costs: list[float] = []
        for _ in range(ROUNDS):
            for found, monitor in ((ceilings, False), (monitored, True)):
                found.append(await baseline.insert_rate(nb, SUBNET, added, BATCH, WINDOW, monitor=monitor))
                await _remove(nb, added)
            rate, cost = await _committed(nb, base, added)
            rates.append(rate)
            costs.append(cost)
            await _remove(nb, added)
    name = f"committer_{existing // 1000}k"
    ceiling, rate = max(ceilings), max(rates)
    return [
        Measurement(name=f"{name}_ports_per_s", value=rate, unit="ports/s", baseline=ceiling),
        Measurement(
            name=f"committer_ratio_{existing // 1000}k",
            value=rate / ceiling,
            unit="of raw",
            least=TARGETS.get(existing),
        ),
        Measurement(name=f"{name}_monitored_ratio", value=rate / max(monitored), unit="of raw with a monitor"),
        Measurement(name=f"{name}_cpu_us_per_port", value=min(costs), unit="us"),
        Measurement(name=f"{name}_foreign_cpu", value=machine.foreign(), unit="of machine"),
    ]


async def _remove(nb: Ovsdb, ports: list[Port]) -> None:
    """Remove ports from the switch, which garbage-collects them."""
    async with connect(nb) as raw:
        for begin in range(0, len(ports), 1000):
            names = [name for name, _, _ in ports[begin : begin + 1000]]
            (found,) = await raw.transact(
                {"op": "select", "table": "Logical_Switch_Port", "where": [], "columns": ["_uuid", "name"]}
            )
            wanted = set(names)
            uuids = [row["_uuid"] for row in found["rows"] if row["name"] in wanted]
            await raw.transact(
                {
                    "op": "mutate",
                    "table": "Logical_Switch",
                    "where": [["name", "==", SUBNET]],
                    "mutations": [["ports", "delete", ["set", uuids]]],
                }
            )


def _row(port: Port) -> Row:
    name, hardware, text = port
    pod, _, namespace = name.rpartition(".")
    return Row(
        "Logical_Switch_Port",
        name,
        {
            "name": name,
            "addresses": frozenset({f"{hardware} {text}"}),
            "external_ids": {"vendor": "kube-ovn", "ls": SUBNET, "pod": f"{namespace}/{pod}"},
        },
        parent=Ref("Logical_Switch", SUBNET),
    )


async def _committed(nb: Ovsdb, base: list[Port], added: list[Port]) -> tuple[float, float]:
    """Return the committer's ports per second, and its CPU microseconds per port."""
    columns = {t.name: [c for c in t.columns if c not in t.write_only] for t in NORTHBOUND.values()}
    database = Database(name="OVN_Northbound", remotes=[nb.remote], columns=columns)
    replica, desired = Replica(database, NORTHBOUND), DesiredStore()
    differ = Differ(desired=desired, actual=replica, facts=NORTHBOUND, owns=lambda table, row: False)

    committer = Committer(database, replica, differ.diff, facts=NORTHBOUND)
    tasks = [asyncio.create_task(database.run()), asyncio.create_task(committer.run())]
    try:
        await asyncio.wait_for(database.synced.wait(), 60)
        for port in (*base, *added):
            desired.set(UnitKey("pod", port[0]), (_row(port),))
        desired.take_touched()
        settle_garbage_collector()  # as a controller does after its load
        started, cpu = time.monotonic(), time.process_time()
        committer.touch([("Logical_Switch_Port", port[0]) for port in added])
        await asyncio.wait_for(committer.settled(), 120)
        seconds, spent = time.monotonic() - started, time.process_time() - cpu
        missing = [name for name, _, _ in added if replica.find("Logical_Switch_Port", name) is None]
        assert not missing, f"{len(missing)} ports were not committed"
        return len(added) / seconds, 1e6 * spent / len(added)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
