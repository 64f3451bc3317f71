"""Reads ovnbridge's nftables table and writes changes in one atomic transaction, using the `nft` program.

nft does not print a rule exactly as it was written. Each rule and set definition therefore has a digest of its text in
its comment, which identifies it even after a restart of the agent. A rule that another program added has no digest.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change, Delete, Insert, Mutate, Update
from ovnbridge.engine.items import Row
from ovnbridge.model.kernel import NFT_CHAIN, NFT_MAP, NFT_SET, NFTABLES
from ovnbridge.node.dataplane.tables import Rows
from ovnbridge.node.linux import commands

TABLE: Final = "ovnbridge"
"""The name of ovnbridge's table in the `inet` family."""

_KIND: Final = {NFT_SET: "set", NFT_MAP: "map", NFT_CHAIN: "chain"}
_COMMENT: Final = re.compile(r'\s+comment "([^"]*)"$')
_DIGEST: Final = re.compile(r"#([0-9a-f]{10})$")
_WORD: Final = re.compile(r"[A-Za-z][\w.-]*")


class NftError(Exception):
    """nft rejected a transaction. The message is nft's error output."""


class Nftables:
    """The backend for `NftSet`, `NftMap` and `NftChain` rows."""

    tables: Final = NFTABLES

    def __init__(self, *, program: str = "nft") -> None:
        self._program = program
        self.own: dict[int, None] = {}
        """The PIDs of the latest nft calls, which identify this agent's changes in kernel notifications."""
        self.transactions = 0
        """The number of transactions submitted."""

    async def read(self, desired: DesiredStore) -> Rows:
        """Read all rows of the table. Raises NftError, OSError."""
        code, output, error = await self._run(["-j", "list", "table", "inet", TABLE])
        if code:
            if "No such file" in error:
                return {}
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

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Apply the changes atomically, bisecting them if nft rejects the batch. Return the error of each bad row."""
        try:
            await self._commit(script(changes, desired))
        except NftError as error:
            rows = list(dict.fromkeys((change.table, change.key) for change in changes))
            if len(rows) == 1:
                return {rows[0]: str(error)}
            await self._make_containers(changes)
            failed: dict[RowKey, str] = {}
            for part in (rows[: len(rows) // 2], rows[len(rows) // 2 :]):
                failed |= await self.write(
                    [change for change in changes if (change.table, change.key) in part], desired
                )
            return failed
        return {}

    async def _make_containers(self, changes: Sequence[Change]) -> None:
        """Create the new chains, sets and maps empty. They refer to each other, so bisection needs them to exist."""
        lines = [
            _container(change.table, f"inet {TABLE} {change.key}", change.columns)
            for change in changes
            if isinstance(change, Insert)
        ]
        for text in dict.fromkeys(("\n".join(lines), *lines)):
            try:
                await self._commit(f"add table inet {TABLE}\n{text}")
            except NftError:
                continue  # the invalid row fails again later and is reported then
            if text not in lines:
                return

    async def _commit(self, text: str) -> None:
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


# ---- writing


def script(changes: Sequence[Change], desired: DesiredStore) -> str:
    """Return the nft script for the changes, ordered so that each line is valid."""
    redefined = [change for change in changes if isinstance(change, Update) and _redefines(change)]
    if not redefined:
        return "\n".join(_lines(changes))
    if not all(change.before.get("hook") for change in redefined):  # Rules may refer to it.
        return "\n".join([f"add table inet {TABLE}", f"delete table inet {TABLE}", *_lines(_all_changes(desired))])
    # Nothing refers to a base chain, so the other objects can stay, with their counters and their clients' affinity.
    names = [change.key for change in redefined]
    deletions = [f"{verb} chain inet {TABLE} {name}" for name in names for verb in ("flush", "delete")]
    successors = (change for change in _all_changes(desired) if change.table == NFT_CHAIN and change.key in names)
    others = (change for change in changes if change not in redefined)
    return "\n".join([*deletions, *_lines([*successors, *others])])


def _redefines(change: Update) -> bool:
    """Return whether a change needs an object to be recreated."""
    return bool({"definition", "hook"} & change.columns.keys())


def _all_changes(desired: DesiredStore) -> Iterator[Change]:
    for table, key in desired.row_keys():
        row = desired.row(table, key) if table in NFTABLES else None
        if row is None:
            continue
        columns = dict(row.columns)
        for column, values in desired.members(table, key).items():
            if table == NFT_MAP:
                columns[column] = {str(value): values.first(value) or "" for value in values}
            else:
                columns[column] = frozenset(values)
        yield Insert(table, key, "", columns, None, "")


def _lines(changes: Iterable[Change]) -> Iterator[str]:
    """Yield the commands in this order: create objects, delete elements, write rules, add elements, delete objects.

    A map is deleted before the chains that it jumps to, and both after the rules that refer to them.
    """
    create: list[str] = []
    delete_elements: list[str] = []
    write_rules: list[str] = []
    add_elements: list[str] = []
    delete_sets: list[str] = []
    delete_chains: list[str] = []
    for change in changes:
        name = f"inet {TABLE} {change.key}"
        if isinstance(change, Delete):
            if change.table == NFT_CHAIN:
                write_rules.append(f"flush chain {name}")
                delete_chains.append(f"delete chain {name}")
            else:
                delete_sets.append(f"delete {_KIND[change.table]} {name}")
        elif isinstance(change, Mutate):
            if change.remove:
                removed = ", ".join(sorted(map(str, change.remove)))
                delete_elements.append(f"delete element {name} {{ {removed} }}")
            if change.add:
                add_elements.append(_elements(name, change.add))
        else:
            if isinstance(change, Insert):
                create.append(_container(change.table, name, change.columns))
            if "rules" in change.columns:
                write_rules.append(f"flush chain {name}")
                rules = str(change.columns["rules"] or "").splitlines()
                write_rules.extend(f"add rule {name} {signed(rule)}" for rule in rules)
            if elements := change.columns.get("elements"):
                add_elements.append(_elements(name, elements))  # type: ignore[arg-type]
    table = f"add table inet {TABLE}"
    return iter([table, *create, *delete_elements, *write_rules, *add_elements, *delete_sets, *delete_chains])


def _container(table: str, name: str, columns: Mapping[str, Any]) -> str:
    if table != NFT_CHAIN:
        definition = columns["definition"]
        return f'add {_KIND[table]} {name} {{ {definition} comment "#{digest(definition)}"; }}'
    if not columns.get("hook"):
        return f"add chain {name}"
    kind, hook, priority = columns["hook"].split()
    return f"add chain {name} {{ type {kind} hook {hook} priority {priority}; policy accept; }}"


def _elements(name: str, elements: Iterable[Any]) -> str:
    if isinstance(elements, Mapping):
        texts = [f"{value} : {data}" for value, data in sorted(elements.items())]
    else:
        texts = sorted(map(str, elements))
    return f"add element {name} {{ {', '.join(texts)} }}"


def digest(text: str) -> str:
    """Return the digest that identifies a text in a comment."""
    return hashlib.blake2b(text.encode(), digest_size=5).hexdigest()


def signed(rule: str) -> str:
    """Return the rule with its digest appended to its comment."""
    comment = _COMMENT.search(rule)
    words = f"{comment[1]} " if comment else ""
    return f'{_COMMENT.sub("", rule)} comment "{words}#{digest(rule)}"'


# ---- reading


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
