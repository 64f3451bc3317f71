"""Receives the ACL samples of ovs-vswitchd on loopback, while any Subnet has flow records.

The problem: any pod can cause samples, by opening connections or by sending packets that an ACL drops. OVN has no limit
for them. Each costs CPU in ovs-vswitchd and in this agent, whose event loop also connects new pods.

The invariant: the work for samples is bounded, and each loss is known, so that no reader takes missing records for
missing traffic. There are three limits:

1. The socket is read ten times a second, in slices between which other tasks run. One round reads about twice as much
   as `FlowLimits.samples` allows. The kernel drops what no longer fits into the socket, and `lost` counts it.
2. When the samples exceed that limit, `overload.py` starts a pause. The recorder then withdraws its address from the
   World, so the engine removes the collector set and ovs-vswitchd stops sampling. `gaps` has each pause.
3. The rings have a fixed size, and know the time of the last record that they overwrote.

Example: with the default limit of 5,000 samples a second, a pod opens 9,000 connections a second. The allowance of two
seconds, 10,000 samples, is used up after 2.5 s. The node records nothing for 10 s, and `ovnbridge flows` says so.

A datagram passes through `ipfix.py`, `classifier.py` and `rings.py`. Beside that, `holders.py` remembers which pod had
which address, because a reader may ask after the pod is gone, and `stopped.py` which connections the node's rules have
dropped.
"""

from __future__ import annotations

import asyncio
import secrets
import socket
import struct
import time
from collections import Counter, deque
from functools import lru_cache
from typing import Final

import msgspec

from ovnbridge.former import former_names
from ovnbridge.model.cluster_access import CLUSTER_RECORD
from ovnbridge.model.flows.sampling import APPLICATION, Sampling, direction_of, is_rule_number, sampling_of, verdict_of
from ovnbridge.model.flows.wire import Record
from ovnbridge.node.cluster import NODES, PODS, SUBNETS, WITH_MESSAGES, ClusterView
from ovnbridge.node.compile.access import links
from ovnbridge.node.compile.flow_export import TARGET
from ovnbridge.node.compile.options import options
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.flows.classifier import Classifier, Handshakes
from ovnbridge.node.flows.holders import Holders
from ovnbridge.node.flows.ipfix import MAX_MESSAGE_LENGTH, Decoder, Sample
from ovnbridge.node.flows.overload import Overload
from ovnbridge.node.flows.rings import Rings
from ovnbridge.node.flows.stopped import Stopped
from ovnbridge.node.names import pod_of
from ovnbridge.node.ovs import Changes, LocalSwitch
from ovnbridge.observe.log import logger

log = logger(__name__)

MAX_RULES: Final = 2000
"""The number of rules whose drops are counted. A new rule replaces the one whose last drop is the oldest."""
_TICK: Final = 0.1
"""The seconds between two rounds of reading."""
_SLICE: Final = 200
"""The number of datagrams to read before other tasks run."""
_BUFFER: Final = 8 << 20
"""The socket's size in bytes. It keeps the datagrams between two rounds, and while the event loop is busy."""
_SO_RCVBUFFORCE: Final = 33
_SO_MEMINFO: Final = 55
_MEMINFO: Final = struct.Struct("=9I")
"""The last of these numbers counts the datagrams that the socket dropped (`SK_MEMINFO_DROPS`)."""
_OLDEST_SECONDS: Final = 10.0
"""A record is at most this old when it arrives. Any process of the host can send a sample, with any time."""
_MAX_GAPS: Final = 20
_MAX_PACKETS: Final = 2**32
"""The limit of one record's count, because such a process can also send any count."""


class FlowLimits(msgspec.Struct, frozen=True, kw_only=True):
    """The size of each ring, and the samples per second above which records pause.

    `namespace` is where ovnbridge is installed. Its pinger's traffic goes into the small ring.
    """

    ring: int = 20000
    samples: int = 5000
    namespace: str = "kube-system"


class Recorder:
    """The flow records of one node, and what is known about their completeness."""

    def __init__(self, *, cluster: ClusterView, switch: LocalSwitch, machine: Machine, limits: FlowLimits) -> None:
        self.node_name = cluster.node_name
        self.run_id = secrets.token_hex(8)
        self.rings = Rings(limits.ring)
        self.holders = Holders()
        self.drops: dict[int, int] = {}
        """The packets that each rule dropped or would drop, by rule number."""
        self.gaps: deque[tuple[float, float | None]] = deque(maxlen=_MAX_GAPS)
        self.started: float | None = None
        """The time at which the recording began, or None while no Subnet has flow records."""
        self._cluster = cluster
        self._switch = switch
        self._machine = machine
        self._limits = limits
        self._decoder = Decoder()
        self._classifier = Classifier(limits.namespace)
        self._handshakes = Handshakes()
        self._stopped = Stopped(self._vpc_behind)
        self._for_export: list[Record] | None = None
        """The records that the exporter has not taken yet, or None without an export."""
        self._overload = Overload(limits.samples)
        self._lost: Counter[str] = Counter()
        self._subnets: dict[int, str] = {}
        """The subnets with flow records, by tunnel key."""
        self._samplings: dict[str, Sampling] = {}
        self._drop_rates: Counter[int] = Counter()
        """The number of those subnets that have each value of `drop_one_in`."""
        self._drop_one_in = 1
        self._wanted = asyncio.Event()
        self._pods_changed = True
        cluster.subscribe(self._cluster_changed)
        switch.subscribe(self._switch_changed)

    @property
    def paused(self) -> bool:
        """Whether the node has removed its collector set because of too many samples."""
        return bool(self.gaps) and self.gaps[-1][1] is None

    @property
    def lost(self) -> dict[str, int]:
        """The number of datagrams and records that could not be taken, by reason."""
        decoder = self._decoder
        malformed = decoder.malformed + self._lost["malformed"]
        return {"overflow": self._lost["overflow"], "malformed": malformed, "no_template": decoder.without_template}

    def keep_for_export(self) -> None:
        """Keep each new record until `take_for_export` returns it, even if its ring overwrites it."""
        self._for_export = []

    def take_for_export(self) -> list[Record]:
        """Return the records since the last call."""
        records = self._for_export or []
        self._for_export = []
        return records

    def _cluster_changed(self, plural: str, key: str) -> None:
        self._pods_changed |= plural in (PODS, NODES)
        if plural in WITH_MESSAGES:
            self._classifier.learn_facts(self._cluster.message(CLUSTER_RECORD))
        if plural != SUBNETS:
            return
        names = {key} if key else {*self._samplings, *self._cluster.subnets}  # no key: any subnet may have changed
        for name in names:
            self._subnet_changed(name)
        rates_in_use = (rate for rate, subnets in self._drop_rates.items() if subnets)
        self._drop_one_in = min(rates_in_use, default=1)
        if self._subnets:
            self._wanted.set()
        else:
            self._wanted.clear()

    def _subnet_changed(self, name: str) -> None:
        if previous := self._samplings.pop(name, None):
            self._drop_rates[previous.drop_one_in] -= 1
            if self._subnets.get(previous.tunnel_key) == name:  # Another switch may have the key by now.
                del self._subnets[previous.tunnel_key]
        subnet = self._cluster.subnets.get(name)
        sampling = sampling_of(subnet.metadata) if subnet is not None else None
        if sampling is None or not sampling.tunnel_key:
            self._classifier.learn_subnet(name, None)
            return
        self._samplings[name] = sampling
        self._drop_rates[sampling.drop_one_in] += 1
        self._subnets[sampling.tunnel_key] = name
        self._classifier.learn_subnet(name, subnet)

    def _switch_changed(self, changes: Changes) -> None:
        self._pods_changed |= "Interface" in changes

    async def run(self) -> None:
        """Record whenever a Subnet has flow records, until cancelled."""
        await self._switch.synced()
        await self._cluster.pods_synced.wait()
        while True:
            await self._wanted.wait()
            with _listener() as listener, self._stopped:
                log.info("flow records started", port=listener.getsockname()[1])
                self.started = time.time()
                await self._record(listener)
            self._set_target("")
            self._note_pause(paused=False)
            self.started = None
            self.rings = Rings(self._limits.ring)
            self.run_id = secrets.token_hex(8)  # tells readers that the serial numbers begin again
            log.info("flow records stopped")

    async def _record(self, listener: socket.socket) -> None:
        # The port is new with each start, so ovs-vswitchd makes a new exporter, which sends its templates first.
        host, port = listener.getsockname()
        # A round reads more than the limit allows. Otherwise `Overload` would never see that it is exceeded.
        slices = 1 + int(2 * self._limits.samples * _TICK / _SLICE)
        overflows = 0
        while self._wanted.is_set():
            paused = self._overload.paused(time.monotonic())
            self._note_pause(paused=paused)
            self._set_target("" if paused else f"{host}:{port}")
            await asyncio.sleep(_TICK)
            if self._pods_changed:
                self._learn_pods()
            for _ in range(slices):
                self._lost["overflow"] += self._stopped.read(2 * _SLICE, time.monotonic())
                if not self._read(listener):
                    break
                await asyncio.sleep(0)
            dropped = _MEMINFO.unpack(listener.getsockopt(socket.SOL_SOCKET, _SO_MEMINFO, _MEMINFO.size))[-1]
            self._lost["overflow"] += (dropped - overflows) % 2**32  # the kernel's counter wraps
            overflows = dropped

    def _learn_pods(self) -> None:
        self._pods_changed = False
        rows = ((row["name"], row["external_ids"]) for row in self._switch.interfaces())
        interfaces = {name: ids for name, ids in rows if pod_of(ids)}
        self.holders.update(interfaces, self._cluster.pods.values(), time.time())
        recent = self.holders.since(time.time() - _OLDEST_SECONDS)
        self._classifier.learn_pods(self._cluster.node, recent, self._cluster.pods)

    def _set_target(self, target: str) -> None:
        """Make ovs-vswitchd send its samples to an address. "" stops them."""
        if self._machine.world.put(TARGET, "", target or None):
            self._machine.wake()

    def _note_pause(self, *, paused: bool) -> None:
        if paused and not self.paused:
            log.warning("flow records paused: too many samples", limit_per_second=self._limits.samples)
            self.gaps.append((time.time(), None))
        elif self.paused and not paused:
            self.gaps[-1] = self.gaps[-1][0], time.time()

    def _read(self, listener: socket.socket) -> bool:
        """Read a slice of datagrams, and return whether more may be waiting."""
        now = time.time()
        samples = 0.0
        records = 0
        try:
            for _ in range(_SLICE):
                datagram = listener.recv(MAX_MESSAGE_LENGTH + 1)  # the extra byte shows the decoder a longer one
                for sample in self._decoder.decode(datagram):
                    samples += self._take(sample, now)
                    records += 1
                if records >= _SLICE:
                    break
        except BlockingIOError:
            return False
        finally:
            self._overload.count(samples, time.monotonic())
        return True

    def _take(self, sample: Sample, now: float) -> float:
        """Keep a record if its subnet has flow records. Return the number of samples that it stands for."""
        rule = sample.point
        application, tunnel_key = divmod(sample.domain, 1 << 24)  # as `model/flows/sampling.py` defines it
        if application != APPLICATION or not is_rule_number(rule):
            self._lost["malformed"] += 1
            return 1
        packets = min(max(sample.packets, 1), _MAX_PACKETS)
        verdict = verdict_of(rule)
        handshake = self._handshakes.of(sample)  # also without a record, because it compares successive samples
        if verdict == "dropped" and handshake == "unanswered":  # the verdict implies it
            handshake = "new"
        subnet = self._subnets.get(tunnel_key)
        if subnet and sample.source and sample.destination:
            ends = _text(sample.source), _text(sample.destination)
            if self._stopped.has_reports and verdict != "dropped" and direction_of(rule) == "egress":
                reason = self._stopped.reason_of(self._vpc_of(subnet), sample)
                rule, handshake = (reason.rule, "new") if reason is not None else (rule, handshake)
            is_allowed = verdict_of(rule) == "allowed"
            traffic = self._classifier.traffic(
                subnet, ends, sample.protocol, sample.destination_port, allowed=is_allowed
            )
            first_packet_at = sample.exported - sample.age / 1e6
            record = Record(
                serial=self.rings.added + 1,
                time=min(max(first_packet_at, now - _OLDEST_SECONDS), now),
                subnet=subnet,
                rule=rule,
                source=ends[0],
                destination=ends[1],
                protocol=sample.protocol,
                source_port=sample.source_port,
                destination_port=sample.destination_port,
                packets=packets,
                traffic=traffic,
                handshake=handshake,
            )
            self.rings.add(record)
            if self._for_export is not None:
                self._for_export.append(record)
            if not is_allowed and traffic != "check":
                self._count_drops(rule, packets)
        # Open vSwitch multiplies the count by the inverse of the collector's probability.
        return max(packets / self._drop_one_in, 1) if verdict == "dropped" else packets

    def _vpc_of(self, subnet: str) -> str:
        """Return a subnet's VPC, or "" for the default one."""
        found = self._cluster.subnets.get(subnet)
        return (
            found.spec.vpc if found is not None and found.spec.vpc != self._machine.ask(options).cluster_router else ""
        )

    def _vpc_behind(self, interface: int) -> str | None:
        """Return the VPC of a link, "" for any other interface, or None if the kernel has named none."""
        try:
            name = socket.if_indextoname(interface)
        except OSError:
            return None
        return next((vpc for vpc, way in self._machine.ask(links.ways).items() if way.interface == name), "")

    def _count_drops(self, rule: int, packets: int) -> None:
        self.drops[rule] = self.drops.pop(rule, 0) + packets  # moves the rule to the end
        if len(self.drops) > MAX_RULES:
            del self.drops[next(iter(self.drops))]


@lru_cache(maxsize=4096)
def _text(address: bytes) -> str:
    return socket.inet_ntop(socket.AF_INET if len(address) == 4 else socket.AF_INET6, address)


def _listener() -> socket.socket:
    listener = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        listener.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER)
    except PermissionError:  # in a user namespace, net.core.rmem_max is the limit
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER)
    listener.bind(("127.0.0.1", 0))
    return listener


former_names(__name__, MOST_RULES="MAX_RULES")
