"""Receives the ACL samples of ovs-vswitchd on loopback, while any Subnet has flow records.

The socket is read at intervals and in bounded amounts. Under a flood the kernel drops the rest, and counts it.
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

from ovnbridge.model.flows.sampling import APPLICATION, Sampling, is_rule_number, sampling_of, verdict_of
from ovnbridge.model.flows.wire import Record
from ovnbridge.node.cluster import NODES, PODS, SUBNETS, ClusterView
from ovnbridge.node.compile.flow_export import TARGET
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.flows.classifier import Classifier
from ovnbridge.node.flows.handshakes import Handshakes
from ovnbridge.node.flows.holders import Holders
from ovnbridge.node.flows.ipfix import MAX_MESSAGE_LENGTH, Decoder, Sample
from ovnbridge.node.flows.overload import Overload
from ovnbridge.node.flows.rings import Rings
from ovnbridge.node.names import pod_of
from ovnbridge.node.ovs import Changes, LocalSwitch
from ovnbridge.observe.log import logger

log = logger(__name__)

MAX_RULES: Final = 2000
"""The number of rules whose drops are counted. A new rule replaces the one whose last drop is the oldest."""
_TICK: Final = 0.1
_SLICE: Final = 200
"""The number of datagrams to read before other tasks run."""
_BUFFER: Final = 8 << 20
_SO_RCVBUFFORCE: Final = 33
_SO_MEMINFO: Final = 55
_MEMINFO: Final = struct.Struct("=9I")
"""The last of these numbers counts the datagrams that the socket dropped (`SK_MEMINFO_DROPS`)."""
_OLDEST_SECONDS: Final = 10.0
_GAPS: Final = 20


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
        self.gaps: deque[tuple[float, float | None]] = deque(maxlen=_GAPS)
        self.started: float | None = None
        """The time at which the recording began, or None while no Subnet has flow records."""
        self._cluster, self._switch, self._machine, self._limits = cluster, switch, machine, limits
        self._decoder = Decoder()
        self._classifier = Classifier(limits.namespace)
        self._handshakes = Handshakes()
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

    def _cluster_changed(self, plural: str, key: str) -> None:
        self._pods_changed |= plural in (PODS, NODES)
        if plural != SUBNETS:
            return
        for name in [key] if key else {*self._samplings, *self._cluster.subnets}:
            self._subnet_changed(name)
        self._drop_one_in = min(+self._drop_rates, default=1)
        (self._wanted.set if self._subnets else self._wanted.clear)()

    def _subnet_changed(self, name: str) -> None:
        if previous := self._samplings.pop(name, None):
            self._drop_rates[previous.drop_one_in] -= 1
            if self._subnets.get(previous.tunnel_key) == name:  # Another switch may have the key by now.
                del self._subnets[previous.tunnel_key]
        subnet = self._cluster.subnets.get(name)
        if subnet is not None:
            self._classifier.learn_links(subnet)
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
            with _listener() as listener:
                log.info("flow records started", port=listener.getsockname()[1])
                self.started = time.time()
                await self._record(listener)
            self._export("")
            self._note_pause(paused=False)
            self.started, self.rings, self.run_id = None, Rings(self._limits.ring), secrets.token_hex(8)
            log.info("flow records stopped")

    async def _record(self, listener: socket.socket) -> None:
        # The port is new with each start, so ovs-vswitchd makes a new exporter, which sends its templates first.
        target, overflows = "{}:{}".format(*listener.getsockname()), 0
        while self._wanted.is_set():
            paused = self._overload.paused(time.monotonic())
            self._note_pause(paused=paused)
            self._export("" if paused else target)
            await asyncio.sleep(_TICK)
            if self._pods_changed:
                self._learn_pods()
            for _ in range(1 + int(2 * self._limits.samples * _TICK / _SLICE)):
                if not self._read(listener):
                    break
                await asyncio.sleep(0)
            dropped = _MEMINFO.unpack(listener.getsockopt(socket.SOL_SOCKET, _SO_MEMINFO, _MEMINFO.size))[-1]
            self._lost["overflow"] += (dropped - overflows) % 2**32
            overflows = dropped

    def _learn_pods(self) -> None:
        self._pods_changed = False
        rows = ((row["name"], row["external_ids"]) for row in self._switch.interfaces())
        interfaces = {name: ids for name, ids in rows if pod_of(ids)}
        self.holders.update(interfaces, self._cluster.pods.values(), time.time())
        recent = self.holders.since(time.time() - _OLDEST_SECONDS)
        self._classifier.learn_pods(self._cluster.node, recent, self._cluster.pods)

    def _export(self, target: str) -> None:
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
        now, samples, records = time.time(), 0.0, 0
        try:
            for _ in range(_SLICE):
                for sample in self._decoder.decode(listener.recv(MAX_MESSAGE_LENGTH + 1)):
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
        rule, packets = sample.point, min(max(sample.packets, 1), 2**32)
        if sample.domain >> 24 != APPLICATION or not is_rule_number(rule):
            self._lost["malformed"] += 1
            return 1
        subnet, verdict = self._subnets.get(sample.domain & 0xFFFFFF), verdict_of(rule)
        handshake = self._handshakes.of(sample)
        if verdict == "dropped" and handshake == "unanswered":  # the verdict implies it
            handshake = "new"
        if subnet and sample.source and sample.destination:
            when = min(max(sample.exported - sample.age / 1e6, now - _OLDEST_SECONDS), now)
            ends = _text(sample.source), _text(sample.destination)
            ports = sample.source_port, sample.destination_port
            traffic = self._classifier.traffic(subnet, ends, sample.protocol, ports[1], allowed=verdict == "allowed")
            serial = self.rings.added + 1
            record = Record(serial, when, subnet, rule, *ends, sample.protocol, *ports, packets, traffic, handshake)
            self.rings.add(record)
            if self._for_export is not None:
                self._for_export.append(record)
            if verdict != "allowed" and traffic != "check":
                self.drops[rule] = self.drops.pop(rule, 0) + packets
                if len(self.drops) > MAX_RULES:
                    del self.drops[next(iter(self.drops))]
        # Open vSwitch multiplies the count by the inverse of the collector's probability.
        return max(packets / self._drop_one_in, 1) if verdict == "dropped" else packets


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
