"""The items that a unit can yield to describe desired state.

`engine/desired.py` stores them with the unit that yielded them. `engine/diff.py` reconciles rows, `kube/` reconciles
Kubernetes objects, and `ipam/` serves address claims.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, TypeAlias, get_args

import msgspec
from msgspec.structs import force_setattr

from ovnbridge.former import former_names
from ovnbridge.model.ovn import Atom, Columns, Key, Ref
from ovnbridge.model.text import printable


class Row(msgspec.Struct, frozen=True, gc=False):
    """A row that must exist with these column values. Other columns are left unchanged.

    - `parent`: the row that refers to this one, for tables with parents.
    - `members`: the set or map columns that `Member` items fill completely. Any other value in them is removed.
    - `initial`: what is written only on insert. A listed column keeps its existing value. A listed `map:subkey` is not
      added to an existing map.
    """

    table: str
    key: Key
    columns: Columns
    parent: Ref | None = None
    members: tuple[str, ...] = ()
    initial: tuple[str, ...] = ()


KEEP_ONLY: Final = "\0"
"""The `Member.entry` that marks a set member as keep-only: preserved if the row has it, but never added."""


class Member(msgspec.Struct, frozen=True, gc=False):
    """One value of a set column, or with `entry`, one key and value of a map column. Many units can fill one column.

    Another item defines the row itself. Members are not written until the row exists.
    """

    table: str
    key: Key
    column: str
    value: Atom
    entry: str | None = None


class Annotations(msgspec.Struct, frozen=True, gc=False):
    """Annotations that an existing Kubernetes object must have. A value of None removes the annotation."""

    kind: str
    key: str
    values: Mapping[str, str | None]


class Labels(msgspec.Struct, frozen=True, gc=False):
    """Labels that an existing Kubernetes object must have. A value of None removes the label."""

    kind: str
    key: str
    values: Mapping[str, str | None]


class Finalizer(msgspec.Struct, frozen=True, gc=False):
    """A finalizer that must be present on an object, or absent from it."""

    kind: str
    key: str
    name: str
    present: bool = True


class Spec(msgspec.Struct, frozen=True, gc=False):
    """Fields that an existing object's `spec` must have, by their camelCase names, written as a merge patch."""

    kind: str
    key: str
    fields: Mapping[str, Any]


class Status(msgspec.Struct, frozen=True, gc=False):
    """The complete `status` of an object, as the kind's status struct. The writer fills in the condition times.

    With `after_commit`, the status is written only after the object's OVN rows are committed, so that it never reports
    Ready too early.
    """

    kind: str
    key: str
    value: msgspec.Struct
    after_commit: bool = True


class Object(msgspec.Struct, frozen=True, gc=False):
    """An object that must exist. It is created if missing, and this item never updates it.

    With `delay`, the writer creates it only after it has been missing for that many seconds.
    """

    kind: str
    key: str
    body: Mapping[str, Any]
    delay: float = 0.0


class Absent(msgspec.Struct, frozen=True, gc=False):
    """An object that must not exist. It is deleted if present.

    The controller's finalizer is removed first. With `keeps_finalizers`, the object is deleted as a user would delete
    it, and its other items apply until it is gone.
    """

    kind: str
    key: str
    keeps_finalizers: bool = False


MAX_MESSAGE_LENGTH: Final = 1024
"""The API server's limit for an Event's message, in characters. Condition messages use the same limit."""


def presentable(message: str) -> str:
    """Truncate a message and escape its control characters, because it can quote arbitrary user input."""
    if len(message) > MAX_MESSAGE_LENGTH:
        message = f"{message[: MAX_MESSAGE_LENGTH - 1]}…"
    return printable(message)[:MAX_MESSAGE_LENGTH]


class Fault(msgspec.Struct, frozen=True, gc=False):
    """A validation error of an object.

    `field` is the path of the field, such as `spec.cidrBlock`. `waits` means that the error can resolve when another
    object is created or changed. `yields` means that another object has precedence: nothing breaks if this one is
    stored, so the webhook admits it with a warning.
    """

    field: str
    message: str
    waits: bool = False
    yields: bool = False

    def __post_init__(self) -> None:
        """Truncate and escape the message."""
        force_setattr(self, "message", presentable(self.message))


def annotation_fault(name: str, message: str) -> Fault:
    """Return a validation error for an annotation."""
    return Fault(f"metadata.annotations[{name}]", message)


class Event(msgspec.Struct, frozen=True, gc=False):
    """A Kubernetes event for an object. It is posted when the item first appears.

    `faults` holds the object's validation errors, if the event reports any (`warning`). The webhook rejects an object
    with an error that neither `waits` nor `yields`.
    """

    kind: str
    key: str
    type: str
    reason: str
    message: str
    faults: tuple[Fault, ...] = ()

    def __post_init__(self) -> None:
        """Truncate and escape the message."""
        if len(self.message) > MAX_MESSAGE_LENGTH or not self.message.isprintable():
            force_setattr(self, "message", presentable(self.message))


def warning(kind: str, key: str, reason: str, *faults: Fault) -> Event:
    """Return the Warning event that reports an object's validation errors."""
    return Event(kind, key, "Warning", reason, "; ".join(fault.message for fault in faults), faults)


class Hold(msgspec.Struct, frozen=True, gc=False):
    """Protects the undesired rows of a scope from deletion while their source object cannot be compiled.

    This keeps an invalid edit from breaking a working network. `Feature.scopes` assigns rows to scopes. A `Ref` as the
    scope holds a single row.
    """

    scope: str | Ref


class Pool(msgspec.Struct, frozen=True, gc=False):
    """An address range for the ledger. `facts` is an `ipam.SubnetFacts` or `ipam.PoolFacts`."""

    name: str
    facts: msgspec.Struct


class Claim(msgspec.Struct, frozen=True, gc=False):
    """A request for addresses. `owner` is the name of the IP object, and `request` is an `ipam.AddressRequest`.

    A request for the CIDRs of a new Subnet is an `ipam.prefixes.PrefixRequest`.
    """

    owner: str
    request: msgspec.Struct


ObjectItem: TypeAlias = Annotations | Labels | Finalizer | Spec | Status | Object | Absent | Event
OBJECT_ITEMS: Final = get_args(ObjectItem)
Item: TypeAlias = Row | Member | ObjectItem | Claim | Hold | Pool


def deletes_object(item: Item) -> bool:
    """Return whether an item deletes a Kubernetes object, or lets its deletion finish."""
    return isinstance(item, Absent) or (isinstance(item, Finalizer) and not item.present)


former_names(__name__, LONGEST_MESSAGE="MAX_MESSAGE_LENGTH", STANDS="KEEP_ONLY")
