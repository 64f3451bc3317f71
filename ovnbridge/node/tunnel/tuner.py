"""Tests the tunnel to the other nodes, and applies and records the result.

The agent tests each node once after its own start, and after a change of its NICs. It also tests a node that asks for
it, as each does in that round. Afterwards it pings one node, because a host's firewall can change at any time.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import time
from collections import Counter
from typing import Final

from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.names import annotation
from ovnbridge.model.tunnel import AUTO, NOTRACK, OFFLOAD, RECORD, TunnelRecord, record_of
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile import tunnel
from ovnbridge.node.compile.options import options
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.host import Host
from ovnbridge.node.linux import reachability
from ovnbridge.node.names import NODE_INTERFACE
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.plan import Encapsulation
from ovnbridge.node.reporter import Reporter
from ovnbridge.node.tunnel import nics, probe, trials
from ovnbridge.node.tunnel.probe import Result
from ovnbridge.observe.log import logger
from ovnbridge.retry import wait_for_event

log = logger(__name__)

_WATCH_SECONDS: Final = 5.0
_BETWEEN_TESTS_SECONDS: Final = 0.2
_REPEAT_SECONDS: Final = 300.0
"""After this time one node is tested again, because a ping does not show what a NIC does with large packets."""
_TRIES: Final = 4
"""A node that has failed so often is left alone while another answers. It asks for a test when its agent starts."""
_FAILURES: Final = {
    OFFLOAD: ("TunnelOffloadOff", "TCP to {} loses packets with the offload, and none without it"),
    NOTRACK: ("TunnelTracked", "TCP to {} works only while conntrack tracks the tunnel, as a stateful firewall needs"),
}


class Tuner:
    """Chooses the settings of this node's tunnel."""

    def __init__(
        self, *, cluster: ClusterView, host: Host, machine: Machine, switch: LocalSwitch, reporter: Reporter
    ) -> None:
        self._cluster = cluster
        self._host = host
        self._machine = machine
        self._switch = switch
        self._reporter = reporter
        self._modes = tunnel.modes(options(Reader(machine.engine)))
        self._nics: tuple[nics.Nic, ...] = ()
        self._identity = ""
        self._on: frozenset[str] = frozenset()
        self._off: dict[str, str] = {}
        self._is_recorded = False
        self._knows_peers = False
        self._due: dict[str, float] = {}
        """When to test each peer next."""
        self._unaware: set[str] = set()
        """The peers that have not been asked yet to test this node."""
        self._failures: Counter[str] = Counter()
        self._passed: set[str] = set()
        self._watched = ""
        self._is_searching = False
        self._asked = asyncio.Event()

    @property
    def _wanted(self) -> frozenset[str]:
        return frozenset(name for name, mode in self._modes.items() if mode == AUTO and name not in self._off)

    async def run(self) -> None:
        """Test and watch until cancelled."""
        await self._host.configured.wait()
        if self._switch.userspace or options(Reader(self._machine.engine)).network_type not in tunnel.TUNNELS:
            return
        while True:
            await self._run_at(self._join_address)

    @property
    def _join_address(self) -> str:
        return self._host.port.ips[0] if self._host.port is not None else ""

    async def _run_at(self, own_address: str) -> None:
        self._identity = ""
        with contextlib.closing(await probe.listen(own_address, self._admits, self._schedule_asked)):
            while self._join_address == own_address:
                self._asked.clear()
                await self._follow_host()
                if not self._knows_peers:
                    await self._find_peers()
                await self._test_or_watch()
                await self._record()
                pause = min(self._due.values(), default=float("inf")) - time.monotonic()
                await asyncio.sleep(_BETWEEN_TESTS_SECONDS)
                await wait_for_event(self._asked, min(pause, _WATCH_SECONDS))

    def nics_without_gro(self) -> list[str]:
        """Return the tunnel's NICs that pass each segment on by itself. A veth needs no GRO, as it cuts no packet."""
        return [nic.name for nic in self._nics if not nic.has_gro and nic.driver != "veth"]

    def _admits(self, peer: str) -> bool:
        """While this node searches for a fault, its settings would falsify another node's test."""
        joins = self._host.port.addresses if self._host.port is not None else ()
        return not self._is_searching and any(address.valid_and_contains(cidr, peer) for cidr in joins)

    def _schedule_asked(self, peer: str) -> None:
        self._failures.pop(peer, None)
        self._due[peer] = 0
        self._asked.set()

    async def _follow_host(self) -> None:
        """Start afresh if the kernel, the NICs or the flags are not those of the record, or if that was deleted."""
        encapsulation = self._machine.world.get(Encapsulation.__name__, "")
        assert isinstance(encapsulation, Encapsulation)
        self._nics = nics.below(encapsulation.interface, self._switch.bridges_by_port())
        kernel = os.uname().release
        parts = (kernel, *(f"{nic.name}={nic.driver}" for nic in self._nics), *self._modes.values())
        identity = " ".join(parts)
        record = record_of(self._cluster.node)
        is_deleted = self._is_recorded and not record.host
        self._is_recorded = bool(record.host)
        if identity == self._identity and not is_deleted:
            return
        if record.host == identity:
            self._off = dict(record.off)
            await self._apply(self._wanted.intersection(record.on))
        else:
            self._off = {name: f"--tunnel-{name} is off" for name, mode in self._modes.items() if mode == "off"}
            await self._apply(frozenset())
            if self._modes[OFFLOAD] == AUTO and (defect := nics.known_defect(kernel, self._nics)):
                self._keep_off(OFFLOAD, defect)
        self._identity = identity
        self._knows_peers = False

    async def _find_peers(self) -> None:
        others = await self._reporter.annotation_of_other_nodes(annotation("ip_address"))
        if others is not None:
            peers = list(filter(address.host_family, (text.partition(",")[0] for text in others)))
            self._due |= dict.fromkeys(random.sample(peers, len(peers)), 0)
            self._unaware = set(peers)
            self._failures.clear()
            self._knows_peers = True

    async def _test_or_watch(self) -> None:
        peer = min(self._due, key=self._due.__getitem__, default="")
        if peer and self._due[peer] <= time.monotonic():
            await self._test(peer)
        elif self._watched and self._wanted and not (self._on == self._wanted and await _answers(self._watched)):
            await self._test(self._watched)

    async def _test(self, peer: str) -> None:
        async def attempt(settings: frozenset[str]) -> Result:
            await self._apply(settings)
            result = await probe.transfer(peer, asks_for_test=peer in self._unaware)
            if result is Result.CLEAN:
                self._unaware.discard(peer)
            self._is_searching |= result is Result.LOST and bool(settings)
            return result

        self._due.pop(peer, None)
        try:
            verdict = await trials.judge(attempt, self._on, self._wanted)
        finally:
            self._is_searching = False
        await self._apply(verdict.on)
        for setting in sorted(verdict.broken):
            self._keep_off(setting, _FAILURES[setting][1].format(f"the node with the join address {peer}"))
        if verdict.is_complete:
            self._note_success(peer)
        else:
            self._note_failure(peer)

    def _note_success(self, peer: str) -> None:
        self._failures.pop(peer, None)
        self._passed.add(peer)
        self._watched = self._watched or peer
        if not self._due and self._wanted:
            self._due[random.choice(sorted(self._passed))] = time.monotonic() + _REPEAT_SECONDS

    def _note_failure(self, peer: str) -> None:
        self._failures[peer] += 1
        self._passed.discard(peer)
        if peer == self._watched:
            self._watched = random.choice(sorted(self._passed)) if self._passed else ""
        if self._failures[peer] < _TRIES or not self._passed:
            # Two nodes that test each other at the same time refuse each other.
            pause = min(2.0 ** min(self._failures[peer], 10), _REPEAT_SECONDS / 10) * random.uniform(1, 2)
            self._due.setdefault(peer, time.monotonic() + pause)
        if self._watched and self._on != self._wanted:
            self._due[self._watched] = 0

    def _keep_off(self, setting: str, reason: str) -> None:
        self._off[setting] = reason
        log.info("tunnel setting stays off", setting=setting, reason=reason)
        advice = f"To test again, remove the annotation {RECORD} from the Node"
        self._reporter.node_event(reason=_FAILURES[setting][0], message=f"{reason}. {advice}")

    async def _apply(self, settings: frozenset[str]) -> None:
        self._on = settings
        if self._machine.world.put(tunnel.SETTINGS_ON, "", settings):
            await self._machine.written()

    async def _record(self) -> None:
        forced = (name for name, mode in self._modes.items() if mode == "on")
        record = TunnelRecord(self._identity, tuple(sorted({*self._on, *forced})), self._off)
        present = record_of(self._cluster.node)
        is_deleted = self._is_recorded and not present.host
        if record != present and not is_deleted:
            await self._reporter.annotate_node({RECORD: record.encoded()})


async def _answers(peer: str) -> bool:
    try:
        return await reachability.ping(peer, interface=NODE_INTERFACE, tries=2)
    except OSError:
        return False
