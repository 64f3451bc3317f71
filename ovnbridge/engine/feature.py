"""What a feature is: one value that says everything about it, exported by its module (`FEATURE`).

The controller, the webhook, `plan`, `explain` and `doctor` take their lists from the features (`ovnbridge.features`):
which kinds are read, which units run, which rows of OVN are a feature's own to delete. Nothing is registered elsewhere.
The node agent has features of its own, about rows of the kernel (`node/compile`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple, TypeAlias

import msgspec

from ovnbridge.engine.admission import Check
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.reader import Unit
from ovnbridge.engine.world import Catalogue, Index
from ovnbridge.model.ovn import Key
from ovnbridge.model.resource import Resource


class Kind(NamedTuple):
    """A Kubernetes kind that a feature reads, with its decoded type.

    `optional`: a cluster may not know it; an absent definition means that there are no such objects.
    `fields`, `labels`: selectors of the objects that are enough. Features that select differently get all of a kind.
    """

    resource: Resource
    type: type[Any]
    optional: bool = False
    fields: str = ""
    labels: str = ""


class Write(NamedTuple):
    """The RBAC verbs that a feature needs on a kind outside `kubeovn.io`, whose kinds the controller may all write.

    `status`: the feature patches the status subresource. A feature must also list the kind in `kinds`.
    """

    resource: Resource
    verbs: tuple[str, ...] = ()
    status: bool = False


class Fact(NamedTuple):
    """What the World is told of existing rows.

    Units do not read the database. Where a rule speaks of what is there (a MAC address that stands, a session that a
    route names), rows of the table `table` (of NB or SB) appear in the World's table `kind`. `fact` gives key and value
    for a row's UUID, natural key and columns.
    """

    table: str
    kind: str
    fact: Callable[[str, Key, Mapping[str, Any]], tuple[str, Any]]


class LeaseRecord(NamedTuple):
    """A kind whose objects record their own addresses, without an IP object. Nobody else is given these addresses.

    `owner`: the lease's owner for an object's key. It has a slash, which keeps it apart from names of IP objects.
    `lease`: the `ipam.Lease` that an object records, or None.
    `shared_with`: the other owner that may hold the same addresses, or "".

    To block the deletion of the subnet as well, declare a `compile.subnets.view.subnet_holder` index.
    """

    kind: str
    owner: Callable[[str], str]
    lease: Callable[[Any], Any]
    shared_with: Callable[[Any], str] = lambda _: ""


RowTest: TypeAlias = Callable[[ActualRow], bool]
Scopes: TypeAlias = Callable[[ActualRow, Key], Iterable[str]]


class Feature(msgspec.Struct, frozen=True, kw_only=True):
    """The kinds, units and rows of one subject.

    `owns`: by NB table, which rows are the feature's own, to be deleted when nobody wants them. A row that no feature
    owns is foreign: it is never touched, and `plan` lists it.
    `scopes`: by NB table, which of the feature's scopes a row is in, whoever owns the row. It stays as long as one of
    them is held (`items.Hold`). The second argument is the natural key of the row's parent.
    `options`: a struct whose fields are the feature's flags (`engine/option.py`).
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


class Features:
    """Several features as one."""

    def __init__(self, features: Iterable[Feature]) -> None:
        self.all = tuple(features)
        found = {kind.resource: kind for feature in self.all for kind in feature.kinds}
        # Pods last: what they need is there when they come.
        self.kinds = tuple(sorted(found.values(), key=lambda kind: kind.resource.kind == "Pod"))
        """Kubernetes kinds that are read."""
        asked = dict.fromkeys(kind for feature in self.all for kind in feature.kinds)
        self.asked = tuple(sorted(asked, key=lambda kind: kind.resource.kind == "Pod"))
        """The same as often as features ask for it in different ways."""
        self.optional_kinds = frozenset(kind.resource.kind for kind in self.kinds if kind.optional)
        self.units = tuple(unit for feature in self.all for unit in feature.units)
        self.indexes = tuple(dict.fromkeys(index for feature in self.all for index in feature.indexes))
        self.facts = tuple(fact for feature in self.all for fact in feature.facts)
        self.checks = tuple(check for feature in self.all for check in feature.checks)
        self.leases = tuple(record for feature in self.all for record in feature.leases)
        self.writes = tuple(write for feature in self.all for write in feature.writes)
        self.options = tuple(dict.fromkeys(feature.options for feature in self.all if feature.options is not None))
        self.owned_tables = tuple(dict.fromkeys(table for feature in self.all for table in feature.owns))
        """NB tables in which rows may be ours."""
        self._owns = {table: [f.owns[table] for f in self.all if table in f.owns] for table in self.owned_tables}
        self._scopes: dict[str, list[Scopes]] = {}
        for feature in self.all:
            for table, scopes in feature.scopes.items():
                self._scopes.setdefault(table, []).append(scopes)

    def own(self, table: str, row: ActualRow) -> bool:
        """Whether a feature says that the row is its own."""
        return any(test(row) for test in self._owns.get(table, ()))

    def scopes(self, table: str, row: ActualRow, parent: Key) -> Iterable[str]:
        """The scopes that a row is in."""
        return (scope for scopes in self._scopes.get(table, ()) for scope in scopes(row, parent))
