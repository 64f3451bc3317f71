"""Reads ovnbridge's nftables table and writes changes in one atomic transaction, using the `nft` program.

nft does not print a rule exactly as it was written. Each rule and set definition therefore has a digest of its text in
its comment, which identifies it even after a restart of the agent. A rule that another program added has no digest.

If the kernel rejects a transaction, the rows that it accepts are written in parts. `nft_guards` says what is dropped
meanwhile, and for as long as a row stays rejected.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change, Insert
from ovnbridge.engine.items import Row
from ovnbridge.former import former_names
from ovnbridge.model.kernel import NFT_CHAIN, NFT_COUNTER, NFT_MAP, NFT_SET, NFTABLES
from ovnbridge.node.dataplane import nft_features, nft_guards, nft_script
from ovnbridge.node.dataplane.nft_script import TABLE, digest, script
from ovnbridge.node.dataplane.tables import Rows
from ovnbridge.node.linux import commands
from ovnbridge.observe.log import logger

log = logger(__name__)

_DIGEST: Final = re.compile(r"#([0-9a-f]{10})$")
_TRIAL: Final = "trial"
"""The chain in which a rule is tried."""


class NftError(Exception):
    """nft rejected a transaction. The message is nft's error output."""


class Rejection(NamedTuple):
    """What the kernel does not take."""

    rows: tuple[str, ...]
    """The names of the rejected rows. Empty if the table cannot be read or written at all."""
    error: str
    missing: tuple[str, ...]
    """The modules and options that the kernel lacks."""
    closed: tuple[str, ...]
    """The names of the guards that apply."""


class Nftables:
    """The backend for `NftSet`, `NftMap`, `NftCounter` and `NftChain` rows."""

    tables: Final = NFTABLES

    def __init__(self, *, program: str = "nft") -> None:
        self._program = program
        self.own: dict[int, None] = {}
        """The PIDs of the latest nft calls, which identify this agent's changes in kernel notifications."""
        self.transactions = 0
        """The number of transactions submitted."""
        self.creations = 0
        """How often the table was found missing."""
        self.rejection: Rejection | None = None
        self.rejection_changed = asyncio.Event()
        self._rejected: Collection[RowKey] = ()
        self._without_reject: frozenset[str] | None = None
        """The hooks in which the kernel refuses `reject`. They are tried after the first rejected transaction."""

    async def read(self, desired: DesiredStore) -> Rows:
        """Read all rows of the table. Raises NftError, OSError."""
        code, output, error = await self._run(["-j", "list", "table", "inet", TABLE])
        if code:
            if "No such file" in error:
                self.creations += 1
                return {}
            self._report(Rejection((), " ".join(error.split()), (nft_features.TABLES.missing,), ()))
            raise NftError(error.strip())
        return rows_of(msgspec.json.decode(output)["nftables"], texts_of(desired))

    async def elements(self, name: str) -> list[Any]:
        """Return the elements of a set in nft's JSON format, including counters. Raises OSError."""
        _, output, _ = await self._run(["-j", "list", "set", "inet", TABLE, name])
        listed = msgspec.json.decode(output)["nftables"] if output else ()
        elements = []
        for entry in listed:
            if "set" in entry:
                elements += entry["set"].get("elem", ())
        return elements

    async def counters(self) -> dict[str, tuple[int, int]]:
        """Return the packets and bytes of the named counters, in ovnbridge's tables of all families. Raises OSError."""
        code, output, error = await self._run(["-j", "list", "counters"])
        if code:
            raise OSError(error.strip())
        found = (entry["counter"] for entry in msgspec.json.decode(output)["nftables"] if "counter" in entry)
        return {one["name"]: (one["packets"], one["bytes"]) for one in found if one["table"] == TABLE}

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Apply the changes atomically, or else those that the kernel accepts. Return the error of each other row.

        Raises NftError if the kernel also rejects the guards. No row has changed then.
        """
        error = await self._attempt(changes, desired)
        if error and self._without_reject is None and await self._try_reject():
            error = await self._attempt(changes, desired)
        if not error:
            self._rejected = ()
            self._report(None)
            return {}
        try:
            return await self._write_in_parts(changes, desired)
        except NftError as failure:
            self._report(Rejection((), str(failure), await self._missing(), ()))
            raise

    async def _write_in_parts(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Write what the kernel accepts. A guard applies before the first part of its rows is written."""
        closed = {str(change.key) for change in changes if str(change.key).startswith(nft_guards.PREFIX)}
        pending = [change for change in changes if change.key not in closed]
        known = [change for change in pending if _row(change) in self._rejected]
        others = [change for change in pending if _row(change) not in self._rejected]
        # A row that stays rejected must not interrupt the traffic that other rows guard.
        if known and (not others or not await self._attempt(others, desired)):
            pending = known
        guards = nft_guards.Guards(desired)
        closed |= await self._close(guards.closing(set(map(_row, pending))))
        await self._make_containers(pending)
        failed = await self._bisect(pending, desired)
        dropping = [nft_script.dropping_chain(str(row[1])) for row in failed if guards.must_drop(row)]
        needed = guards.closing(failed)
        await self.commit("\n".join([*dropping, *map(nft_script.deletion, sorted(closed - needed.keys()))]))
        await self._note(failed, needed)
        return failed | {(NFT_CHAIN, name): "it drops what rejected rows guard" for name in needed}

    async def _bisect(self, changes: Sequence[Change], desired: DesiredStore) -> dict[RowKey, str]:
        error = await self._attempt(changes, desired)
        rows = list(dict.fromkeys(map(_row, changes)))
        if not error or len(rows) <= 1:
            return dict.fromkeys(rows if error else (), error)
        failed: dict[RowKey, str] = {}
        for part in (set(rows[: len(rows) // 2]), set(rows[len(rows) // 2 :])):
            failed |= await self._bisect([change for change in changes if _row(change) in part], desired)
        return failed

    async def _attempt(self, changes: Sequence[Change], desired: DesiredStore) -> str:
        """Apply the changes in one transaction. Return nft's error, or ""."""
        try:
            await self.commit(script(changes, desired, self._without_reject or ()))
        except NftError as error:
            return str(error) or "nft has failed"
        return ""

    async def _close(self, chains: Mapping[str, Sequence[str]]) -> set[str]:
        """Write the chains of guards, and return their names. One that is rejected does not keep the others out."""
        failure = None
        for name, (hook, *rules) in chains.items():
            try:
                await self.commit(nft_script.base_chain(name, hook, rules))
            except NftError as error:
                failure = error
        if failure is not None:
            raise failure
        return set(chains)

    async def _note(self, failed: Mapping[RowKey, str], closed: Iterable[str]) -> None:
        rows = tuple(sorted(str(key) for _, key in failed))
        self._rejected = set(failed)
        if not failed:
            self._report(None)
        elif self.rejection is None or self.rejection.rows != rows:
            guards = tuple(sorted({name.split(".")[1] for name in closed}))
            self._report(Rejection(rows, next(iter(failed.values())), await self._missing(), guards))

    def _report(self, rejection: Rejection | None) -> None:
        if rejection != self.rejection:
            self.rejection = rejection
            self.rejection_changed.set()

    async def _missing(self) -> tuple[str, ...]:
        if not await self._has(nft_features.TABLES):
            return (nft_features.TABLES.missing,)
        return tuple([feature.missing for feature in nft_features.FEATURES if not await self._has(feature)])

    async def _try_reject(self) -> bool:
        """Find the hooks in which the kernel refuses `reject`, and return whether there are any."""
        if not await self._has(nft_features.TABLES):
            return False
        hooks = [hook for hook in nft_features.REJECT_HOOKS if not await self._has(nft_features.rejecting(hook))]
        self._without_reject = frozenset(hooks)
        if hooks:
            log.info("this kernel refuses reject, so the rules drop in its place", hooks=",".join(hooks))
        return bool(hooks)

    async def _has(self, feature: nft_features.Feature) -> bool:
        """Try a rule behind one that accepts each packet. Before Linux 5.10, `nft --check` does not check hooks."""
        try:
            await self.commit(nft_script.base_chain(_TRIAL, feature.hook, ["accept", feature.rule]))
        except NftError:
            return False
        with contextlib.suppress(NftError):
            await self.commit(nft_script.deletion(_TRIAL))
        return True

    async def _make_containers(self, changes: Sequence[Change]) -> None:
        """Create the new chains, sets and maps empty. They refer to each other, so bisection needs them to exist."""
        lines = [
            nft_script.container(change.table, f"inet {TABLE} {change.key}", change.columns)
            for change in changes
            if isinstance(change, Insert)
        ]
        for text in dict.fromkeys(("\n".join(lines), *lines)):
            try:
                await self.commit(f"add table inet {TABLE}\n{text}")
            except NftError:
                continue  # the invalid row fails again later and is reported then
            if text not in lines:
                return

    async def commit(self, text: str) -> None:
        """Run a script as one transaction. Raises NftError, OSError."""
        if not text:
            return
        self.transactions += 1
        code, _, error = await self._run(["-f", "-"], text)
        if code:
            raise NftError(" ".join(error.split())[:500])

    async def _run(self, arguments: Sequence[str], text: str = "") -> tuple[int, bytes, str]:
        return await commands.complete(self._program, *arguments, stdin=text, started=self._remember)

    def _remember(self, pid: int) -> None:
        self.own[pid] = None
        if len(self.own) > 16:
            del self.own[next(iter(self.own))]


def _row(change: Change) -> RowKey:
    return change.table, change.key


def texts_of(desired: DesiredStore) -> dict[str, str]:
    """Return all desired rules and definitions by digest."""
    by_digest: dict[str, str] = {}
    for table, key in desired.row_keys():
        row: Row | None = desired.row(table, key) if table in NFTABLES else None
        if row is not None:
            definition = str(row.columns.get("definition") or "")
            texts = [definition, *str(row.columns.get("rules") or "").splitlines()]
            by_digest.update({digest(text): text for text in texts if text})
    return by_digest


def rows_of(listing: Iterable[Mapping[str, Any]], texts: Mapping[str, str]) -> Rows:
    """Convert nft's JSON to rows. An undesired rule or definition appears as its digest, or as "unknown"."""
    rows: Rows = {}
    rules: dict[str, list[str]] = {}

    def text(thing: Mapping[str, Any]) -> str:
        signature = _DIGEST.search(str(thing.get("comment", "")))
        return texts.get(signature[1], f"#{signature[1]}") if signature else "unknown"

    for entry in listing:
        if (chain := entry.get("chain")) is not None:
            hook = f"{chain['type']} {chain['hook']} {chain['prio']}" if "hook" in chain else ""
            rows[NFT_CHAIN, chain["name"]] = {"hook": hook, "rules": ""}
        elif (rule := entry.get("rule")) is not None:
            rules.setdefault(rule["chain"], []).append(text(rule))
        elif (counter := entry.get("counter")) is not None:
            rows[NFT_COUNTER, counter["name"]] = {}
        elif (nft_set := entry.get("set")) is not None:
            elements = frozenset(element_of(element) for element in nft_set.get("elem", ()))
            rows[NFT_SET, nft_set["name"]] = {"definition": text(nft_set), "elements": elements}
        elif (nft_map := entry.get("map")) is not None:
            entries = {element_of(value): element_of(data) for value, data in nft_map.get("elem", ())}
            rows[NFT_MAP, nft_map["name"]] = {"definition": text(nft_map), "elements": entries}
    for name, lines in rules.items():
        rows[NFT_CHAIN, name]["rules"] = "\n".join(lines)
    return rows


def element_of(value: Any) -> str:
    """Format an element or its data as `node/compile/rows.py` does."""
    if not isinstance(value, dict):
        return str(value)
    ((kind, inner),) = value.items()
    if kind == "elem":
        return element_of(inner["val"])
    if kind == "concat":
        return " . ".join(element_of(part) for part in inner)
    if kind == "prefix":
        return f"{element_of(inner['addr'])}/{inner['len']}"
    if kind == "range":
        return "-".join(element_of(end) for end in inner)
    return f"{kind} {inner['target']}" if inner else str(kind)


former_names(__name__, signed="ovnbridge.node.dataplane.nft_script:signed")
