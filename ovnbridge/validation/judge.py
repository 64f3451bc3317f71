"""The judge: a World that follows the cluster, and what is wrong with a write to one of its objects.

`review` first lets the controller's compile units look at the candidate; a fault that they find in the object itself
is a refusal. Otherwise come the features' checks. Only changes of the spec are judged: metadata, status and objects
that are being deleted always pass, so that finalizers can go and a broken object can be repaired step by step.
Services and EndpointSlices are the exception (`_EVERY_EDIT`).
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import Any, Final

import msgspec

from ovnbridge.compile.nodes.node import node_addresses
from ovnbridge.compile.options import Options
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.admission import ANNOTATIONS, CREATE, DELETE, Caution, Denial, Request
from ovnbridge.engine.engine import Engine, Reader, Unit
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.validation import workload
from ovnbridge.validation.speculate import Speculation

_INDEXES: Final = tuple(dict.fromkeys(chain(FEATURES.indexes, *(check.indexes for check in FEATURES.checks))))
_EVERY_EDIT: Final = frozenset({"Service", "EndpointSlice"})
"""Kinds that also take effect by their metadata, and while they are being deleted. An edit is refused only for a fault
that it adds."""
_LAST: Final = "9999-12-31T23:59:59Z"


def _keep_subnet(reader: Reader, name: str) -> Iterator[Item]:
    """Keeps the engine's answer about every subnet, so that a review of one does not ask for all others again."""
    reader.query(subnet_view, name)
    yield from ()


def _keep_nodes(reader: Reader, _: str) -> Iterator[Item]:
    reader.query(node_addresses)
    yield from ()


class Judge:
    """One World with the objects that the rules look at; fed by the same edges as the controller's."""

    def __init__(self, options: Options) -> None:
        self.world = World(_INDEXES)
        self.world.put("Options", "", options)
        # The webhook does not see OVN. If OVN is too old for a rule, the controller says so on the object.
        self.world.put("Schema", "ACL.tier", True)
        keepers = (Unit("keep-subnet", "Subnet", _keep_subnet), Unit("keep-nodes", "Options", _keep_nodes))
        self._engine = Engine(self.world, keepers)

    def settle(self) -> None:
        """Take in what changed; called before every review, and when there is time."""
        self._engine.settle()

    @property
    def evaluations(self) -> int:
        """How many units the engine has run: what changes cost, not reviews."""
        return self._engine.evaluations

    def review(self, request: Request) -> tuple[Denial, ...]:
        """What is wrong with a write; nothing when it may be done."""
        return tuple(found for found in self.findings(request) if not isinstance(found, Caution))

    def findings(self, request: Request) -> tuple[Denial, ...]:
        """The refusals of a write, and the warnings about it (`Caution`)."""
        if request.kind in workload.TEMPLATES:
            if request.operation != CREATE:
                return ()
            request = workload.as_pod(request)
        edited = request.kind in _EVERY_EDIT and request.old is not None
        if request.operation not in (CREATE, DELETE) and not (edited or request.changes_spec):
            return ()
        self.settle()
        value = None if request.operation == DELETE else _newest(request.value)
        reader = Speculation(self._engine, _INDEXES, request.kind, request.key, value)
        found = dict.fromkeys(_compiled(reader, request) if value is not None else ())
        if found and edited:
            before = Speculation(self._engine, _INDEXES, request.kind, request.key, _newest(request.old))
            known = set(_compiled(before, request))
            found = {denial: None for denial in found if denial not in known}
        if not found:
            checks = (check for check in FEATURES.checks if check.kind == request.kind)
            found = dict.fromkeys(denial for check in checks for denial in check.run(reader, request))
        return tuple(found)


def _newest(value: Any) -> Any:
    """The candidate as the youngest of its kind: where the older of two objects prevails, the edit is refused."""
    metadata = msgspec.structs.replace(value.metadata, creation_timestamp=_LAST)
    return msgspec.structs.replace(value, metadata=metadata)


def _compiled(reader: Reader, request: Request) -> Iterator[Denial]:
    """What the controller would tell the user about the object. What may end by itself is no reason: the object that it
    waits for may be the next one in the manifest."""
    for unit in FEATURES.units:
        for item in unit.run(reader, request.key) if unit.table == request.kind else ():
            if isinstance(item, Event) and (item.kind, item.key) == (request.kind, request.key):
                for fault in item.faults:
                    if not fault.waits:
                        yield Denial(fault.field.replace(ANNOTATIONS, request.annotations, 1), fault.message)
