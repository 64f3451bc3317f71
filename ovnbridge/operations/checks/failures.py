"""The doctor's check for objects that the controller's code cannot compile (`engine/boundary.py`)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from ovnbridge.engine.failures import DECODING, log_contained
from ovnbridge.operations.findings import Facts, Finding


def failures(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each failed step. An object that cannot be decoded has the finding `unreadable-object`."""
    action = "undo the object's last change, and report a bug with the traceback that this command has printed"
    for failure in facts.failures:
        if failure.step != DECODING:
            yield Finding("internal-error", "error", (failure.subject,), failure.message, action)


def contained(check: Callable[[Facts], Iterable[Finding]], facts: Facts) -> Iterator[Finding]:
    """Yield a check's findings, and one more if it raises."""
    try:
        yield from check(facts)
    except Exception as error:  # noqa: BLE001 - logged
        log_contained("Check", check.__name__, "doctor", error)
        message = f"it failed with {type(error).__name__}, so findings may be missing"
        action = "report a bug with the traceback that this command has printed"
        yield Finding("internal-error", "error", (f"Check {check.__name__}",), message, action)
