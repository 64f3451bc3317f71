"""The dataplane engine: runs the units of `node/compile` and passes the desired rows to the reconcilers.

`cluster` (Kubernetes objects), `host` (host state) and `ports` (CNI requests) fill the World. This module listens for
nftables and sysctl notifications. Route and rule notifications come through `host`, which already listens for them.
"""

from __future__ import annotations

import asyncio
import socket
import struct
import time
from collections.abc import Callable, Collection, Iterable
from typing import Any, Final, TypeVar

import msgspec

from ovnbridge.activity import Wakeup
from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.diff import ActualRow, Change
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Query
from ovnbridge.model.kernel import LINK, NFTABLES
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile.forwarding import HOST_CHAINS
from ovnbridge.node.compile.options import HOST_ADDRESSES, HOST_NETWORKS, IPVS_ADDRESSES, OPTIONS, NodeOptions
from ovnbridge.node.dataplane import sysctls
from ovnbridge.node.dataplane.announcer import Announcer
from ovnbridge.node.dataplane.bridge_flows import BridgeFlows
from ovnbridge.node.dataplane.conntrack import Conntrack, again
from ovnbridge.node.dataplane.fdb import StaticMacs
from ovnbridge.node.dataplane.health_ports import HealthPorts
from ovnbridge.node.dataplane.host_firewall import HostFirewall
from ovnbridge.node.dataplane.host_tables import legacy_in_use
from ovnbridge.node.dataplane.nft_script import TABLE
from ovnbridge.node.dataplane.nftables import Nftables
from ovnbridge.node.dataplane.ovs_reconciler import SwitchReconciler
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.dataplane.qdiscs import Qdiscs
from ovnbridge.node.dataplane.reconciler import Reconciler
from ovnbridge.node.dataplane.routing import Routing
from ovnbridge.node.linux import netlink_socket, snapshot
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.names import IPVS_LINK, NEXT_HOP_INTERFACE, link_number
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.plan import Encapsulation
from ovnbridge.observe.log import logger

log = logger(__name__)

V = TypeVar("V")
_SLICE: Final = 0.02
_STEPS: Final = 16
_POLL_SECONDS: Final = 5.0
_NFTABLES_GROUP: Final = 1 << 6
_HEADER: Final = struct.Struct("=IHHII")
_NAME: Final = b"\0" + TABLE.encode() + b"\0"
"""A name as it appears in a netlink attribute, where a zero byte precedes it."""


class Machine:
    """Owns the node's engine and one reconciler for each backend."""

    def __init__(self, *, cluster: ClusterView, kernel: Kernel, switch: LocalSwitch, options: NodeOptions) -> None:
        self.world = cluster.world
        self.engine = Engine(self.world, cluster.features.units)
        desired = self.engine.desired
        self.nftables = Nftables()
        self.rules = Reconciler(self.nftables, desired, self._owns)
        self.routes = Reconciler(Routing(kernel), desired, self._owns, always_read=True)
        self._host_firewall = HostFirewall()
        self.firewall = Reconciler(self._host_firewall, desired, self._owns, always_read=True)
        self.node_name = cluster.node_name
        self.senders = Reconciler(
            Conntrack(self._rules_written, lambda: switch.userspace), desired, self._owns, always_read=True
        )
        self._senders_changed = asyncio.Event()
        self.addresses = Reconciler(Announcer(kernel), desired, self._owns, always_read=True)
        self.switch = SwitchReconciler(switch.database, desired, self._owns, self.world, cluster.features, self.wake)
        self.ports = PodPorts(switch, self.switch, self.world, self.wake)
        self._switch = switch
        self.health = Reconciler(HealthPorts(), desired, self._owns, always_read=True)
        self.macs = Reconciler(StaticMacs(switch), desired, self._owns, always_read=True)
        self.flows = Reconciler(BridgeFlows(switch), desired, self._owns, always_read=True)
        self.qdiscs = Qdiscs(kernel)
        self.limits = Reconciler(self.qdiscs, desired, self._owns, always_read=True)
        self.settings = Reconciler(sysctls.Sysctls(), desired, self._owns, always_read=True)
        self.links: set[str] = set()
        """The names of the links that units have configured. `host` watches them."""
        self._subscribers: list[Callable[[], None]] = []
        self._cluster = cluster
        self._running = False
        self._wake = Wakeup("dataplane engine")
        self._surveyed = asyncio.Event()
        self.world.put(OPTIONS, "", options)
        cluster.subscribe(lambda plural, key: self._wake.set())

    @property
    def kernel_keepers(self) -> tuple[Reconciler, ...]:
        """The reconcilers of the kernel backends."""
        return (
            self.rules,
            self.routes,
            self.firewall,
            self.senders,
            self.addresses,
            self.health,
            self.limits,
            self.macs,
            self.flows,
            self.settings,
        )

    @property
    def keepers(self) -> tuple[SwitchReconciler | Reconciler, ...]:
        """All reconcilers, including that of Open vSwitch."""
        return self.switch, *self.kernel_keepers

    def _owns(self, table: str, row: ActualRow) -> bool:
        return table in NFTABLES or self._cluster.features.own(table, row)

    def observe(self, state: snapshot.HostState) -> None:
        """Store the addresses of a snapshot. Those that IPVS adds for Services do not count as the host's."""
        networks = [entry.address for entry in state.addresses if entry.link != IPVS_LINK]
        addresses = {text.partition("/")[0] for text in networks}
        if self.world.put(IPVS_ADDRESSES, "", state.ips - addresses):
            self._wake.set()
        self.survey(addresses, networks)

    def survey(self, addresses: Iterable[str], networks: Iterable[str] = ()) -> None:
        """Store the host's addresses, and resync links and routes, which may also have changed."""
        if self.world.put(HOST_ADDRESSES, "", tuple(sorted(addresses))):
            self._wake.set()
        if self.world.put(HOST_NETWORKS, "", tuple(sorted(networks))):
            self._wake.set()
        self._surveyed.set()
        self.routes.look()

    def tunnels_end(self, chosen: Encapsulation) -> None:
        """Store the tunnel interface, address and MTU that `host` has chosen."""
        self.world.put(Encapsulation.__name__, "", chosen)
        self._wake.set()

    def subscribe(self, evaluated: Callable[[], None]) -> None:
        """Call a function after each evaluation that has all inputs. `ask` is up to date then."""
        self._subscribers.append(evaluated)

    def wake(self) -> None:
        """Schedule an evaluation after a change of the World."""
        self._wake.set()

    async def run(self) -> None:
        """Reconcile Open vSwitch and the kernel until cancelled."""
        await self._switch.synced()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.switch.run(), name="reconciler Open_vSwitch")
            tasks.create_task(self._reconcile_kernel(), name="kernel")
            while True:
                await self._wake.wait()
                await self._settle()

    async def _reconcile_kernel(self) -> None:
        """Run the kernel reconcilers once all inputs are known. Before that, they would delete rows still needed."""
        await self._cluster.listed.wait()
        await self._surveyed.wait()
        self._running = True
        await self._settle()
        if self.engine.desired.retention.begin():
            self.switch.touch(key for key in self.engine.desired.row_keys() if key[0] in self.switch.tables)
        for table in ("Mirror", "Flow_Sample_Collector_Set"):  # from before a restart
            self.switch.touch([(table, key) for key in self.switch.replica.keys(table)])
        ports = self.switch.replica.keys("Port")
        next_hop_ports = [("Port", name) for name in ports if str(name).startswith(NEXT_HOP_INTERFACE)]
        self.switch.touch(next_hop_ports)
        self.switch.touch([("Port", name) for name in ports if link_number(str(name)) is not None])
        with (
            socket.socket(
                socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, netlink_socket.NETFILTER
            ) as monitor,
            snapshot.watching(sysctls.of_node, self.settings.look, sysctls.NOTIFICATIONS),
        ):
            monitor.bind((0, _NFTABLES_GROUP))
            monitor.setblocking(False)
            loop = asyncio.get_running_loop()
            loop.add_reader(monitor.fileno(), self._on_notification, monitor)
            try:
                async with asyncio.TaskGroup() as tasks:
                    for reconciler in self.kernel_keepers:
                        tasks.create_task(reconciler.run(), name=f"reconciler {min(reconciler.tables)}")
                    tasks.create_task(self._poll(), name="poll")
                    tasks.create_task(again(self._senders_changed, self.senders.look), name="senders")
            finally:
                loop.remove_reader(monitor.fileno())

    async def _poll(self) -> None:
        """Poll the backends that send no notifications, if they are in use."""
        while True:
            await asyncio.sleep(_POLL_SECONDS)
            for reconciler in (self.macs, self.flows):
                if reconciler.rows.rows:
                    reconciler.look()
            if legacy_in_use():
                self.firewall.look()

    async def _rules_written(self) -> None:
        """Wait until the nftables rules are written. Return at once if no reconciler runs, as in `plan`."""
        if self._running:
            await self.rules.settled.wait()

    async def evaluated(self) -> None:
        """Bring the answers of `ask` up to date with the World."""
        await self._settle()

    async def written(self) -> None:
        """Wait until the rules, routes and sysctls that the present World asks for are in the kernel."""
        await self._settle()
        for reconciler in (self.routes, self.settings, self.rules):
            await reconciler.settled.wait()

    async def compare(self) -> list[Change]:
        """Return the pending changes without applying them."""
        return [change for reconciler in self.keepers for change in await reconciler.compare()]

    def ask(self, question: Callable[..., V], *arguments: Any) -> V:
        """Evaluate a memoised query outside a unit."""
        return self.engine.ask(Query(question, arguments))  # type: ignore[no-any-return]

    async def report(self) -> dict[str, Any]:
        """Describe every desired or differing row, for `plan`, `explain` and `doctor` (`operations/plans/node.py`)."""
        changes: dict[RowKey, list[Change]] = {}
        for change in await self.compare():
            changes.setdefault((change.table, change.key), []).append(change)
        keys = sorted({*self.engine.desired.row_keys(), *changes}, key=str)
        rows = [self._row_report(key, changes.get(key, ())) for key in keys]
        return {"node": self.node_name, "rows": msgspec.to_builtins(rows)}

    def _row_report(self, at: RowKey, changes: Iterable[Change]) -> dict[str, Any]:
        desired = self.engine.desired
        reconciler = next(reconciler for reconciler in self.keepers if at[0] in reconciler.tables)
        wanted = desired.row(*at)
        actual = reconciler.find(*at)
        units = desired.units_of_row(*at)
        members = {column: sorted(values, key=str) for column, values in desired.members(*at).items()}
        kinds = {kind.resource.kind for kind in self._cluster.features.kinds}
        read = {cell for unit in units for cell in self.engine.causes(unit) if cell.space in kinds}
        return {
            "table": at[0],
            "key": at[1],
            "desired": {**wanted.columns, **members} if wanted is not None else None,
            "actual": dict(actual.columns) if actual is not None else None,
            "wanted_by": [f"{unit.unit} {unit.key}".strip() for unit in units],
            "because": sorted(f"{cell.space} {cell.key}" for cell in read if self.world.get(cell.space, cell.key)),
            "changes": [type(change).__name__.lower() for change in changes],
            "refused": reconciler.problems.get(at, ""),
        }

    async def _settle(self) -> None:
        self._wake.clear()
        end = time.monotonic() + _SLICE
        while self.engine.settle(_STEPS):
            if time.monotonic() > end:
                await asyncio.sleep(0)
                end = time.monotonic() + _SLICE
        touched = self.engine.desired.take_touched()
        released, _ = self.engine.desired.retention.take_released()
        touched.rows.update(dict.fromkeys(released))
        self.links.update(str(key) for table, key in touched.rows if table == LINK)
        for reconciler in self.keepers:
            rows = {key: members for key, members in touched.rows.items() if key[0] in reconciler.tables}
            if rows:
                reconciler.touch(rows)
                if reconciler is self.senders:
                    self._senders_changed.set()
        if any(table == "Bridge" for table, _ in touched.rows):
            self.flows.look()  # A bridge that Kube-OVN created can have its flows.
        self.switch.look()
        if self._running:
            for evaluated in self._subscribers:
                evaluated()

    def _on_notification(self, monitor: socket.socket) -> None:
        while True:
            try:
                data = monitor.recv(1 << 16)
            except BlockingIOError:
                return
            except OSError:  # ENOBUFS: notifications were lost
                self.rules.look()
                self.firewall.look()
                continue
            if changed_by_others(data, _NAME, self.nftables.own):
                self.rules.look()
            if any(f"\0{name}\0".encode() in data for name in HOST_CHAINS | self._host_firewall.watched):
                self.firewall.look()


def changed_by_others(data: bytes, name: bytes, own: Collection[int]) -> bool:
    """Return whether nftables notifications show that another process changed the named table or chain."""
    offset = 0
    while offset + _HEADER.size <= len(data):
        length, _, _, _, process = _HEADER.unpack_from(data, offset)
        if length < _HEADER.size:
            break
        if process not in own and data.find(name, offset, offset + length) >= 0:
            return True
        offset += (length + 3) & ~3
    return False
