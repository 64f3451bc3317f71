"""The controller role: reconciles Kubernetes objects into OVN rows, and writes annotations, statuses and IP objects.

Every replica watches and compiles, as a warm standby. Only the holder of the leader-election Lease
`kube-ovn-controller` writes.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import gc
import os
import socket
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Any

from ovnbridge.activity import Work
from ovnbridge.compile.problem import TABLE, problem_key
from ovnbridge.compile.vpcs import access_options, tunnel_keys
from ovnbridge.compile.vpcs.access_options import AccessOptions
from ovnbridge.compile.workloads.networks import pod_annotation
from ovnbridge.controller import (
    NB_COLUMNS,
    SB_COLUMNS,
    ControllerState,
    Sinks,
    samples,
    stale_bindings,
    status_writers,
)
from ovnbridge.controller.conflicts import ConflictWatch
from ovnbridge.controller.flow_names.serving import serve_names
from ovnbridge.controller.metrics import publish, publish_health
from ovnbridge.controller.recomputes import costly
from ovnbridge.controller.recomputes.budget import Budget, estimated_seconds
from ovnbridge.controller.removed_translations import RemovedTranslations
from ovnbridge.controller.self_check import Checked, SelfChecks
from ovnbridge.controller.session_timers import SessionWakeups
from ovnbridge.controller.term import TermConnection, TermFence
from ovnbridge.controller.vpn_keys import VpnKeys
from ovnbridge.engine.desired import RowKey, UnitKey
from ovnbridge.engine.items import Event, ObjectItem
from ovnbridge.engine.reader import Reader
from ovnbridge.features import FEATURES
from ovnbridge.kube.cache import Cache
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.lease import Elector, Leadership
from ovnbridge.kube.metrics import figures as kubernetes_figures
from ovnbridge.kube.writer import Writer
from ovnbridge.model import unsupported
from ovnbridge.model.crd.kinds import STATUS_WITH_OBJECT
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.ovn import NORTHBOUND, SOUTHBOUND, Key, TableFacts
from ovnbridge.node.ipsec.keys import SIGNER as TUNNELS_SIGNER
from ovnbridge.observe.collectors import Figure, expose
from ovnbridge.observe.log import logger
from ovnbridge.observe.loop import settle_garbage_collector, watch_loop
from ovnbridge.observe.ovsdb import connection_observer, exchange_observer, transaction_observer
from ovnbridge.ovn.certificate import SIGNER as DATABASES_SIGNER
from ovnbridge.ovn.remotes import follow_members, northbound_remotes, remote_problems, southbound_remotes, tls_files
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.commit.committer import Committer
from ovnbridge.ovsdb.commit.fence import NORTHBOUND_TABLE, SOUTHBOUND_TABLE
from ovnbridge.ovsdb.commit.fenced import FencedDatabase
from ovnbridge.ovsdb.errors import Deposed
from ovnbridge.ovsdb.metrics import figures as database_figures
from ovnbridge.ovsdb.replica import Replica
from ovnbridge.pki.cert_manager import CertManagerAuthority
from ovnbridge.pki.databases import CopyMissing, DatabaseCertificates
from ovnbridge.pki.ipsec import TunnelAuthority
from ovnbridge.pki.signer import Issuer, NodeCertificates
from ovnbridge.pki.tls import enabled
from ovnbridge.retry import Backoff
from ovnbridge.roles.controller_flags import FLAGS, compile_options, flag_problems
from ovnbridge.roles.requirements import check_kubernetes
from ovnbridge.roles.serving import problems, serve
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Unusable, values_for

log = logger(__name__)

_WRITE_SECONDS = 5.0
_TABLES = {unit.name: unit.table for unit in FEATURES.units}


def _sent(items: Iterable[ObjectItem]) -> list[ObjectItem]:
    """Return the items whose events count as already sent. Events about limits do not: Kube-OVN never sent them."""
    again = (unsupported.REASON, tunnel_keys.REASON)
    return [item for item in items if not (isinstance(item, Event) and item.reason in again)]


async def _ensure_certificates(certificates: DatabaseCertificates) -> None:
    """Wait for the API server and a copied Secret. After an exit, the kubelet would delay the next start by minutes."""
    backoff = Backoff(first=1.0, longest=10.0)
    while True:
        try:
            return await certificates.ensure()
        except ApiError as error:
            if 400 <= error.status < 429:
                raise
        except CopyMissing as error:
            log.warning("waiting for the databases' certificate", error=error)
        await asyncio.sleep(backoff.next())


class LeadershipLost(Exception):
    """Another controller is, or may be, the leader. The process exits and restarts as a candidate.

    All writing has stopped by then. Either `Elector.run` cancelled and awaited it before the Lease could expire, or NB
    rejected the last write (`ovsdb/commit/fence.py`).
    """

    exit_status = 3


class Controller:
    """The controller of one process. `run` implements the role."""

    def __init__(self, settings: argparse.Namespace, shared: Shared) -> None:
        self._settings = settings
        self._shared = shared
        nb_remotes = northbound_remotes(settings.ovn_nb_addr)
        self.database = self._database("OVN_Northbound", nb_remotes, NB_COLUMNS)
        remotes = southbound_remotes(settings.ovn_sb_addr)
        self.southbound = self._southbound_database(remotes) if remotes else None
        self.state = ControllerState(self.database, self.southbound, now=time.time)
        if self.southbound is not None and enabled():
            status_writers.publish_writable_sessions(self.southbound, self.state.world, self.state.reactor.wake)
        self._conflicts = ConflictWatch(self.state.reactor)
        self.leading = False
        self._start = Work("start and election", lambda: not self.leading)
        self._writer: Writer | None = None
        self._committers: dict[str, Committer] = {}
        """The committers by database name. Empty unless this process is the leader."""

    def _southbound_database(self, remotes: Sequence[str]) -> Database:
        columns = {**SB_COLUMNS, "BFD": status_writers.COLUMNS["BFD"], "Port_Binding": ("nat_addresses",)}
        ports: list[Any] = [stale_bindings.ANNOUNCING_PORTS]
        if enabled():  # Without TLS, SB has no RBAC.
            columns |= status_writers.COLUMNS
            columns["Port_Binding"] += ("nat_addresses",)
            ports.append(status_writers.GATEWAY_PORTS)
        return self._database("OVN_Southbound", remotes, columns, {"Port_Binding": ports})

    def _database(
        self,
        name: str,
        remotes: Sequence[str],
        columns: Mapping[str, Sequence[str]],
        conditions: Mapping[str, list[Any]] | None = None,
    ) -> Database:
        settings = self._settings
        return Database(
            name=name,
            remotes=remotes,
            tls=tls_files(settings),
            columns=columns,
            conditions=conditions,
            probe_interval=float(settings.ovsdb_inactivity_timeout),
            connect_timeout=float(settings.ovsdb_con_timeout),
        )

    async def run(self) -> None:
        """Watch and compile until cancelled, and write while this process is the leader."""
        settings, shared = self._settings, self._shared
        shared.health.ready("controller", self._not_ready)
        if settings.pprof_port:
            await serve(settings, shared, settings.pprof_port)
        checks = SelfChecks(shared.health, self._self_check, remote=settings.self_check_remote)
        shared.health.before_scrape(self._publish_leadership)
        shared.failures.watch(self.state.world.failures)
        shared.objects.subscribe(self.state.source)
        connection = await shared.connection()
        certificates = DatabaseCertificates(connection, settings.pod_namespace, tls_files(settings))
        await _ensure_certificates(certificates)
        elector = self._elector(connection)
        cache = await shared.cache()
        self.state.engine.desired.retention.include(cache.failures)
        for kind in FEATURES.asked:
            cache.want(
                kind.resource,
                kind.type,
                optional=kind.optional,
                field_selector=kind.fields,
                label_selector=kind.labels,
            )
        metrics = shared.health.metrics
        for database in self._databases():
            database.on_state(connection_observer(metrics, database.name))
            database.on_exchange(exchange_observer(metrics, database.name))
        shared.health.before_scrape(expose(metrics, lambda: self._metrics(cache)))
        shared.health.before_scrape(lambda: publish(metrics, self.state))
        shared.health.before_scrape(lambda: publish_health(metrics, Reader(self.state.engine)))
        desired, replica = self.state.engine.desired, self.state.replica
        shared.health.before_scrape(lambda: samples.publish(metrics, desired, replica.keys("Sample")))
        gc.disable()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(watch_loop(metrics), name="loop lag")
            tasks.create_task(check_kubernetes(connection), name="kubernetes version")
            for database in self._databases():
                tasks.create_task(database.run(), name=database.name)
            tasks.create_task(certificates.keep(), name="database certificates")
            tasks.create_task(follow_members(self._databases()), name="members of the databases")
            await asyncio.gather(cache.synced(), self.database.synced.wait())
            await self.state.start(compile_options(settings))
            serve_names(shared.health, self.state.world, self.state.engine, connection, settings.cluster_router)
            settle_garbage_collector()
            tasks.create_task(self.state.reactor.run(), name="reactor")
            tasks.create_task(self.state.overdue.run(), name="overdue pods")
            tasks.create_task(self.state.switch_overs.run(), name="timers of migrations")
            tasks.create_task(self.state.session_timers.run(), name="timers of BFD sessions")
            tasks.create_task(self._conflicts.run(), name="conflicts between units")
            tasks.create_task(checks.every(settings.self_check_interval), name="self-check")
            try:
                await elector.run(lambda leadership: self._lead(leadership, cache))
            except* Deposed as deposed:
                raise LeadershipLost(f"NB has a newer leader: {deposed.exceptions[0]}") from deposed
            raise LeadershipLost("the leader lease is lost; exiting so that the process restarts")

    def _elector(self, connection: Connection) -> Elector:
        settings = self._settings
        return Elector(
            connection,
            settings.pod_namespace,
            "kube-ovn-controller",
            settings.pod_name or f"{socket.gethostname()}-{os.getpid()}",
            duration=settings.leader_elect_lease_duration,
            renew_deadline=settings.leader_elect_renew_deadline,
            retry=settings.leader_elect_retry_period,
        )

    async def _lead(self, leadership: Leadership, cache: Cache) -> None:
        """Write to OVN and Kubernetes. The loss of leadership cancels this task."""
        settings, connection = self._settings, TermConnection(await self._shared.connection(), leadership)
        fence = TermFence(leadership, NORTHBOUND_TABLE)
        north, south = self._committer(self.database, self.state.replica, NORTHBOUND, fence), None
        south_fence = TermFence(leadership, SOUTHBOUND_TABLE)
        if self.southbound is not None and self.state.southbound is not None:
            south = self._committer(self.southbound, self.state.southbound.replica, SOUTHBOUND, south_fence)
        resources = {kind.resource.kind: kind.resource for kind in FEATURES.kinds}
        writer = Writer(
            connection=connection,
            resources=resources,
            desired=self.state.reactor,
            objects=self.state.world,
            observe=cache.observe,
            now=lambda: datetime.now(UTC),
            version=cache.version,
            status_with_object=STATUS_WITH_OBJECT,
            watched=resources,
            namespace_of=self.state.reactor.namespace_of,
        )
        log.info("leading", epoch=leadership.epoch)
        self.leading, self._writer = True, writer
        try:
            wanted = self.state.engine.desired
            writer.baseline(
                (key, _sent(wanted.items(*key))) for key in wanted.object_keys() if not self._is_pending_pod(*key)
            )
            removed = RemovedTranslations(self.database)
            rows = Sinks(north, south)
            self.state.reactor.attach(rows=rows, objects=writer, actual_rows=self.state.owned_rows)
            async with asyncio.TaskGroup() as tasks:
                for name, committer in self._committers.items():
                    tasks.create_task(committer.run(), name=f"committer of {name}")
                tasks.create_task(writer.run(), name="writer")
                tasks.create_task(self._run_batches(north, writer), name="recompute budget")
                tasks.create_task(
                    removed.publish(self.state.world, self.state.reactor.wake), name="removed translations"
                )
                keys = VpnKeys(connection, settings.pod_namespace, self.state.world, self.state.reactor.wake)
                tasks.create_task(keys.run(), name="VPN keys")
                if self.southbound is not None:
                    self._repair_southbound(partial(FencedDatabase, self.southbound, south_fence), tasks)
                issuers = []
                if enabled():
                    certificates = DatabaseCertificates(connection, settings.pod_namespace, tls_files(settings))
                    issuers.append(Issuer(DATABASES_SIGNER, "ovn-ovs", certificates.issue))
                if settings.enable_ovn_ipsec:
                    delegate = settings.cert_manager_issuer_name if settings.cert_manager_ipsec_cert else ""
                    authority = TunnelAuthority(connection, settings.pod_namespace)
                    if delegate:
                        authority = CertManagerAuthority(connection, settings.pod_namespace, delegate)
                    tasks.create_task(authority.keep(), name="IPsec CA")
                    issuers.append(Issuer(TUNNELS_SIGNER, "kube-ovn-cni", authority.issue, delegate))
                for issuer in issuers:
                    signer = NodeCertificates(connection, issuer, settings.pod_namespace, self._nodes)
                    tasks.create_task(signer.run(await self._shared.connection()), name=f"signer {issuer.signer}")
        finally:
            self.leading, self._writer = False, None
            self._committers.clear()
            self.state.reactor.detach()

    async def _run_batches(self, north: Committer, writer: Writer) -> None:
        await north.settled()  # No row of an upgrade or a migration waits.
        await self.state.batches.run(
            Budget(self._settings.recompute_budget),
            lambda: self._settings.recompute_time or estimated_seconds(self.database.rows),
            are_objects_written=lambda: not writer.is_writing(),
            write_rows=north.end_pause,
        )

    def _repair_southbound(self, handle: Callable[[str], FencedDatabase], tasks: asyncio.TaskGroup) -> None:
        """Start the writers of SB that follow no desired rows. `handle` takes the comment of their transactions."""
        timeout = float(self._settings.ovn_timeout)
        wakeups = SessionWakeups(handle("wakeups for BFD sessions"), timeout=timeout)
        self.state.session_timers.on_wakeup(wakeups.request)
        tasks.create_task(wakeups.run(), name="wakeups for BFD sessions")
        bindings = stale_bindings.StaleBindings(handle("stale MAC bindings"), timeout=timeout)
        tasks.create_task(bindings.run(), name="stale MAC bindings")
        writers = status_writers.StatusWriters(handle("writers of statuses"), timeout=timeout, has_rbac=enabled())
        tasks.create_task(writers.run(), name="writers of statuses in SB")

    def _nodes(self) -> Iterable[Node]:
        world = self.state.world
        objects = (world.get("Node", name) for name in world.keys("Node"))
        return [node for node in objects if isinstance(node, Node)]

    def _is_pending_pod(self, kind: str, key: str) -> bool:
        """Return whether an object is a pod without an address.

        A new leader emits the events of such pods again, because they may have been created while there was no leader.
        Events of other objects count as sent.
        """
        pod = self.state.world.get(kind, key) if kind == "Pod" else None
        return isinstance(pod, Pod) and pod_annotation(pod, "allocated") != "true"

    async def _self_check(self) -> Checked:
        """Run a self-check, and wait a few seconds for its repairs to be written."""
        found = await self.state.reactor.self_check()
        written = [committer.settled() for committer in self._committers.values()]
        if self._writer is not None:
            written.append(self._writer.settled())
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_WRITE_SECONDS):
                await asyncio.gather(*written)
        return found

    def _committer(
        self, database: Database, replica: Replica, config: Mapping[str, TableFacts], fence: TermFence
    ) -> Committer:
        committer = self._committers[database.name] = Committer(
            database,
            replica,
            self.state.to_write,
            facts=config,
            deadline=float(self._settings.ovn_timeout),
            fence=fence,
            owner=self.state.engine.desired.owner_text,
            on_error=self._bad_row,
            on_commit=self._committed,
            since=self.state.reactor.behind_since,
            companions=self.state.memberships.companions,
            pauses=dict.fromkeys(costly.TABLES, self.state.batches.pause_seconds),
        )
        committer.on_transaction(transaction_observer(self._shared.health.metrics, database.name))
        return committer

    def _databases(self) -> list[Database]:
        return [self.database, *([self.southbound] if self.southbound is not None else [])]

    def _bad_row(self, table: str, key: Key, text: str) -> None:
        owner = self.state.engine.desired.row_owner(table, key)
        log.error("row rejected", table=table, key=key, owner=owner, error=text)
        if owner is not None:
            self._store_row_error(owner, f"{table} {key}: {text}")

    def _committed(self, keys: Sequence[RowKey]) -> None:
        self.state.reactor.committed(keys)
        if self.state.world.size(TABLE):
            for key in keys:
                owner = self.state.engine.desired.row_owner(*key)
                if owner is not None:
                    self._store_row_error(owner, None)

    def _store_row_error(self, unit: UnitKey, problem: str | None) -> None:
        """Store or clear the database's error for the object that a unit compiles (`compile/problem.py`)."""
        key = problem_key(_TABLES[unit.unit], unit.key)
        if self.state.world.put(TABLE, key, problem):
            self.state.reactor.wake()

    def _publish_leadership(self) -> None:
        doc = "Whether this controller is the leader"
        self._shared.health.metrics.gauge("ovnbridge_controller_leader", doc, int(self.leading))

    def _metrics(self, cache: Cache) -> Iterable[Figure]:
        yield from kubernetes_figures(cache, self._writer)
        yield from self._conflicts.figures()
        yield from self.state.batches.figures()
        for database in self._databases():
            yield from database_figures(database, self._committers.get(database.name))
            for table in database.rows:
                doc, count = "Rows repaired after another client changed them", self.state.reactor.repaired[table]
                yield Figure("ovnbridge_drift_repaired_total", doc, count, {"table": table}, total=True)

    def _not_ready(self) -> str | None:
        if not self.database.synced.is_set():
            return "not connected to OVN NB"
        return None


class _Role:
    name = "controller"
    flags = FLAGS

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Yield the errors in the flags, including a missing NB address."""
        yield from flag_problems(settings)
        yield from access_options.flag_problems(AccessOptions(**values_for(AccessOptions, settings)))
        yield from problems(settings)
        try:
            remotes = northbound_remotes(settings.ovn_nb_addr)
        except Unusable as error:
            yield str(error)
            return
        if not remotes:
            yield "no OVN NB address: pass --ovn-nb-addr, or set OVN_NB_ADDR or OVN_DB_IPS"
        if (settings.flow_records != "none" or settings.enable_acl_sampling) and not southbound_remotes(
            settings.ovn_sb_addr
        ):
            yield "--flow-records needs OVN SB: pass --ovn-sb-addr, or set OVN_SB_ADDR"
        yield from remote_problems((*remotes, *southbound_remotes(settings.ovn_sb_addr)))

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Run a `Controller` until cancelled."""
        await Controller(settings, shared).run()


role = _Role()
