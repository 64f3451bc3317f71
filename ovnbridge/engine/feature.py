"""Defines `Feature`, the single declaration that a feature's module exports as `FEATURE`.

The controller, the webhook, `plan`, `explain` and `doctor` all derive from the features (`ovnbridge.features`) which
kinds to watch, which units to run, and which OVN rows they may delete. The node agent has its own features
(`node/compile`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple, TypeAlias

import msgspec

from ovnbridge.engine.admission import Check
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.failures import log_contained
from ovnbridge.engine.reader import Unit
from ovnbridge.engine.stored import StoredRow, StoredTest
from ovnbridge.engine.world import Catalogue, Index
from ovnbridge.model.ovn import Key
from ovnbridge.model.resource import Resource


class Kind(NamedTuple):
    """A Kubernetes kind that a feature reads, with its decoded type.

    `optional`: the kind's CRD may be missing, which counts as having no objects.

    `fields` and `labels` are selectors that limit the watch. If features use different selectors, all objects of the
    kind are watched.
    """

    resource: Resource
    type: type[Any]
    optional: bool = False
    fields: str = ""
    labels: str = ""


class Write(NamedTuple):
    """The RBAC verbs that a feature needs to write a kind. The `kubeovn.io` kinds need no declaration.

    `status` means that the feature patches the status subresource. The feature must also list the kind in `kinds`.
    """

    resource: Resource
    verbs: tuple[str, ...] = ()
    status: bool = False


class Fact(NamedTuple):
    """Copies observed state from existing database rows into the World.

    Units do not read the database. If a unit needs existing state, such as a router port's MAC address, the rows of the
    NB or SB `table` are mapped into the World table `kind`. `fact` receives a row's UUID, natural key and columns, and
    returns the World key and value.
    """

    table: str
    kind: str
    fact: Callable[[str, Key, Mapping[str, Any]], tuple[str, Any]]


class LeaseRecord(NamedTuple):
    """Declares a kind whose objects record their own addresses instead of having an IP object.

    - `owner` maps an object's key to its lease owner. The result must contain a slash, unlike an IP object's name.
    - `lease` returns the `ipam.Lease` that an object records, or None.
    - `shared_with` returns another owner that may hold the same addresses, or "".

    To block the deletion of the subnet as well, declare a `compile.subnets.view.subnet_holder` index.
    """

    kind: str
    owner: Callable[[str], str]
    lease: Callable[[Any], Any]
    shared_with: Callable[[Any], str] = lambda _: ""


RowTest: TypeAlias = Callable[[ActualRow], bool]
Scopes: TypeAlias = Callable[[ActualRow, Key], Iterable[str]]


class Feature(msgspec.Struct, frozen=True, kw_only=True):
    """Everything that one feature reads, computes and owns.

    - `owns`: by NB table, a test for the rows that the feature may delete when no unit desires them. A row that no
      feature owns is never modified, and `plan` lists it.
    - `scopes`: by NB table, the hold scopes of a row, whichever feature owns it. The function also receives the
      parent's natural key. A row is kept while any of its scopes is held (`items.Hold`).
    - `options`: a struct whose fields are the feature's flags (`engine/option.py`).
    - `not_in_kube_ovn`: tests for the feature's rows that Kube-OVN would neither use nor delete. A rollback deletes
      them. Each built-in feature with rows sets it, to () if it has no such row.
    - `tables`: the World tables that its units read and that no kind, fact or unit of any feature names.
    """

    name: str
    kinds: tuple[Kind, ...] = ()
    units: tuple[Unit, ...] = ()
    indexes: tuple[Index | Catalogue, ...] = ()
    facts: tuple[Fact, ...] = ()
    owns: Mapping[str, RowTest] = {}
    scopes: Mapping[str, Scopes] = {}
    checks: tuple[Check, ...] = ()
    leases: tuple[LeaseRecord, ...] = ()
    writes: tuple[Write, ...] = ()
    options: type[msgspec.Struct] | None = None
    not_in_kube_ovn: tuple[StoredTest, ...] | None = None
    tables: tuple[str, ...] = ()


class Features:
    """The combined declarations of several features."""

    def __init__(self, features: Iterable[Feature]) -> None:
        self.all = tuple(features)
        found = {kind.resource: kind for feature in self.all for kind in feature.kinds}
        # List pods last, so that their dependencies are loaded first.
        self.kinds = tuple(sorted(found.values(), key=lambda kind: kind.resource.kind == "Pod"))
        """The Kubernetes kinds to read, one entry per resource."""
        asked = dict.fromkeys(kind for feature in self.all for kind in feature.kinds)
        self.asked = tuple(sorted(asked, key=lambda kind: kind.resource.kind == "Pod"))
        """The kinds with one entry per distinct declaration, such as per selector."""
        self.optional_kinds = frozenset(kind.resource.kind for kind in self.kinds if kind.optional)
        self.units = tuple(unit for feature in self.all for unit in feature.units)
        self.indexes = tuple(dict.fromkeys(index for feature in self.all for index in feature.indexes))
        self.facts = tuple(fact for feature in self.all for fact in feature.facts)
        self.checks = tuple(check for feature in self.all for check in feature.checks)
        self.leases = tuple(record for feature in self.all for record in feature.leases)
        self.writes = tuple(write for feature in self.all for write in feature.writes)
        self.options = tuple(dict.fromkeys(feature.options for feature in self.all if feature.options is not None))
        self.tables = frozenset(
            (
                *(kind.resource.kind for kind in self.kinds),
                *(fact.kind for fact in self.facts),
                *(unit.table for unit in self.units),
                *(table for feature in self.all for table in feature.tables),
            )
        )
        """The World tables that units may read."""
        self.owned_tables = tuple(dict.fromkeys(table for feature in self.all for table in feature.owns))
        """The NB tables in which some feature owns rows."""
        self._owns = {table: [f.owns[table] for f in self.all if table in f.owns] for table in self.owned_tables}
        self._scopes: dict[str, list[Scopes]] = {}
        for feature in self.all:
            for table, scopes in feature.scopes.items():
                self._scopes.setdefault(table, []).append(scopes)

    def own(self, table: str, row: ActualRow) -> bool:
        """Return whether any feature owns a row. A test that raises claims nothing."""
        for test in self._owns.get(table, ()):
            try:
                if test(row):
                    return True
            except Exception as error:  # noqa: BLE001 - logged
                log_contained(table, row.uuid, "test of ownership", error)
        return False

    def kube_ovn_lacks(self, row: StoredRow) -> bool:
        """Return whether any feature says that Kube-OVN has no such row."""
        return any(test(row) for feature in self.all for test in feature.not_in_kube_ovn or ())

    def scopes(self, table: str, row: ActualRow, parent: Key) -> Iterable[str]:
        """Return the hold scopes of a row."""
        return (scope for scopes in self._scopes.get(table, ()) for scope in scopes(row, parent))
