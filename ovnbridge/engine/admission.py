"""The types of an admission request and of a feature's check of it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Index

CREATE: Final = "CREATE"
UPDATE: Final = "UPDATE"
DELETE: Final = "DELETE"

CONFLICT: Final = 409
INVALID: Final = 422
FORBIDDEN: Final = 403

ANNOTATIONS: Final = "metadata.annotations"


class Denial(msgspec.Struct, frozen=True):
    """A reason to reject a write: the field's path, a message for the user, and an HTTP status code."""

    field: str
    message: str
    code: int = INVALID

    def __str__(self) -> str:
        return f"{self.field}: {self.message}" if self.field else self.message


class Caution(Denial, frozen=True):
    """A warning for the client. The write is admitted unless there is also a plain `Denial`."""


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """A write under review. `value` and `old` are decoded objects, and `key` is the World key."""

    kind: str
    operation: str
    key: str
    value: Any | None = None
    old: Any | None = None
    annotations: str = ANNOTATIONS
    """The path of the annotations in the submitted object, for error messages."""

    @property
    def template(self) -> bool:
        """Whether the object is a pod built from a workload's template."""
        return self.annotations != ANNOTATIONS

    @property
    def changes_spec(self) -> bool:
        """Whether the write changes the spec. It is False for an object that is being deleted."""
        if self.value is None or self.value.metadata.deleting:
            return False
        return self.old is None or bool(self.value.spec != self.old.spec)


class Check(NamedTuple):
    """An admission check for what units cannot see: a deletion, an update, or an address conflict.

    The webhook rejects the validation errors of units without any `Check`. Only the webhook maintains `indexes`, so
    they use no memory in the controller.
    """

    kind: str
    run: Callable[[Reader, Request], Iterator[Denial]]
    indexes: tuple[Index, ...] = ()
