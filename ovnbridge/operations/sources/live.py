"""Loads the state for a dry run from a running cluster, reading each source once.

An error that a retry would not fix is reported immediately: an unreachable server, a missing RBAC permission or a
missing CRD.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Final

from ovnbridge.controller import NB_COLUMNS, SB_COLUMNS, ControllerState
from ovnbridge.features import FEATURES
from ovnbridge.former import former_names
from ovnbridge.kube import permissions
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.reflector import Reflector
from ovnbridge.model.resource import Resource
from ovnbridge.operations.sources.api_server import ApiServer
from ovnbridge.operations.sources.files import GIVE_SB, InputError, Malformed, Notes, held
from ovnbridge.operations.sources.servers import Servers, ThroughPods
from ovnbridge.ovn.remotes import remote_problems
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.errors import OvsdbError
from ovnbridge.ovsdb.file import FileDatabase
from ovnbridge.ovsdb.transport import TlsFiles

SECONDS: Final = 10.0
"""Timeout for a server's response, and for reading a small database."""
_READ_SECONDS: Final = 120.0
"""Timeout for reading everything, sufficient for a hundred thousand objects."""
_TRIES: Final = 2
"""Connection attempts for each database remote. A server may be restarting, or the leader may be changing."""


class Unreadable(Exception):
    """A database cannot be read. The message gives the reason for each remote."""


class _NoNorthbound(InputError):
    """OVN NB cannot be read."""


@asynccontextmanager
async def loaded(database: Database, remotes: Sequence[str], seconds: float = SECONDS) -> AsyncIterator[None]:
    """Keep a database connected and synchronised during the block. Its `rows` remain afterwards. Raises Unreadable."""
    failures: Counter[str] = Counter()
    reasons = dict.fromkeys(remotes, "no answer")
    failed_everywhere = asyncio.Event()

    def on_change(state: str, remote: str, reason: str) -> None:
        if state in ("failed", "disconnected"):
            reasons[remote] = "no answer" if reason.startswith("TimeoutError") else reason.removeprefix("OSError: ")
            failures[remote] += 1
            if all(failures[remote] >= _TRIES for remote in remotes):
                failed_everywhere.set()

    database.on_state(on_change)
    coroutines = (database.synced.wait(), failed_everywhere.wait(), database.run())
    tasks = [asyncio.create_task(work) for work in coroutines]
    try:
        await asyncio.wait(tasks[:2], timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        if not database.synced.is_set():
            raise Unreadable("; ".join(f"{remote}: {reason}" for remote, reason in reasons.items()))
        yield
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def from_cluster(
    kubeconfig: str,
    nb: tuple[str, ...],
    sb: tuple[str, ...] = (),
    sb_columns: Mapping[str, Sequence[str]] = SB_COLUMNS,
    tls: TlsFiles | None = None,
    *,
    nb_needed: bool = True,
) -> tuple[ControllerState, Notes]:
    """Load the state of a running cluster. SB is omitted if it cannot be read. Raises InputError.

    If `nb_needed` is false and `nb` is empty or cannot be read, an empty NB database is used.
    """
    if not nb and nb_needed:
        raise InputError("no OVN NB remotes: give --nb or set OVN_NB_ADDR")
    return await from_servers(ApiServer(kubeconfig), Servers(nb, sb, tls), sb_columns, nb_needed=nb_needed)


async def from_servers(
    api: ApiServer, servers: Servers, sb_columns: Mapping[str, Sequence[str]], *, nb_needed: bool
) -> tuple[ControllerState, Notes]:
    """Load the state as `from_cluster` does, on either way to the databases."""
    if not isinstance(servers, ThroughPods):
        _check_remotes("NB", servers.nb)
        _check_remotes("SB", servers.sb)
    try:
        return await _read(api, servers, servers.nb, sb_columns)
    except _NoNorthbound as error:
        if nb_needed:
            raise
        state, notes = await _read(api, servers, (), sb_columns)
        notes.nb_problem = str(error)
        return state, notes


async def _read(
    api: ApiServer, servers: Servers, nb: Sequence[str], sb_columns: Mapping[str, Sequence[str]]
) -> tuple[ControllerState, Notes]:
    database = servers.client("OVN_Northbound", nb, NB_COLUMNS) if nb else FileDatabase.empty(NB_COLUMNS)
    southbound = servers.client("OVN_Southbound", servers.sb, sb_columns) if servers.sb else None
    state = ControllerState(database, southbound, now=time.time)
    notes = Notes(unseen="" if servers.sb else GIVE_SB)
    async with api.connected() as connection:
        reading = [asyncio.create_task(_read_objects(connection, state, notes))]
        if isinstance(database, Database):
            reading.append(asyncio.create_task(_read_northbound(database, nb, notes)))
        if southbound is not None:
            reading.append(asyncio.create_task(_read_southbound(southbound, servers.sb, state, notes)))
        try:
            await asyncio.gather(*reading)
        finally:
            for task in reading:
                task.cancel()
            await asyncio.gather(*reading, return_exceptions=True)
    notes.warnings += held(state)
    return state, notes


def _check_remotes(database: str, remotes: tuple[str, ...]) -> None:
    if problems := "; ".join(remote_problems(remotes)):
        raise InputError(f"OVN {database}: {problems}")


async def _is_dispensable(connection: Connection, resource: Resource) -> bool:
    return resource.kind in permissions.FEATURES or await permissions.is_unserved(connection, resource)


async def may_read(connection: Connection, resource: Resource) -> None:
    """Raise InputError if a resource cannot be listed for a lasting reason. A reflector would retry indefinitely."""
    try:
        await connection.request("GET", resource.path(""), params={"limit": 1}, timeout=SECONDS)
    except ApiError as error:
        if error.unreachable:
            raise InputError(f"the Kubernetes API does not answer: {error.message}") from error
        optional = resource.kind in FEATURES.optional_kinds
        if error.status == 403 and optional and await _is_dispensable(connection, resource):
            return
        if error.status in (401, 403):
            raise InputError(f"no permission to read {resource.plural}: {error.message}") from error
        if error.status == 404 and not optional:
            kind = f"{resource.plural}.{resource.group}"
            raise InputError(f"the cluster does not know {kind}: install the CRDs") from error
        # Other errors may be transient, and the reflectors retry them.


async def _read_northbound(database: Database, remotes: Sequence[str], notes: Notes) -> None:
    """Read NB, and count the rows of the tables that the controller does not monitor."""
    try:
        async with loaded(database, remotes, _READ_SECONDS):
            assert database.schema is not None
            tables = sorted(set(database.schema.tables) - set(NB_COLUMNS))
            selects = [{"op": "select", "table": name, "where": [], "columns": ["_uuid"]} for name in tables]
            counts = await database.transact(selects, timeout=SECONDS)
    except (Unreadable, OvsdbError) as error:
        raise _NoNorthbound(f"OVN NB cannot be read: {error}") from error
    notes.unread = {name: len(result["rows"]) for name, result in zip(tables, counts, strict=True) if result["rows"]}


async def _read_southbound(database: Database, remotes: Sequence[str], state: ControllerState, notes: Notes) -> None:
    """Read SB. If that fails, remove it from the state and record the reason."""
    try:
        async with loaded(database, remotes, _READ_SECONDS):
            pass
    except Unreadable as error:
        state.southbound = None
        notes.unseen = str(error)


async def _read_objects(connection: Connection, state: ControllerState, notes: Notes) -> None:
    """Read the objects of all kinds. Raises InputError."""
    await asyncio.gather(*(may_read(connection, kind.resource) for kind in FEATURES.kinds))
    reflectors = [
        Reflector(
            connection=connection,
            resource=kind.resource,
            decoder=kind.type,
            sink=state.source,
            optional=kind.optional,
            failures=state.world.failures,
            on_malformed=lambda reflector, name, ns, error: notes.problems.append(
                Malformed(f"{reflector.kind} {ns}/{name}", str(error))
            ),
        )
        for kind in FEATURES.kinds
    ]
    tasks = [asyncio.create_task(reflector.run()) for reflector in reflectors]
    try:
        async with asyncio.timeout(_READ_SECONDS):
            await asyncio.gather(*(reflector.synced.wait() for reflector in reflectors))
    except TimeoutError:
        missing = ", ".join(reflector.resource.plural for reflector in reflectors if not reflector.synced.is_set())
        raise InputError(f"the Kubernetes API has not listed within {_READ_SECONDS:g} s: {missing}") from None
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


former_names(__name__, open_connection="ovnbridge.operations.sources.api_server:open_connection")
