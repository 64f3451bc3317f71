"""The client of one OVSDB database: connection, replica of the monitored rows, and transactions.

It uses asyncio and no threads, and it guarantees:

- `rows` never shows a partial update. Each update, initial load or resync is applied in one synchronous step, and
  listeners receive the exact difference, including deletions, in one call.
- When `transact` returns, `rows` already contains the transaction's changes.
- A load is processed in slices, so the event loop keeps running. The largest step is parsing one JSON document.

Servers without `monitor_cond_since` (before OVS 2.12) are not supported.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, TypeAlias

from ovnbridge.observe.log import logger
from ovnbridge.ovsdb import server, tables
from ovnbridge.ovsdb.errors import (
    NotConnected,
    OutcomeUnknown,
    OvsdbError,
    ProtocolError,
    RequestError,
    SessionLost,
    TransactionError,
    Unsendable,
)
from ovnbridge.ovsdb.schema import DatabaseSchema
from ovnbridge.ovsdb.session import Session, sendable
from ovnbridge.ovsdb.tables import Changes, RowChange, Rows, Tables
from ovnbridge.ovsdb.transport import Remote, TlsFiles, connect
from ovnbridge.retry import Backoff

Listener: TypeAlias = Callable[[Changes], None]
StateListener: TypeAlias = Callable[[str, str, str], None]

_NO_TRANSACTION = "00000000-0000-0000-0000-000000000000"
_FIRST_DELAY, _LAST_DELAY = 0.1, 5.0
_CATCH_UP = 20.0
"""The seconds after which a lagging server has either caught up or left its cluster."""
_WARN_AGAIN = 60.0
"""The seconds after which a persistent failure is logged as a warning again."""
_LARGE = 10_000

log = logger(__name__)


class Database:
    """A replicated database. `run` keeps it connected. Call all methods from the same event loop."""

    def __init__(
        self,
        *,
        name: str,
        remotes: Sequence[str],
        columns: Mapping[str, Sequence[str]],
        leader_only: bool = True,
        tls: TlsFiles | None = None,
        probe_interval: float = 60.0,
        connect_timeout: float = 3.0,
        conditions: Mapping[str, list[Any]] | None = None,
        opener: Callable[[str], Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]]] | None = None,
    ) -> None:
        """`conditions` limits the replicated rows of some tables, as `replicate_only` does.

        `opener` connects to remotes of another kind, and raises OSError.
        """
        if not remotes:
            raise ValueError("no remotes")
        self.name = name
        self.synced = asyncio.Event()
        """Set while `rows` is complete and up to date."""
        self.schema: DatabaseSchema | None = None
        """The server's schema, or None before the first connection.

        It is the same object until the schema changes. Listeners see a new schema with the load that follows the
        change.
        """
        self.generation = 0
        """The number of times that the replica has been synchronized."""
        self.rows: Rows = {table: {} for table in columns}
        """The rows by table and UUID. See `tables.py` for the rules of access."""
        self.remote = ""
        self.server: server.ServerRow | None = None
        self._opener = opener
        self.use(remotes)
        self._wanted = {table: tuple(names) for table, names in columns.items()}
        self._conditions = dict(conditions or {})
        self._leader_only = leader_only
        self._tls = tls
        self._probe_interval = probe_interval
        self._connect_timeout = connect_timeout
        self._listeners: list[Listener] = []
        self._state_listeners: list[StateListener] = []
        self._exchange_listeners: list[Callable[[float, str], None]] = []
        self._session: Session | None = None
        self._tables: Tables | None = None
        self._server_tables: Tables | None = None
        self._server_rows: Rows = {}
        self._server_changed = asyncio.Event()
        self._transaction = _NO_TRANSACTION
        self._cluster: str | None = None
        self._behind_since: float | None = None
        self._warned: dict[tuple[str, str], float] = {}  # (remote, failure) → time of the last warning

    @property
    def connected(self) -> bool:
        """Whether `rows` is complete and up to date."""
        return self.synced.is_set()

    def use(self, remotes: Sequence[str]) -> None:
        """Use these remotes for future connections. A working connection is kept."""
        for remote in () if self._opener else remotes:
            Remote.parse(remote)  # raises ValueError
        self._texts = list(remotes)

    async def replicate_only(self, table: str, conditions: list[Any]) -> None:
        """Replicate the rows of a table that match any of the conditions, also after a reconnection.

        The rows that this adds or removes may follow the return. Raises OvsdbError.
        """
        self._conditions[table] = conditions
        if self._session is not None and table in self._columns:
            monitor = [self.name, "rows"]
            await self._session.send("monitor_cond_change", [monitor, monitor, {table: [{"where": conditions}]}])

    def subscribe(self, listener: Listener) -> None:
        """Call `listener` synchronously after each batch of changes and after each sync, even an empty one."""
        self._listeners.append(listener)

    def tell_again(self) -> None:
        """Publish every row as new, for listeners that subscribed after the load."""
        insertions = {}
        for table, rows in self.rows.items():
            insertions[table] = {uuid: RowChange(None, row) for uuid, row in rows.items()}
        self._publish(insertions)

    def on_state(self, listener: StateListener) -> None:
        """Call `listener(state, remote, reason)` whenever the connection's state changes."""
        self._state_listeners.append(listener)

    def on_exchange(self, listener: Callable[[float, str], None]) -> None:
        """Call `listener(seconds, error)` after each transaction. `error` is "" if it was committed."""
        self._exchange_listeners.append(listener)

    async def transact(self, operations: list[dict[str, Any]], *, timeout: float) -> list[Any]:
        """Execute operations as one transaction and return their results.

        Raises TransactionError (rejected, nothing committed), OutcomeUnknown, or NotConnected (nothing sent).
        """
        if not self._exchange_listeners:
            return await self._transact(operations, timeout)
        began, error = time.monotonic(), ""
        try:
            return await self._transact(operations, timeout)
        except OvsdbError as failure:
            error = type(failure).__name__
            raise
        finally:
            for listener in self._exchange_listeners:
                listener(time.monotonic() - began, error)

    async def _transact(self, operations: list[dict[str, Any]], timeout: float) -> list[Any]:
        """Send a transaction. NotConnected means that it was not sent, and OutcomeUnknown that it may be committed."""
        session = self._session
        if session is None or not self.synced.is_set():
            raise NotConnected(f"{self.name}: not connected")
        try:
            reply = session.send("transact", [self.name, *operations])
        except SessionLost as error:
            raise NotConnected(f"{self.name}: {error}") from error
        except Unsendable as error:
            bad = next((i for i, operation in enumerate(operations) if not sendable(operation)), None)
            raise TransactionError("not JSON", str(error), bad) from None
        try:
            async with asyncio.timeout(timeout):
                results = await reply
        except TimeoutError:
            session.close(f"no reply to a transaction for {timeout:g} s")
            raise OutcomeUnknown(f"{self.name}: no reply for {timeout:g} s") from None
        except SessionLost as error:
            raise OutcomeUnknown(f"{self.name}: {error}") from error
        except RequestError as error:
            raise TransactionError(error.name, str(error), None) from error
        return _checked(results, len(operations))

    async def run(self) -> None:
        """Connect, replicate and reconnect until cancelled."""
        backoff, loop = Backoff(first=_FIRST_DELAY, longest=_LAST_DELAY), asyncio.get_running_loop()
        while True:
            for text in self._texts:
                generation, began = self.generation, loop.time()
                try:
                    await self._connection(text)
                except SessionLost as error:
                    self._state("disconnected", str(error))
                except (OSError, RequestError) as error:
                    self._state("failed", f"{type(error).__name__}: {error}")
                finally:
                    self._session = None
                    self.synced.clear()
                # Retry quickly after a stable connection, as another member may already lead. A server that keeps
                # dropping new connections gets backoff, because each connection may reload everything.
                if self.generation != generation and loop.time() - began > _LAST_DELAY:
                    backoff.reset()
            await asyncio.sleep(backoff.next())

    # -- one connection

    async def _connection(self, text: str) -> None:
        """Replicate over one connection, until that connection or the replication ends."""
        self.remote = text
        self._state("connecting", "")
        opening = self._opener(text) if self._opener else connect(Remote.parse(text), self._tls, self._connect_timeout)
        reader, writer = await opening
        session = Session(
            reader, writer, probe_interval=self._probe_interval, notified=self._notified, closed=self.synced.clear
        )
        serving = asyncio.create_task(session.run())
        working = asyncio.create_task(self._replicate(session))
        try:
            await asyncio.wait((serving, working), return_when=asyncio.FIRST_COMPLETED)
            if not serving.done():
                session.close(str(working.exception()))
                working.result()
            await serving
        finally:
            self._session = None
            self.synced.clear()
            for task in (working, serving):
                task.cancel()
            await asyncio.gather(working, serving, return_exceptions=True)

    async def _replicate(self, session: Session) -> None:
        """Do the handshake, load the rows, and watch the server's role. Raises when the server becomes unusable."""
        try:
            async with asyncio.timeout(self._connect_timeout):
                schema = await self._handshake(session)
        except TimeoutError:
            raise SessionLost(f"handshake took more than {self._connect_timeout:g} s") from None
        self._prepare(schema)
        self._session = session
        wanted = {table: [self._monitor_request(table)] for table in self._columns}
        if self._conditions:  # The server would resume as if the replica had always had the present conditions.
            self._transaction = _NO_TRANSACTION
        await session.send(
            "monitor_cond_since", [self.name, [self.name, "rows"], wanted, self._transaction], self._loaded
        )
        while True:
            await self._server_changed.wait()
            self._server_changed.clear()
            row = self._check_server()
            if self.server is not None and row.schema != self.server.schema:
                raise SessionLost("schema changed")
            self.server = row

    def _monitor_request(self, table: str) -> dict[str, Any]:
        where = {"where": self._conditions[table]} if table in self._conditions else {}
        return {"columns": self._columns[table], **where}

    def _check_server(self) -> server.ServerRow:
        """Return the server's `_Server` row. Raises SessionLost if the server must not be used."""
        served = self._server_rows.get("Database", {})
        if (row := server.find(served, self.name)) is None:
            raise SessionLost(server.not_served(served))
        index = self._least_index(row)
        reason = server.unusable_reason(row, leader_only=self._leader_only, least_index=index, cluster=self._cluster)
        if reason is not None:
            raise SessionLost(reason)
        return row

    def _least_index(self, row: server.ServerRow) -> int:
        """Return the lowest acceptable Raft index.

        It expires, since all members may lose records in a power failure.
        """
        least = self.server.index if self.server is not None else 0
        if row.cid != self._cluster or row.index >= least:
            self._behind_since = None
            return 0
        now = time.monotonic()
        self._behind_since = self._behind_since or now
        return least if now - self._behind_since < _CATCH_UP else 0

    async def _handshake(self, session: Session) -> DatabaseSchema:
        """Read the server's role and schema. Raises SessionLost if the server must not be used."""
        await session.send("set_db_change_aware", [True])
        self._server_changed.clear()
        served = _schema(await session.send("get_schema", ["_Server"]))
        known = tuple(c for c in server.COLUMNS if served.has_column("Database", c))
        self._server_tables = Tables(served, {"Database": known})
        await session.send(
            "monitor_cond", ["_Server", [self.name, "server"], {"Database": [{"columns": known}]}], self._server_loaded
        )
        row = self._check_server()
        while row.schema is None:  # it has just joined its cluster
            await self._server_changed.wait()
            self._server_changed.clear()
            row = self._check_server()
        self.server, self._cluster = row, row.cid
        # Do not use the row's copy of the schema: OVS 3.1 leaves it outdated after `ovsdb-client convert`.
        return _schema(await session.send("get_schema", [self.name]))

    def _prepare(self, schema: DatabaseSchema) -> None:
        """Select the columns that this server has. If they or the schema changed, force a full reload."""
        self._columns = {
            table: tuple(name for name in names if schema.has_column(table, name))
            for table, names in self._wanted.items()
            if schema.has_table(table)
        }
        if self._tables is None or self._tables.columns != self._columns:
            self._transaction = _NO_TRANSACTION
        if self.schema != schema:
            if self.schema is not None:
                self._state("schema changed", f"{self.schema.version} to {schema.version}")
            self._transaction = _NO_TRANSACTION
            self.schema = schema
        self._tables = Tables(schema, self._columns)

    # -- messages from the server

    async def _server_loaded(self, updates: dict[str, Any]) -> None:
        assert self._server_tables is not None
        self._server_rows = await self._server_tables.load(updates)

    async def _loaded(self, result: list[Any]) -> None:
        """Apply the reply to the monitor request, which is either a difference or a full dump."""
        assert self._tables is not None
        assert self._session is not None
        try:
            found, transaction, updates = result
        except (TypeError, ValueError) as error:
            raise ProtocolError(f"monitor reply is malformed: {error}") from error
        result.clear()
        if found:
            for table in self._columns:
                self.rows.setdefault(table, {})
            changes = self._apply(self._tables, updates)
        else:
            changes = await self._resynchronise(self._tables, updates)
        self._transaction = transaction
        if not self._session.open:
            self._publish(changes)
            return
        self.generation += 1
        self.synced.set()
        self._state("synced", "resumed" if found else "loaded")
        self._publish(changes)

    async def _resynchronise(self, decoder: Tables, updates: dict[str, Any]) -> Changes:
        """Load a full snapshot into the replica, and return only what differs from the previous rows."""
        collecting = gc.isenabled()
        gc.disable()  # a load creates many containers and no garbage
        try:
            fresh = await decoder.load(updates)
            different = await tables.difference(self.rows, fresh)
            changes = tables.adopt(self.rows, different)
        finally:
            if collecting:
                gc.enable()
        if sum(map(len, changes.values())) >= _LARGE:
            gc.freeze()  # later collections skip the replica
        return changes

    def _apply(self, decoder: Tables, updates: Any) -> Changes:
        """Apply an incremental update. Raises ProtocolError, which forces a full reload."""
        changes: Changes = {}
        try:
            decoder.apply(self.rows, updates, changes)
        except ProtocolError:
            self._transaction = _NO_TRANSACTION  # set differences must not be applied twice
            self._publish(changes)
            raise
        return changes

    async def _notified(self, method: str, params: list[Any]) -> None:
        match method, params:
            case "update3", [[self.name, "rows"], transaction, updates] if self._tables is not None:
                changes = self._apply(self._tables, updates)
                self._transaction = transaction
                if changes:
                    self._publish(changes)
            case "update2", [[self.name, "server"], updates] if self._server_tables is not None:
                self._server_tables.apply(self._server_rows, updates, {})
                self._server_changed.set()
            case "monitor_canceled", _:
                raise SessionLost("the server cancelled our monitor")
            case _:
                log.debug("ovsdb_notification_ignored", database=self.name, method=method)

    def _publish(self, changes: Changes) -> None:
        for listener in self._listeners:
            listener(changes)

    def _state(self, state: str, reason: str) -> None:
        fields = {"database": self.name, "remote": self.remote, "state": state, "reason": reason}
        log.log(self._level(state, reason), "database connection", **fields)
        for listener in self._state_listeners:
            listener(state, self.remote, reason)

    def _level(self, state: str, reason: str) -> int:
        """Choose the log level of a state. A persistent failure is a warning once a minute."""
        if state == "connecting":
            return logging.DEBUG
        if state not in ("disconnected", "failed"):
            self._warned.clear()
            return logging.INFO
        now, place = asyncio.get_running_loop().time(), (self.remote, reason)
        if now - self._warned.get(place, -_WARN_AGAIN) < _WARN_AGAIN:
            return logging.DEBUG
        self._warned[place] = now
        return logging.WARNING


def _schema(document: Any) -> DatabaseSchema:
    """Parse a schema from the server. A document of the wrong shape raises ProtocolError."""
    try:
        return DatabaseSchema.from_json(document)
    except (AttributeError, KeyError, TypeError) as error:
        raise ProtocolError(f"not a schema: {error!r}") from error


def _checked(results: Any, count: int) -> list[Any]:
    """Return the results of `count` operations, or raise the error among them (RFC 7047, 4.1.3)."""
    if not isinstance(results, list):
        raise OutcomeUnknown("transaction reply is not an array")
    for index, result in enumerate(results):
        if isinstance(result, dict) and "error" in result:
            error, details = str(result["error"]), str(result.get("details", ""))
            if error == "cluster error":  # leadership was lost, so the commit is uncertain
                raise OutcomeUnknown(f"{error}: {details}")
            raise TransactionError(error, details, index if index < count else None)
    return results[:count]
