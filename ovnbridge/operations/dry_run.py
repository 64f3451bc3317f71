"""Reconciles the controller's state in memory until it is stable, assuming that every creation and deletion succeeds.

Created and deleted objects are fed back into the World, because rows depend on them. The result is the difference
between the given state and the final one. It omits intermediate changes, such as a port that is absent while its IP
object is recreated.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile.options import Options
from ovnbridge.controller import ControllerState
from ovnbridge.engine.desired import ObjectKey, RowKey
from ovnbridge.engine.diff import Change
from ovnbridge.features import FEATURES
from ovnbridge.kube.plan import Write, plan_writes
from ovnbridge.kube.writer import FINALIZERS
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.ovn import Key

_RESOURCES: Final = {kind.resource.kind: kind.resource for kind in FEATURES.kinds}
_TYPES: Final = {kind.resource.kind: kind.type for kind in FEATURES.kinds}
_NEVER: Final = "0001-01-01T00:00:00Z"
_ROUNDS: Final = 20


class _Rows:
    """A row sink that records the changed keys and writes nothing."""

    def __init__(self) -> None:
        self.keys: dict[RowKey, None] = {}

    def touch(self, keys: Iterable[RowKey], *, urgent: bool = False, together: bool = False) -> None:
        self.keys.update(dict.fromkeys(keys))

    def busy(self, table: str, key: Key) -> bool:
        return False

    def idle(self) -> bool:
        return True


class _Objects:
    """An object sink that records the changed keys and writes nothing."""

    def __init__(self) -> None:
        self.keys: dict[ObjectKey, None] = {}

    def touch(self, kind: str, key: str, *, urgent: bool = False) -> None:
        self.keys[(kind, key)] = None


class DryRun(msgspec.Struct):
    """The row changes and Kubernetes writes that the controller would make."""

    changes: list[tuple[RowKey, Change]]
    writes: list[tuple[ObjectKey, Write]]


async def dry_run(state: ControllerState, options: Options) -> DryRun:
    """Reconcile the state until it is stable, and return the pending writes."""
    rows = _Rows()
    objects = _Objects()
    await state.start(options)
    state.reactor.attach(rows=rows, objects=objects, actual_rows=state.owned_rows)
    done: dict[ObjectKey, list[Write]] = {}
    for _ in range(_ROUNDS):
        state.reactor.settle()
        if not _simulate_writes(state, objects, done):
            break
    changes = []
    for row in sorted(rows.keys, key=str):
        changes += [(row, change) for change in state.diff(*row)]
    writes = []
    for object_key, carried_out in done.items():
        writes += [(object_key, write) for write in carried_out]
    for kind, key in sorted(objects.keys):
        if (kind, key) not in done:
            writes += [((kind, key), write) for write in _pending_writes(state, kind, key)]
    return DryRun(changes, writes)


def _pending_writes(state: ControllerState, kind: str, key: str) -> tuple[Write, ...]:
    reactor = state.reactor
    actual = state.world.get(kind, key)
    return plan_writes(
        reactor.items(kind, key),
        actual,
        body=reactor.lease_body(kind, key),
        unwanted=_is_unwanted(state, kind, key),
        now=_NEVER,
        own_finalizers=FINALIZERS,
        add_generations=False,  # Kube-OVN's conditions lack observedGeneration; that is no takeover change
    )


def _is_unwanted(state: ControllerState, kind: str, key: str) -> bool:
    actual = state.world.get(kind, key)
    return actual is not None and state.reactor.owned(kind, key, actual)


def _simulate_writes(state: ControllerState, objects: _Objects, done: dict[ObjectKey, list[Write]]) -> bool:
    """Apply the pending creations and deletions to the World. Returns whether there were any."""
    any_new = False
    for kind, key in list(objects.keys):
        actual = state.world.get(kind, key)
        writes = _pending_writes(state, kind, key)
        before = done.get((kind, key), [])
        made = gone = None
        if actual is None and writes and all(write.verb != "create" for write in before):
            made = _decoded(kind, writes[0].body)
        elif actual is not None and not before and _is_unwanted(state, kind, key):
            gone = set(actual.metadata.finalizers or ()) <= FINALIZERS
        if made is None and not gone:
            continue
        done[kind, key] = [*before, *writes]
        state.source.apply(_RESOURCES[kind], key, made)
        any_new = True
    return any_new


def _decoded(kind: str, body: Mapping[str, Any]) -> Any:
    return convert(msgspec.to_builtins(body), _TYPES[kind])
