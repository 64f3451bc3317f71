"""One controller's World, engine, reactor, replica and differ."""

from __future__ import annotations

import math
import secrets
from collections.abc import Callable, Iterable, Mapping, Set
from functools import partial
from typing import Any, Final

import msgspec

from ovnbridge.compile import ownership
from ovnbridge.compile.options import Options, with_decided_layout
from ovnbridge.compile.ovn_defects import Deletions
from ovnbridge.compile.pods.pod import compiled_port
from ovnbridge.compile.services.topology import DISTRIBUTED_BALANCERS
from ovnbridge.compile.vpcs import egress_events, routed_by_upgrade
from ovnbridge.compile.vpcs.failover.states import session_key
from ovnbridge.controller.memberships import Memberships
from ovnbridge.controller.port_deletions import PortDeletions
from ovnbridge.controller.recomputes import costly
from ovnbridge.controller.recomputes.batches import Batches
from ovnbridge.controller.recomputes.waiting_rows import WaitingRows
from ovnbridge.controller.samples import with_acl
from ovnbridge.controller.session_timers import SessionTimers
from ovnbridge.controller.southbound import Southbound
from ovnbridge.controller.switch_overs import SwitchOvers
from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.diff import ActualRow, Change, Differ, Insert, Mutate
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.model.ovn import NORTHBOUND, REFERENCES, SOUTHBOUND, Atom, Key, Ref
from ovnbridge.model.resource import IP as IP_RESOURCE
from ovnbridge.model.resource import NODE, POD, SUBNET, VIRTUAL_MACHINE_INSTANCE, VPC
from ovnbridge.observe.log import logger
from ovnbridge.ovsdb.followed import RowFacts
from ovnbridge.ovsdb.replica import Replica, Replicated, monitored_columns
from ovnbridge.ovsdb.schema import DatabaseSchema
from ovnbridge.ovsdb.tables import Changes, SetDelta
from ovnbridge.reactor import KubeSource, Overdue, Reactor

log = logger(__name__)

NB_COLUMNS: Final = monitored_columns(NORTHBOUND)
"""NB columns to replicate."""


class ControllerState:
    """Computes the desired state from Kubernetes objects and compares it with the OVN databases.

    `now` returns seconds since the epoch. The default, for dumps, never lets a deadline expire.
    """

    def __init__(
        self,
        database: Replicated,
        southbound: Replicated | None = None,
        *,
        now: Callable[[], float] = lambda: -math.inf,
    ) -> None:
        self.world = World(FEATURES.indexes, FEATURES.tables)
        self.engine = Engine(self.world, FEATURES.units)
        self.reactor = Reactor(world=self.world, engine=self.engine)
        self.overdue = Overdue(world=self.world, wake=self.reactor.wake, now=now)
        self.session_timers = SessionTimers(engine=self.engine, wake=self.reactor.wake, now=now)
        self.switch_overs = SwitchOvers(world=self.world, wake=self.reactor.wake, now=now)
        self.replica = Replica(database, NORTHBOUND)
        self.memberships = Memberships(self.engine, self.replica)
        self._deletions = Deletions(self.replica, partial(secrets.token_hex, 8), self.replica.was_deleted)
        self._port_deletions = PortDeletions(self.world, self.replica, self.reactor.touch_rows)
        self.batches = Batches(self.reactor)
        self._waiting_rows = WaitingRows(self.batches, self.replica, self.compare, self.reactor.touch_rows)
        self._touched: set[RowKey] = set()
        self._schema: DatabaseSchema | None = None
        self._database = database
        self._facts = RowFacts(self.world, FEATURES.facts, self.replica.key_of)
        self.replica.subscribe(self._touched.update)
        database.subscribe(self._database_changed)  # Subscribe after the replica, which computes the row keys.
        self.source = KubeSource(
            self.world,
            self.reactor.wake,
            {
                IP_RESOURCE.kind: self.observe_ip,
                POD.kind: self.overdue.observe_pod,
                VIRTUAL_MACHINE_INSTANCE.kind: self.switch_overs.observe,
                NODE.kind: self.overdue.observe_node,
                SUBNET.kind: partial(egress_events.observe, self.world),
                VPC.kind: partial(routed_by_upgrade.observe, self.world),
                **{record.kind: partial(self.reactor.allocator.observe_record, record) for record in FEATURES.leases},
            },
            self.reactor.object_changed,
            dict.fromkeys(costly.BY_KIND, self.batches.observe),
        )
        self._differ = Differ(desired=self.engine.desired, actual=self.replica, facts=NORTHBOUND, owns=self.owns)
        self.engine.desired.disputes.is_written = self._differ.is_written
        self.southbound: Southbound | None = None
        if southbound is not None:
            self.southbound = Southbound(southbound, self.world, self.engine.desired, self._southbound_changed)
        self.reactor.checks.compare = self._drift

    def observe_ip(self, name: str, ip: Any | None) -> Any | None:
        self.overdue.observe_ip(name, ip)
        return self.reactor.allocator.observe_ip(name, ip)

    async def start(self, options: Options) -> None:
        """Compile everything. Call this once all sources have synced."""
        self.describe_schema()
        default_vpc = self.world.get("Vpc", options.cluster_router)
        self.world.put("Options", "", with_decided_layout(options, default_vpc))
        self.session_timers.sessions_changed()
        await self.reactor.settled()
        log.info("state complete", evaluations=self.engine.evaluations)

    def unread_table(self, name: str) -> str | None:
        """Return the server's table with this name, ignoring case, if it is not replicated. Otherwise return None."""
        tables = self._database.schema.tables if self._database.schema is not None else ()
        return next((t for t in tables if t.lower() == name.lower() and t not in NORTHBOUND), None)

    def replica_of(self, table: str) -> Replica:
        """Return the replica that has a table. An SB table requires that SB is configured."""
        if table not in SOUTHBOUND:
            return self.replica
        assert self.southbound is not None
        return self.southbound.replica

    def describe_schema(self) -> None:
        """Store the server's supported columns in the World table `Schema`."""
        schema = self._schema = self._database.schema
        assert schema is not None
        columns = {
            f"{table.name}.{column}": schema.has_column(table.name, column)
            for table in NORTHBOUND.values()
            for column in table.columns
        }
        fields = {
            f"Load_Balancer.selection_fields:{field}": schema.allows("Load_Balancer", "selection_fields", field)
            for field in ("ip_src", "ipv6_src")
        }
        # The schema does not list options. This column came with the same release.
        fields[DISTRIBUTED_BALANCERS] = schema.has_column("Logical_Switch_Port", "health_checks")
        self.world.replace("Schema", {**columns, **fields, **(self.southbound.schema() if self.southbound else {})})

    def _southbound_changed(self, touched: set[RowKey], fresh_schema: bool) -> None:
        if fresh_schema and self._schema is not None:
            self.describe_schema()
        self.reactor.rows_changed(touched)
        self.reactor.wake()

    def _database_changed(self, changes: Changes) -> None:
        """Notify the reactor of the rows to compare. For member columns, pass only the added and removed values."""
        whole = self._touched.copy()
        self._touched.clear()
        if self._facts.follow(changes):
            self.reactor.wake()
        if "BFD" in changes and self._schema is not None:
            sessions = (key for table, key in whole if table == "BFD")
            self.session_timers.sessions_changed(session_key(*map(str, key)) for key in sessions)
        if self._schema is not None and self._database.schema is not self._schema:
            log.info("database schema changed: comparing all rows")
            self.describe_schema()
            whole.update(self.engine.desired.row_keys())
            self.reactor.wake()
        if not self.reactor.writing:  # All rows are compared when this controller starts writing.
            return
        if "NB_Global" in changes or "Address_Set" in changes:  # A new address set can replace a waiting port group.
            whole |= self._deletions.take_waiting()
        for table, rows in changes.items():
            for uuid, change in rows.items():
                key = self.replica.key_of(table, uuid) if change.new is not None else None
                if key is not None and not self._needs_whole_comparison(table, key, uuid, change.old):
                    whole.discard((table, key))
        self.reactor.rows_changed(whole)

    def _needs_whole_comparison(self, table: str, key: Key, uuid: str, old: Mapping[str, Any] | None) -> bool:
        """Queue the members that an insert or update affects, and return whether the rest can differ too."""
        if old is None:
            if self._own(table, key, uuid):  # The engine reports any later change.
                return False
            for member in self.memberships.lacking(table, key):
                self.reactor.members_changed((member.table, member.key), {(member.column, member.value)})
            return True
        members = self._members(table, key, old)
        if members:
            self.reactor.members_changed((table, key), members)
        return members is None

    def _own(self, table: str, key: Key, uuid: str) -> bool:
        """Return whether a new row is this controller's pending insert. OVSDB sends the update before the reply."""
        return self.replica.pending.get((table, key)) == uuid

    def _members(self, table: str, key: Key, old: Mapping[str, Any]) -> set[tuple[str, Atom]] | None:
        """Return the members that an update added or removed, or None if it changed anything else."""
        row = self.engine.desired.row(table, key)
        if row is None or not all(c in row.members and isinstance(d, SetDelta) for c, d in old.items()):
            return None
        members: set[tuple[str, Atom]] = set()
        for column, delta in old.items():
            target = REFERENCES.get((table, column))
            for value in delta.added | delta.removed:
                if target is None:
                    members.add((column, value))
                    continue
                named = self.replica.key_of(target, value)
                if named is None:
                    # A deleted row's references are already gone. Its memberships are compared if it is inserted again.
                    continue
                member = Ref(target, named)
                # Our insert brings its memberships, but one may have been withdrawn while it was in flight.
                is_desired = member in self.engine.desired.members(table, key).get(column, ())
                if not (is_desired and self._own(target, named, value)):
                    members.add((column, member))
        return members

    def diff(self, table: str, key: Key) -> list[Change]:
        """Return the changes for one row, and record what differs to narrow the next comparison."""
        members = self.reactor.members_to_compare((table, key))
        return self._record_comparison(table, key, members, self.compare(table, key, members))

    def _record_comparison(
        self, table: str, key: Key, members: set[tuple[str, Atom]] | None, changes: list[Change]
    ) -> list[Change]:
        self.reactor.compared((table, key), self._different(members, changes) if changes else set())
        return changes

    def to_write(self, table: str, key: Key) -> list[Change]:
        """Return `diff` for the committer, with each new port's memberships in the same transaction (`memberships.py`).

        A new port is not inserted until the ACLs of its policies are compiled, because it would be unprotected.
        """
        if table == "Port_Group":
            members = self.reactor.members_to_compare((table, key))
            if members is not None:
                members = self.memberships.there(members)
            changes = self.compare(table, key, members)
            present = list(self.memberships.without_coming(changes))
            changes = self._record_comparison(table, key, members, present)
            if ownership.is_replaced_set(self.engine.desired, table, key):
                return changes
            return self._deletions.rewritten(changes)
        changes = self.diff(table, key)
        if not changes:
            return changes
        if table != "Logical_Switch_Port":
            return self._deletions.rewritten(self._waiting_rows.rewritten(table, key, changes))
        if self.engine.desired.withdrawn(table, key):  # The reactor still delays this, and will queue the port again.
            return []
        changes = self._port_deletions.rewritten(key, changes)
        if self.engine.desired.early(table, key):
            changes = [change for change in changes if not isinstance(change, Insert)]
        return self.memberships.with_port([costly.with_port_status(change) for change in changes])

    def _drift(self, table: str, key: Key) -> list[Change]:
        waits = self._port_deletions.waits(table, key) or self._waiting_rows.waits(table, key)
        return [] if waits else self.compare(table, key)

    def compare(self, table: str, key: Key, members: Set[tuple[str, Atom]] | None = None) -> list[Change]:
        """Return the changes for a row, or only for some of its members (`Differ.diff`), without recording anything."""
        if table in SOUTHBOUND:
            return self.southbound.diff(table, key) if self.southbound else []
        changes = self._differ.diff(table, key, members)
        if table == "Sample":
            return [with_acl(self.engine.desired, change) for change in changes]
        if table == "Port_Group" and any(isinstance(change, Mutate) and change.remove for change in changes):
            changes = [change for change in map(self._keep_foreign_ports, changes) if change is not None]
        return changes

    def _keep_foreign_ports(self, change: Change) -> Change | None:
        """Return the change without removals of ports that the controller does not own."""
        if not isinstance(change, Mutate) or change.column != "ports":
            return change
        gone = frozenset(uuid for uuid in change.remove if not self._is_foreign_port(uuid))
        return msgspec.structs.replace(change, remove=gone) if change.add or gone else None

    def _is_foreign_port(self, uuid: str) -> bool:
        key = self.replica.key_of("Logical_Switch_Port", uuid)
        row = self.replica.find("Logical_Switch_Port", key) if key is not None else None
        return row is not None and not compiled_port(row)

    def _different(
        self, members: set[tuple[str, Atom]] | None, changes: Iterable[Change]
    ) -> set[tuple[str, Atom]] | None:
        """Return the members that the changes affect, or None if they affect anything else."""
        different: set[tuple[str, Atom]] = set()
        for change in changes:
            if members is None or not isinstance(change, Mutate) or isinstance(change.add, Mapping):
                return None
            for column, value in members:
                atom = self.replica.uuid_of(value) if isinstance(value, Ref) else value
                if column == change.column and (value in change.add or atom in change.remove):
                    different.add((column, value))
        return different

    def owns(self, table: str, row: ActualRow) -> bool:
        """Return whether the controller may delete this row when no unit desires it."""
        if table in SOUTHBOUND:
            return self.southbound is not None and self.southbound.owns(table, row)
        return self._owns(table, row, self.engine.desired.held)

    def holds(self, table: str, row: ActualRow) -> bool:
        """Return whether only a `Hold` prevents the deletion of this row."""
        return table not in SOUTHBOUND and not self.owns(table, row) and self._owns(table, row, lambda scope: False)

    def _owns(self, table: str, row: ActualRow, held: Callable[[str | Ref], bool]) -> bool:
        key = self.replica.key_of(table, row.uuid)
        if key is not None and ownership.is_replaced_set(self.engine.desired, table, key):
            return FEATURES.own(table, row)
        if key is not None and held(Ref(table, key)):
            return False
        parent = self.replica.key_of(*row.parent) if row.parent is not None else None
        if not FEATURES.own(table, row):
            return False
        held_scope = next(filter(held, FEATURES.scopes(table, row, parent or "")), None)
        if held_scope is not None and key is not None:
            self.reactor.spared((table, key), held_scope)
        return held_scope is None

    def owned_rows(self) -> Iterable[tuple[str, Key]]:
        """Return the keys of all existing rows in the tables where features own rows."""
        rows = [(table, key) for table in FEATURES.owned_tables for key in self.replica.keys(table)]
        return [*rows, *(self.southbound.owned_rows() if self.southbound else ())]
