"""Formats the result of `ovnbridge plan` as text and as JSON."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile.nodes.chassis import CHASSIS
from ovnbridge.compile.options import ours
from ovnbridge.controller import ControllerState
from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.diff import Change, Delete, Insert, Mutate, Update
from ovnbridge.kube.plan import Write
from ovnbridge.model.ovn import NORTHBOUND, SOUTHBOUND
from ovnbridge.operations import obstacles
from ovnbridge.operations.dry_run import DryRun
from ovnbridge.operations.formatting import (
    as_text,
    change_text,
    key_text,
    named,
    not_examined,
    plain,
    unit_text,
    write_text,
)
from ovnbridge.operations.plans import corrections
from ovnbridge.operations.plans.foreign import foreign_entries
from ovnbridge.operations.plans.successors import successors
from ovnbridge.operations.sources.files import Notes

NOBODY: Final = "nobody"
"""The owner shown for rows that no unit desires."""
_KINDS: Final = ("adopt", "add", "change", "remove")


class PlanReport:
    """Groups the changes of a dry run by unit, and counts the rows to adopt, add, change, remove or leave as
    foreign.
    """

    def __init__(
        self, state: ControllerState, run: DryRun, notes: Notes, flags: Iterable[obstacles.Obstacle] = ()
    ) -> None:
        self._obstacles = [*flags, *obstacles.of_objects(state)]
        self._state = state
        self._notes = notes
        self._successors = successors(state, run) if corrections.taken_over(state) else {}
        self.operations = [self._row_operation(row, change) for row, change in run.changes]
        self.operations += [self._write_operation(kind, key, write) for (kind, key), write in run.writes]
        lines = [_row_line(state, change) for _, change in run.changes]
        lines += [_write_line(state, kind, key, write) for (kind, key), write in run.writes]
        self._lines: dict[str, list[str]] = {}
        self._corrections: dict[str, list[str]] = {}
        for operation, line, why in zip(self.operations, lines, _corrections(state, run), strict=True):
            if why:
                operation["corrected_once"] = why
                self._corrections.setdefault(why, []).append(line)
            else:
                self._lines.setdefault(operation.get("replaced_by", operation["owner"]), []).append(line)
        self._entries = list(foreign_entries(state))
        self._outcomes: dict[str, Counter[str]] = {}
        self._shown: dict[str, Counter[str]] = {}
        """Like `_outcomes`, but a replaced row counts for its successor, under which the text lists it."""
        self._totals: dict[str, Counter[str]] = {"northbound": Counter(), "southbound": Counter()}
        self._foreign: list[dict[str, Any]] = []
        self._classify(run)
        self.summary = self._summary(len(run.writes))

    @property
    def empty(self) -> bool:
        """Whether nothing would be written."""
        return not self.operations

    def document(self) -> dict[str, Any]:
        """Return the plan as a JSON object."""
        return {"operations": self.operations, "summary": self.summary}

    def text(self) -> str:
        """Return the plan as text."""
        lines: list[str] = []
        for owner in sorted(self._lines):
            outcomes = self._shown.get(owner, Counter())
            totals = ", ".join(f"{outcomes[kind]} to {kind}" for kind in _KINDS if outcomes[kind])
            lines.append(f"{owner}: {totals}" if totals else f"{owner}:")
            lines += [f"  {line}" for line in self._lines[owner]]
        for why, corrected in sorted(self._corrections.items()):
            lines.append(f"corrected once, with no effect on traffic: {why}")
            lines += [f"  {line}" for line in corrected]
        quiet = [owner for owner in self._shown if owner not in self._lines]
        if quiet:
            rows = sum(self._shown[owner]["adopt"] for owner in quiet)
            adopted = f"{_counted(rows, 'row')} of {_counted(len(quiet), 'owner')}"
            lines.append(f"{adopted} adopted as they are")
        lines += self._foreign_lines()
        lines += obstacles.lines(self._obstacles)
        lines += self._total_lines()
        lines += [f"cannot be read: {problem}" for problem in self._notes.problems]
        return as_text(lines)

    def _foreign_lines(self) -> Iterator[str]:
        if self._foreign or self._notes.unread or self._entries:
            yield "foreign, never touched:"
        for row in self._foreign:
            yield f"  {row['table']} {_key_line(row['key'])}{_owner_hint(row['identity'])}"
        for table, count in sorted(self._notes.unread.items()):
            yield f"  {_counted(count, 'row')} of {table}"
        for entries in self._entries:
            yield f"  {entries.table} {key_text(entries.key)}, {entries.column}: {', '.join(entries.names)}"

    def _total_lines(self) -> Iterator[str]:
        north = self.summary["northbound"]
        foreign = f"{sum(north['foreign'].values())} foreign"
        if entry_count := sum(len(entries.names) for entries in self._entries):
            foreign += f", {_counted(entry_count, 'foreign entry', 'foreign entries')} in rows that are adopted"
        yield (
            f"OVN NB: {north['add']} to add, {north['change']} to change, {north['remove']} to remove, "
            f"{north['adopt']} to adopt as they are, {foreign}"
        )
        south = self.summary["southbound"]
        if south is not None:
            yield (
                f"OVN SB: {south['change']} to change, {south['remove']} to remove, "
                f"{south['adopt']} to adopt as they are, {sum(south['foreign'].values())} foreign"
            )
        else:
            yield not_examined(self._notes.unseen)
        yield f"Kubernetes: {_counted(self.summary['kubernetes'], 'write')}"

    def _owner(self, row: RowKey) -> str:
        desired = self._state.engine.desired
        owner = desired.row_owner(*row)
        if owner is None:
            units = desired.units_of_row(*row)
            owner = units[0] if units else None
        return unit_text(owner) if owner is not None else NOBODY

    def _row_operation(self, row: RowKey, change: Change) -> dict[str, Any]:
        operation: dict[str, Any] = {
            "owner": self._owner(row),
            "target": _target(change.table),
            "operation": type(change).__name__.lower(),
            "table": change.table,
            "key": plain(change.key),
        }
        if row in self._successors:
            operation["replaced_by"] = self._successors[row]
        if isinstance(change, Insert):
            operation["columns"] = plain(change.columns)
        elif isinstance(change, Update):
            operation["columns"] = plain(change.columns)
            operation["before"] = plain(named(self._state, change.before))
        elif isinstance(change, Mutate):
            operation |= {"column": change.column, "add": plain(change.add)}
            operation["remove"] = plain(named(self._state, change.remove))
        return operation

    def _write_operation(self, kind: str, key: str, write: Write) -> dict[str, Any]:
        units = self._state.engine.desired.units_of_object(kind, key)
        return {
            "owner": ", ".join(map(unit_text, units)) or "allocator",
            "target": "kubernetes",
            "operation": write.verb,
            "kind": kind,
            "key": key,
            "subresource": write.subresource,
            "body": plain(write.body),
        }

    def _classify(self, run: DryRun) -> None:
        """Count the outcome of each row by owner. A replaced row counts once, as changed."""
        touched: dict[RowKey, str] = {}
        for row, change in run.changes:
            outcome = _outcome(change)
            touched[row] = "change" if touched.get(row, outcome) != outcome else outcome
        for row, outcome in touched.items():
            self._count(row, outcome)
        desired = self._state.engine.desired
        tables = list(NORTHBOUND)
        if self._state.southbound is not None:
            # Report foreign chassis too. The rest of SB belongs to northd and ovn-controller.
            tables.append(CHASSIS)
        for table in tables:
            replica = self._state.replica_of(table)
            for key in sorted(replica.keys(table), key=str):
                actual = replica.find(table, key)
                if (table, key) in touched or actual is None or table == "NB_Global":
                    continue
                if desired.row(table, key) is not None:
                    self._count((table, key), "adopt")
                    continue
                ids = plain(actual.columns.get("external_ids") or {})
                marked = ours(actual) and self._state.owns(table, actual) is False
                identity = {"hostname": actual.columns.get("hostname")} if table == CHASSIS else ids
                self._foreign.append(
                    {"table": table, "key": plain(key), "external_ids": ids, "marked": marked, "identity": identity}
                )

    def _count(self, row: RowKey, outcome: str) -> None:
        owner = self._owner(row)
        self._outcomes.setdefault(owner, Counter())[outcome] += 1
        self._shown.setdefault(self._successors.get(row, owner), Counter())[outcome] += 1
        self._totals[_target(row[0])][outcome] += 1

    def _summary(self, writes: int) -> dict[str, Any]:
        """Return the plan's totals for the JSON output. `writes` is the number of writes to Kubernetes."""
        north = self._totals["northbound"]
        southbound = None
        if self._state.southbound is not None:
            south = self._totals["southbound"]
            southbound = {
                **{kind: south[kind] for kind in _KINDS if kind != "add"},  # ovn-controller inserts chassis
                "foreign": dict(Counter(row["table"] for row in self._foreign if row["table"] in SOUTHBOUND)),
            }
        foreign = [row for row in self._foreign if row["table"] in NORTHBOUND]
        return {
            "northbound": {
                **{kind: north[kind] for kind in _KINDS},
                "foreign": dict(Counter(row["table"] for row in foreign) + Counter(self._notes.unread)),
                # Rows with Kube-OVN's vendor mark: those of unsupported features, and held rows.
                "foreign_ours": [f"{r['table']} {_key_line(r['key'])}" for r in foreign if r["marked"]],
            },
            "southbound": southbound,
            "owners": {
                owner: {kind: outcomes[kind] for kind in _KINDS} for owner, outcomes in sorted(self._outcomes.items())
            },
            "foreign_entries": [
                {"table": e.table, "key": plain(e.key), "column": e.column, "entries": list(e.names)}
                for e in self._entries
            ],
            "foreign_rows": [{name: row[name] for name in ("table", "key", "external_ids")} for row in self._foreign],
            "kubernetes": writes,
            "corrected_once": {why: len(lines) for why, lines in self._corrections.items()},
            "problems": list(map(str, self._notes.problems)),
            "obstacles": msgspec.to_builtins(self._obstacles),
            "warnings": self._notes.warnings,
            "not_examined": {"southbound": self._notes.unseen} if self._notes.unseen else {},
        }


def _outcome(change: Change) -> str:
    if isinstance(change, Insert):
        return "add"
    return "remove" if isinstance(change, Delete) else "change"


def _corrections(state: ControllerState, run: DryRun) -> Iterator[str | None]:
    """Yield the kind of correction for each change and write of a dry run, or None for a real change."""
    if not corrections.taken_over(state):
        yield from [None] * (len(run.changes) + len(run.writes))
        return
    for _, change in run.changes:
        yield corrections.of_row(change) or None
    for (kind, key), write in run.writes:
        yield corrections.of_write(state, kind, key, write) or None


def _key_line(key: Any) -> str:
    return key if isinstance(key, str) else " | ".join(map(str, key))


def _target(table: str) -> str:
    return "southbound" if table in SOUTHBOUND else "northbound"


def _owner_hint(identity: Mapping[str, Any]) -> str:
    """Format the values that identify the owner of a foreign row."""
    text = ", ".join(f"{name}={value}" for name, value in identity.items() if name != "vendor")
    return f" ({text})" if text else ""


def _counted(number: int, singular: str, plural: str = "") -> str:
    if number == 1:
        return f"1 {singular}"
    return f"{number} {plural or singular + 's'}"


def _row_line(state: ControllerState, change: Change) -> str:
    detail = change_text(state, change)
    head = f"{type(change).__name__.lower()} {change.table} {key_text(change.key)}"
    return f"{head}: {detail}" if detail else head


def _write_line(state: ControllerState, kind: str, key: str, write: Write) -> str:
    detail = write_text(state, kind, key, write)
    head = f"kubernetes {write.verb} {kind} {key}{f'/{write.subresource}' if write.subresource else ''}"
    return f"{head}: {detail}" if detail else head
