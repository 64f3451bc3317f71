"""Desired items: everything that a compile unit can ask for.

Yielded by the units in `compile/`, kept by `engine/desired.py` together with the unit that yielded them (that is
`explain`), compared with the outside by `engine/diff.py` (rows) and `kube/` (object items), allocated by `ipam/`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, TypeAlias, get_args

import msgspec
from msgspec.structs import force_setattr

from ovnbridge.model.ovn import Atom, Columns, Key, Ref
from ovnbridge.model.text import printable


class Row(msgspec.Struct, frozen=True, gc=False):
    """A row that must exist with these column values; columns not named are left alone.

    `parent` is the row whose reference set holds it, for tables that have parents. `members` names the set or map
    columns of this row that `Member` items own completely: a value in them that nobody desires is removed. `initial`
    names what only a new row gets: a column, whose existing value stays, or an entry (`map:subkey`), which is not added
    to an existing map that lacks it.
    """

    table: str
    key: Key
    columns: Columns
    parent: Ref | None = None
    members: tuple[str, ...] = ()
    initial: tuple[str, ...] = ()


STANDS: Final = "\0"
"""`Member.entry` of a value of a set column that stands where it is, and is not added where it is not."""


class Member(msgspec.Struct, frozen=True, gc=False):
    """A value that must be in a set column (or, with `entry`, a key/value of a map column) filled by many units.

    The row itself is yielded by one unit; members without a row wait for it.
    """

    table: str
    key: Key
    column: str
    value: Atom
    entry: str | None = None


class Annotations(msgspec.Struct, frozen=True, gc=False):
    """Annotations that an existing Kubernetes object must carry; None removes one."""

    kind: str
    key: str
    values: Mapping[str, str | None]


class Labels(msgspec.Struct, frozen=True, gc=False):
    """Labels that an existing Kubernetes object must carry; None removes one."""

    kind: str
    key: str
    values: Mapping[str, str | None]


class Finalizer(msgspec.Struct, frozen=True, gc=False):
    """A finalizer that must be on the object (`present`) or must go (`not present`)."""

    kind: str
    key: str
    name: str
    present: bool = True


class Spec(msgspec.Struct, frozen=True, gc=False):
    """Normalised `spec` fields (camelCase, as on the wire) of an existing object; written back as a merge patch."""

    kind: str
    key: str
    fields: Mapping[str, Any]


class Status(msgspec.Struct, frozen=True, gc=False):
    """The whole `status` of an object, as the kind's status struct.

    `after_commit`: written only when everything that the unit wants in OVN is committed, so that a condition never says
    Ready before it is true. Condition times are filled in by the writer.
    """

    kind: str
    key: str
    value: msgspec.Struct
    after_commit: bool = True


class Object(msgspec.Struct, frozen=True, gc=False):
    """An object that must exist; created when absent, never overwritten afterwards."""

    kind: str
    key: str
    body: Mapping[str, Any]


class Absent(msgspec.Struct, frozen=True, gc=False):
    """An object that must not exist: it is deleted when it does."""

    kind: str
    key: str


LONGEST_MESSAGE: Final = 1024
"""Characters of an Event's message that the API server takes; conditions of ours keep to it as well."""


def presentable(message: str) -> str:
    """A message on one line, of bounded length: whoever writes a megabyte into a field is told the beginning of it, and
    control characters do not get to the terminals of those who read it."""
    if len(message) > LONGEST_MESSAGE:
        message = f"{message[: LONGEST_MESSAGE - 1]}…"
    return printable(message)[:LONGEST_MESSAGE]


class Fault(msgspec.Struct, frozen=True, gc=False):
    """What is wrong with an object.

    `field`: its path in the object as users write it, such as `spec.cidrBlock`. `waits`: it may end by itself, because
    another object comes or changes.
    """

    field: str
    message: str
    waits: bool = False

    def __post_init__(self) -> None:
        """Keep what can be read."""
        force_setattr(self, "message", presentable(self.message))


def annotation_fault(name: str, message: str) -> Fault:
    """What is wrong with an annotation."""
    return Fault(f"metadata.annotations[{name}]", message)


class Event(msgspec.Struct, frozen=True, gc=False):
    """A Kubernetes event about an object; posted when the item newly appears.

    `faults`: what is wrong with the object itself, when the event says that (`warning`). The webhook refuses an object
    with a fault that does not end by itself.
    """

    kind: str
    key: str
    type: str
    reason: str
    message: str
    faults: tuple[Fault, ...] = ()

    def __post_init__(self) -> None:
        """Keep what can be posted and read."""
        if len(self.message) > LONGEST_MESSAGE or not self.message.isprintable():
            force_setattr(self, "message", presentable(self.message))


def warning(kind: str, key: str, reason: str, *faults: Fault) -> Event:
    """The event that says what is wrong with an object."""
    return Event(kind, key, "Warning", reason, "; ".join(fault.message for fault in faults), faults)


class Hold(msgspec.Struct, frozen=True, gc=False):
    """Rows of this scope that nobody desires stay, while the object that says what they should be cannot be compiled.

    A bad edit must not tear down what runs. Features say which rows are in a scope (`Feature.scopes`).
    One row whose key is known is held by its `Ref`.
    """

    scope: str | Ref


class Pool(msgspec.Struct, frozen=True, gc=False):
    """A subnet's address range for the ledger; `facts` is an `ipam.SubnetFacts`."""

    name: str
    facts: msgspec.Struct


class Claim(msgspec.Struct, frozen=True, gc=False):
    """A need for addresses: `owner` is the lease's name (the IP object's name), `request` an `ipam` request."""

    owner: str
    request: msgspec.Struct


ObjectItem: TypeAlias = Annotations | Labels | Finalizer | Spec | Status | Object | Absent | Event
OBJECT_ITEMS: Final = get_args(ObjectItem)
Item: TypeAlias = Row | Member | ObjectItem | Claim | Hold | Pool
