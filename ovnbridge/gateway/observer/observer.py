"""Follows the plan file, serves the metrics of a gateway pod, and writes its flow log to standard output."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec

from ovnbridge.gateway.common.restarter import Restarter
from ovnbridge.gateway.egress import namespace
from ovnbridge.gateway.egress.pod import PlanFile
from ovnbridge.gateway.observer import flows
from ovnbridge.model.egress_plan import METRICS_PORT, Observer, Plan
from ovnbridge.observe.http import HealthServer
from ovnbridge.observe.log import logger
from ovnbridge.observe.metrics import Metrics

log = logger(__name__)

_PREFIX: Final = "kube_ovn_vpc_egress_gateway_"
_IDENTITY: Final = ("namespace", "name", "pod", "node")
_INTERFACE: Final = ("interface", "type")
_FLOW: Final = ("address_family", "protocol", "nat_type")
_FAMILIES: Final = {
    "interface_rx_bytes_total": ("counter", _INTERFACE, "Bytes that an interface received"),
    "interface_tx_bytes_total": ("counter", _INTERFACE, "Bytes that an interface sent"),
    "interface_rx_packets_total": ("counter", _INTERFACE, "Packets that an interface received"),
    "interface_tx_packets_total": ("counter", _INTERFACE, "Packets that an interface sent"),
    "interface_drops_total": ("counter", (*_INTERFACE, "direction"), "Packets that an interface dropped"),
    "interface_errors_total": ("counter", (*_INTERFACE, "direction"), "Packet errors of an interface"),
    "conntrack_nat_flows_active": ("gauge", _FLOW, "Translated connections in the conntrack table"),
    "conntrack_nat_flows_started_total": ("counter", _FLOW, "Translated connections that began"),
    "conntrack_nat_flows_ended_total": ("counter", _FLOW, "Translated connections that ended"),
    "conntrack_nat_packets_total": ("counter", (*_FLOW, "direction"), "Packets of the connections that ended"),
    "conntrack_nat_bytes_total": ("counter", (*_FLOW, "direction"), "Bytes of the connections that ended"),
    "observability_collector_up": ("gauge", ("collector",), "Whether a collector works"),
    "observability_config_reload_total": ("counter", ("result",), "Settings that the observer has loaded"),
    "observability_conntrack_accounting_available": ("gauge", (), "Whether the kernel counts each flow's packets"),
    "observability_conntrack_events_total": ("counter", ("event",), "Events of translated connections"),
    "observability_errors_total": ("counter", ("collector", "operation"), "Failures of a collector"),
    "observability_log_records_total": ("counter", ("event",), "Records in the flow log"),
    "observability_log_drops_total": ("counter", ("reason",), "Records that the flow log lacks"),
}
"""The type, the labels after the identity, and the help of each metric."""
_DEVICE_COLUMNS: Final = {"rx": 0, "tx": 8}
"""The first of the columns bytes, packets, errors and drops in /proc/net/dev."""
_QUEUED_RECORDS: Final = 4096
_RETRY_SECONDS: Final = 5.0


class Collectors:
    """The samples of one pod, by metric and label values."""

    def __init__(self, plan: Plan) -> None:
        self._samples: dict[str, Counter[tuple[str, ...]]] = {name: Counter() for name in _FAMILIES}
        self._plan = plan
        self._settings = Observer(identity={})
        self._bucket = flows.TokenBucket(None, time.monotonic())
        self._records: asyncio.Queue[bytes] = asyncio.Queue(_QUEUED_RECORDS)
        self._events: Restarter[bool] = Restarter(lambda _: self._follow_events())
        self._has_events = False

    def follow(self, plan: Plan) -> None:
        """Use the settings of a plan."""
        self._plan = plan
        settings = plan.observer or Observer(identity={})
        if settings != self._settings:
            self._settings = settings
            limit = settings.flow_log.rate_limit if settings.flow_log else None
            self._bucket = flows.TokenBucket(limit, time.monotonic())
            self._events.follow(True if settings.flow_metrics or settings.flow_log else None)
            self._samples["observability_config_reload_total"]["success",] += 1

    async def run(self) -> None:
        """Collect events and write records until cancelled. A reader that blocks the log does not stop the events."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._events.run())
            while True:
                await asyncio.to_thread(_write, await self._records.get())

    async def _follow_events(self) -> None:
        while True:
            self._has_events = True
            try:
                async with _conntrack("-E", "--event-mask", "NEW,DESTROY", "--buffer-size", str(4 << 20)) as output:
                    async for line in output:
                        if flow := flows.parse(line.decode()):
                            self._on_event(flow, "start" if b"[NEW]" in line else "end")
            except OSError as error:
                self._count_failure("conntrack", "listen", error)
            self._has_events = False
            await asyncio.sleep(_RETRY_SECONDS)

    def _on_event(self, flow: flows.Flow, event: str) -> None:
        labels = flow.family, flow.protocol, flow.nat_type
        self._samples["observability_conntrack_events_total"][event,] += 1
        self._samples[f"conntrack_nat_flows_{'started' if event == 'start' else 'ended'}_total"][labels] += 1
        if flow.counters is not None:
            self._samples["conntrack_nat_packets_total"][*labels, "original"] += flow.counters.original_packets
            self._samples["conntrack_nat_packets_total"][*labels, "reply"] += flow.counters.reply_packets
            self._samples["conntrack_nat_bytes_total"][*labels, "original"] += flow.counters.original_bytes
            self._samples["conntrack_nat_bytes_total"][*labels, "reply"] += flow.counters.reply_bytes
        if self._settings.flow_log is None or not flows.is_logged(self._settings.flow_log, flow, event):
            return
        if not self._bucket.take(time.monotonic()):
            self._samples["observability_log_drops_total"]["rate_limit",] += 1
        elif self._records.full():
            self._samples["observability_log_drops_total"]["queue_full",] += 1
        else:
            timestamp = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
            self._records.put_nowait(msgspec.json.encode(flows.record(flow, event, timestamp, self._settings.identity)))
            self._samples["observability_log_records_total"][event,] += 1

    async def publish(self, metrics: Metrics) -> None:
        """Read the kernel's counters, and replace all samples. A collector that fails does not affect the other."""
        settings = self._settings
        working: Counter[tuple[str, ...]] = Counter()
        if settings.interface_metrics:
            working["interface",] = int(self._read_interfaces())
        if settings.flow_metrics or settings.flow_log:
            working["conntrack",] = int(await self._read_table() and self._has_events)
        self._samples["observability_collector_up"] = working
        shown = {"interface": settings.interface_metrics, "conntrack": settings.flow_metrics, "observability": True}
        identity = [settings.identity.get(label, "") for label in _IDENTITY]
        for name, (kind, labels, about) in _FAMILIES.items():
            samples = self._samples[name] if shown[name.partition("_")[0]] else {}
            rows = [((*identity, *values), count) for values, count in samples.items()]
            await metrics.family(f"{_PREFIX}{name}", about, (*_IDENTITY, *labels), rows, kind=kind)

    def _read_interfaces(self) -> bool:
        try:
            links = namespace.links_of(self._plan)
            lines = Path("/proc/thread-self/net/dev").read_text().splitlines()
        except OSError as error:
            self._count_failure("interface", "read", error)
            return False
        columns = {}
        for line in lines:
            name, _, rest = line.partition(":")
            columns[name.strip()] = rest.split()
        for side, link in links._asdict().items():
            for direction, first in _DEVICE_COLUMNS.items():
                size, packets, errors, drops = map(int, columns[link][first : first + 4])
                self._samples[f"interface_{direction}_bytes_total"][link, side] = size
                self._samples[f"interface_{direction}_packets_total"][link, side] = packets
                self._samples["interface_errors_total"][link, side, direction] = errors
                self._samples["interface_drops_total"][link, side, direction] = drops
        return True

    async def _read_table(self) -> bool:
        """Count the entries at each scrape, so that lost events leave no lasting error in the gauge."""
        active = Counter(dict.fromkeys(self._samples["conntrack_nat_flows_active"], 0))
        try:
            accounting = int(Path("/proc/sys/net/netfilter/nf_conntrack_acct").read_text())
            if self._settings.flow_metrics:
                for family in ("ipv4", "ipv6"):
                    async with asyncio.timeout(30), _conntrack("-L", "-f", family) as output:
                        async for line in output:
                            if flow := flows.parse(line.decode()):
                                active[flow.family, flow.protocol, flow.nat_type] += 1
        except OSError as error:
            self._count_failure("conntrack", "dump", error)
            return False
        self._samples["conntrack_nat_flows_active"] = active
        self._samples["observability_conntrack_accounting_available"][()] = accounting
        return True

    def _count_failure(self, collector: str, operation: str, error: OSError) -> None:
        log.warning("a collector failed", collector=collector, operation=operation, error=error)
        self._samples["observability_errors_total"][collector, operation] += 1


@contextlib.asynccontextmanager
async def _conntrack(*options: str) -> AsyncIterator[asyncio.StreamReader]:
    """Yield the output of `conntrack`, which the caller reads to its end. Raises OSError."""
    pipe = asyncio.subprocess.PIPE
    nowhere = asyncio.subprocess.DEVNULL
    child = await asyncio.create_subprocess_exec("conntrack", *options, "-o", "id", stdout=pipe, stderr=nowhere)
    assert child.stdout is not None
    try:
        yield child.stdout
        if status := await child.wait():
            raise OSError(f"conntrack exited with status {status}")
    finally:
        if child.returncode is None:
            child.kill()
            await child.communicate()


def _write(record: bytes) -> None:
    sys.stdout.buffer.write(record + b"\n")
    sys.stdout.buffer.flush()


async def serve(file: PlanFile) -> None:
    """Observe the pod until cancelled."""
    plan = await file.changed()
    collectors = Collectors(plan)
    collectors.follow(plan)
    server = HealthServer()
    server.before_scrape(lambda: collectors.publish(server.metrics))
    async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as tasks:
        stack.push_async_callback(server.close)
        tasks.create_task(collectors.run())
        await server.listen("", METRICS_PORT)
        while True:
            collectors.follow(await file.changed())
