"""Records the exceptions that were contained, each with the object that it concerns.

`engine/boundary.py` explains what becomes of such an object. `roles/failure_reports.py` turns the records into events
and a metric. Each of them is a bug, so the tests and the lab fail when a log has the line `CONTAINED`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from typing import Any, Final, TypeVar

import msgspec

V = TypeVar("V")

CONTAINED: Final = "internal error contained"
DECODING: Final = "decoding"
"""The step after whose failure the World keeps the previous version of the object, if there is one."""
INDEXING: Final = "indexing"
OBSERVING: Final = "observing"

_log = logging.getLogger(__name__)


class Failure(msgspec.Struct, frozen=True):
    """One step that failed for one World value. `error` is only a class name: a message could quote another tenant."""

    kind: str
    key: str
    step: str
    error: str

    @property
    def subject(self) -> str:
        """The object, such as `Pod shop/web`."""
        return f"{self.kind} {self.key}".strip()

    @property
    def message(self) -> str:
        """What happened, for the object's owner."""
        return f"{self.step} failed with {self.error}, so the object keeps its last network configuration"


def is_contained(error: Exception) -> bool:
    """Return whether an exception has been logged. A failed query raises the same one for each reader."""
    return CONTAINED in getattr(error, "__notes__", ())


def log_contained(kind: str, key: object, step: str, error: Exception) -> None:
    """Log an exception. One that fails many objects has its traceback only in the first line."""
    is_first = not is_contained(error)
    fields = {"kind": kind, "key": key, "step": step, "error": type(error).__name__}
    _log.error(CONTAINED, exc_info=error if is_first else None, extra=fields)
    if is_first:
        error.add_note(CONTAINED)


class Failures:
    """The steps that failed in their latest run."""

    def __init__(self) -> None:
        self.by_object: dict[tuple[str, str], dict[str, Failure]] = {}
        """By kind and key, and then by step. It is empty in a healthy process, so hot paths test it first."""
        self._listeners: list[Callable[[Failure], None]] = []

    def __iter__(self) -> Iterator[Failure]:
        for steps in self.by_object.values():
            yield from steps.values()

    def subscribe(self, listener: Callable[[Failure], None]) -> None:
        """Call `listener` for each new failure."""
        self._listeners.append(listener)

    def record(self, kind: str, key: str, step: str, error: Exception) -> None:
        """Record and log a failure, unless the step has failed in the same way before."""
        failure = Failure(kind, key, step, type(error).__name__)
        steps = self.by_object.setdefault((kind, key), {})
        if steps.get(step) == failure:
            return
        steps[step] = failure
        violates_schema = step == DECODING and isinstance(error, msgspec.ValidationError)
        if not violates_schema:  # That is no bug, and the caller logs it.
            log_contained(kind, key, step, error)
        for listener in self._listeners:
            listener(failure)

    def clear(self, kind: str, key: str, step: str) -> None:
        """Record that a step has succeeded, or no longer runs."""
        steps = self.by_object.get((kind, key))
        if steps and steps.pop(step, None) and not steps:
            del self.by_object[kind, key]

    def call(self, kind: str, key: str, step: str, function: Callable[..., V], *arguments: Any, default: V) -> V:
        """Run one step for an object, and return `default` if it raises."""
        try:
            result = function(*arguments)
        except Exception as error:  # noqa: BLE001 - recorded
            self.record(kind, key, step, error)
            return default
        if self.by_object:
            self.clear(kind, key, step)
        return result

    def is_incomplete(self, kind: str, key: str) -> bool:
        """Return whether the desired state may lack something that the World's version of an object asks for."""
        return any(step != DECODING for step in self.by_object.get((kind, key), ()))

    def is_misread(self, kind: str, key: str) -> bool:
        """Return whether the tables that are derived from an object may contradict it."""
        steps = self.by_object.get((kind, key), ())
        return INDEXING in steps or OBSERVING in steps
