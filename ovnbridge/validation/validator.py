"""Validates a write against a World that mirrors the cluster.

The controller's units run on the submitted object first, and their validation errors reject it. If none does, the
features' checks run.

An update is validated only if it changes the spec. Metadata, status and terminating objects pass, so that finalizers
can be removed and an invalid object can be repaired in steps. The exceptions are Services and EndpointSlices
(`_EVERY_EDIT`), and the annotations that are settings of a Vpc or a Subnet (`_SETTINGS`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain
from typing import Any, Final

import msgspec

from ovnbridge.compile.nodes.node import node_addresses
from ovnbridge.compile.options import Options
from ovnbridge.compile.pods.restored import without_records
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.admission import ANNOTATIONS, CREATE, DELETE, Caution, Denial, Request
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.failures import log_contained
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.former import former_names
from ovnbridge.model import inputs
from ovnbridge.model.cluster_access import CLUSTER_ACCESS, IMPORTS
from ovnbridge.model.kube import Pod
from ovnbridge.validation import workload
from ovnbridge.validation.speculate import Speculation

_INDEXES: Final = tuple(dict.fromkeys(chain(FEATURES.indexes, *(check.indexes for check in FEATURES.checks))))
_EVERY_EDIT: Final = frozenset({"Service", "EndpointSlice"})
"""Kinds whose metadata has an effect, even while they terminate. An update is rejected only for errors that it adds."""
_SETTINGS: Final = tuple(
    entry
    for entry in inputs.ANNOTATIONS
    if entry.kind in ("Vpc", "Subnet") and (entry.use is inputs.Use.INPUT or entry.name in (CLUSTER_ACCESS, IMPORTS))
)
"""Annotations that users set. An update without a new spec is rejected only for errors in those that it changes."""
_LAST: Final = "9999-12-31T23:59:59Z"


def _keep_subnet(reader: Reader, name: str) -> Iterator[Item]:
    """Keep each subnet's view cached in the engine, so that reviewing one subnet does not recompute the others."""
    reader.query(subnet_view, name)
    yield from ()


def _keep_nodes(reader: Reader, _: str) -> Iterator[Item]:
    reader.query(node_addresses)
    yield from ()


class Validator:
    """The admission validator. It has its own World, which is filled from the same watches as the controller's."""

    def __init__(self, options: Options) -> None:
        self.world = World(_INDEXES)
        self.world.put("Options", "", options)
        # The webhook has no OVN connection. The controller reports a rule that needs a newer OVN.
        self.world.put("Schema", "ACL.tier", True)
        units = (Unit("keep-subnet", "Subnet", _keep_subnet), Unit("keep-nodes", "Options", _keep_nodes))
        self._engine = Engine(self.world, units)

    def settle(self) -> None:
        """Process pending World changes. This runs before every review, and when the webhook is idle."""
        self._engine.settle()

    @property
    def evaluations(self) -> int:
        """The number of unit evaluations that World changes have caused. Reviews are not counted."""
        return self._engine.evaluations

    def review(self, request: Request) -> tuple[Denial, ...]:
        """Return the reasons to reject a write. An empty result admits it."""
        return tuple(finding for finding in self.findings(request) if not isinstance(finding, Caution))

    def findings(self, request: Request) -> tuple[Denial, ...]:
        """Return the reasons to reject a write, and the warnings about it (`Caution`)."""
        if request.kind in workload.TEMPLATES:
            if request.operation != CREATE:
                return ()
            request = workload.as_pod(request)
        edited = request.kind in _EVERY_EDIT and request.old is not None
        if request.operation not in (CREATE, DELETE) and not (edited or request.changes_spec):
            return self._findings_in_settings(request)
        self.settle()
        if request.operation == CREATE and isinstance(request.value, Pod):
            # Only a restored pod's requests count. The controller drops the records that it cannot fulfil.
            request = msgspec.structs.replace(request, value=without_records(Reader(self._engine), request.value))
        value = None if request.operation == DELETE else _newest(request.value)
        reader = Speculation(self._engine, _INDEXES, request.kind, request.key, value)
        denials = dict.fromkeys(_compiled(reader, request) if value is not None else ())
        if denials and edited:
            before = Speculation(self._engine, _INDEXES, request.kind, request.key, _newest(request.old))
            known = set(_compiled(before, request))
            denials = {denial: None for denial in denials if denial not in known}
        if all(isinstance(finding, Caution) for finding in denials):
            for check in FEATURES.checks:
                if check.kind == request.kind:
                    denials |= dict.fromkeys(_contained("a check", check.run, reader, request))
        return tuple(denials)

    def _findings_in_settings(self, request: Request) -> tuple[Denial, ...]:
        fields = {f"{ANNOTATIONS}[{name}]" for name in _changed_settings(request)}
        if not fields:
            return ()
        self.settle()
        reader = Speculation(self._engine, _INDEXES, request.kind, request.key, _newest(request.value))
        return tuple(dict.fromkeys(finding for finding in _compiled(reader, request) if finding.field in fields))


def _changed_settings(request: Request) -> Iterator[str]:
    """Yield the annotations of `_SETTINGS` to which an update gives a new value."""
    if request.value is None or request.old is None or request.value.metadata.deleting:
        return
    for name in (entry.name for entry in _SETTINGS if entry.kind == request.kind):
        if request.value.metadata.annotation(name) not in ("", request.old.metadata.annotation(name)):
            yield name


def _newest(value: Any) -> Any:
    """Return the object with the latest possible creation time, so that it loses any conflict decided by age."""
    metadata = msgspec.structs.replace(value.metadata, creation_timestamp=_LAST)
    return msgspec.structs.replace(value, metadata=metadata)


def _compiled(reader: Reader, request: Request) -> Iterator[Denial]:
    """Yield the validation errors that the controller's units report for the object.

    Errors with `waits` are skipped, because the missing object may be next in the same manifest.
    """
    for unit in FEATURES.units:
        if unit.table == request.kind:
            yield from _contained(f"unit {unit.name}", partial(_faults, unit), reader, request)


def _contained(
    step: str, run: Callable[[Reader, Request], Iterable[Denial]], reader: Reader, request: Request
) -> Iterator[Denial]:
    """Yield a step's findings. An exception gives only a warning, because another object may have caused it."""
    try:
        yield from run(reader, request)
    except Exception as error:  # noqa: BLE001 - logged
        log_contained(request.kind, request.key, step, error)
        yield Caution("", f"not fully validated, because {step} failed with {type(error).__name__}: watch its events")


def _faults(unit: Unit, reader: Reader, request: Request) -> Iterator[Denial]:
    for item in unit.run(reader, request.key):
        if isinstance(item, Event) and (item.kind, item.key) == (request.kind, request.key):
            for fault in item.faults:
                field = fault.field.replace(ANNOTATIONS, request.annotations, 1)
                if fault.yields:
                    yield Caution(field, fault.message)
                elif not fault.waits:
                    yield Denial(field, fault.message)


former_names(__name__, Judge="Validator")
