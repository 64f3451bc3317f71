"""A write that the webhook reviews, and a feature's check of it."""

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
    """One refusal: path of the field, a sentence that names the other object if there is one, and an HTTP status."""

    field: str
    message: str
    code: int = INVALID

    def __str__(self) -> str:
        return f"{self.field}: {self.message}" if self.field else self.message


class Caution(Denial, frozen=True):
    """A warning for the client. The write is admitted unless there is also a refusal."""


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """One write that is under review. `value` and `old` are decoded objects; `key` is the World key."""

    kind: str
    operation: str
    key: str
    value: Any | None = None
    old: Any | None = None
    annotations: str = ANNOTATIONS
    """Path of the annotations in what the user wrote."""

    @property
    def template(self) -> bool:
        """Whether this is a pod that a workload would make."""
        return self.annotations != ANNOTATIONS

    @property
    def changes_spec(self) -> bool:
        """Whether an update changes what the network is to be. What is being deleted is not judged any more."""
        if self.value is None or self.value.metadata.deleting:
            return False
        return self.old is None or bool(self.value.spec != self.old.spec)


class Check(NamedTuple):
    """What the webhook refuses for a kind and no unit can see: a deletion, a change, an address that is taken.

    The webhook refuses the faults that units find without any check. Only the webhook keeps `indexes`, so they cost the
    controller no memory.
    """

    kind: str
    run: Callable[[Reader, Request], Iterator[Denial]]
    indexes: tuple[Index, ...] = ()
