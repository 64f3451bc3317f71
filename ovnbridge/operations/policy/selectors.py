"""Finds the selector that matches a workload's pods in this release and in the next ones."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.model.flows.workload import CHANGING_LABELS
from ovnbridge.model.kube import LabelSelector
from ovnbridge.model.resource import DAEMON_SET, DEPLOYMENT, REPLICA_SET, STATEFUL_SET
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.files import InputError, read_objects

_RESOURCES: Final = {resource.kind: resource for resource in (DEPLOYMENT, STATEFUL_SET, DAEMON_SET, REPLICA_SET)}
"""The kinds whose `spec.selector` lasts. That of a Job has the Job's UID."""
_RELEASE_LABELS: Final = CHANGING_LABELS | {"version", "service.istio.io/canonical-revision"}
_AT_ONCE: Final = 16


class Workload(NamedTuple):
    """The owner of pods."""

    namespace: str
    kind: str
    name: str

    @classmethod
    def of(cls, end: Endpoint) -> Workload:
        """Return the workload of a pod."""
        return cls(end.namespace, end.workload_kind, end.workload)


class Selector(NamedTuple):
    """A label selector that can be compared and sorted. An expression is a key, an operator and its values."""

    labels: tuple[tuple[str, str], ...] = ()
    expressions: tuple[tuple[str, str, tuple[str, ...]], ...] = ()

    @classmethod
    def of(cls, given: LabelSelector) -> Selector:
        """Convert an object's selector."""
        expressions = ((term.key, term.operator, term.values or ()) for term in given.match_expressions or ())
        return cls(tuple(sorted((given.match_labels or {}).items())), tuple(sorted(expressions)))

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether the selector matches a pod's labels."""
        has_labels = labels.items() >= set(self.labels)
        return has_labels and all(_expression_matches(labels, *term) for term in self.expressions)

    def spec(self) -> dict[str, Any]:
        """Return the selector as a manifest has it."""
        expressions = []
        for key, operator, values in self.expressions:
            expression: dict[str, Any] = {"key": key, "operator": operator}
            if values:
                expression["values"] = list(values)
            expressions.append(expression)
        fields = {"matchLabels": dict(self.labels), "matchExpressions": expressions}
        return {name: value for name, value in fields.items() if value}


Selectors: TypeAlias = Mapping[Workload, Selector]


def _expression_matches(labels: Mapping[str, str], key: str, operator: str, values: tuple[str, ...]) -> bool:
    present = labels.get(key) in values if operator in ("In", "NotIn") else key in labels
    return present == (operator in ("In", "Exists"))


def without_release(selector: Selector) -> Selector:
    """Remove the labels that name a release, unless no other label is left. The next release may be a new workload."""
    labels = tuple(label for label in selector.labels if label[0] not in _RELEASE_LABELS)
    expressions = tuple(term for term in selector.expressions if term[0] not in _RELEASE_LABELS)
    return Selector(labels, expressions) if labels else selector


def shared_labels(variants: Iterable[Mapping[str, str]]) -> Selector:
    """Return the selector of the labels that all given pods have."""
    first, *others = (set(labels.items()) for labels in variants)
    return Selector(tuple(sorted(first.intersection(*others))))


async def read_selectors(values: argparse.Namespace, ends: Iterable[Endpoint]) -> Selectors:
    """Return `spec.selector` of the ends' workloads, as far as they exist and can be read. Raises InputError."""
    wanted = {Workload.of(end) for end in ends if end.workload_kind in _RESOURCES}
    if not wanted:
        return {}
    if values.from_dir is not None:
        objects: Iterable[tuple[Workload, Any]] = await asyncio.to_thread(lambda: list(_of_files(values)))
    else:
        objects = await _of_cluster(api_server.of(values), wanted)
    selectors = {workload: _selector(content) for workload, content in objects if workload in wanted}
    return {workload: selector for workload, selector in selectors.items() if any(selector)}


def _of_files(values: argparse.Namespace) -> Iterator[tuple[Workload, Any]]:
    """The command has read the same files before, and has reported their problems."""
    for content in read_objects(values.from_dir, lambda _: None, broken=lambda *_: None):
        if content.get("kind") in _RESOURCES and "metadata" in content:
            namespace = content["metadata"].get("namespace") or values.namespace or "default"
            yield Workload(namespace, content["kind"], content["metadata"]["name"]), content


async def _of_cluster(api: api_server.ApiServer, wanted: Iterable[Workload]) -> list[tuple[Workload, Any]]:
    room = asyncio.Semaphore(_AT_ONCE)
    async with api.connected() as connection:
        return await asyncio.gather(*(_get(connection, room, workload) for workload in wanted))


async def _get(connection: Connection, room: asyncio.Semaphore, workload: Workload) -> tuple[Workload, Any]:
    try:
        async with room:
            return workload, await connection.get(_RESOURCES[workload.kind], workload.namespace, workload.name)
    except ApiError as error:
        if error.unreachable or error.status >= 500:
            raise InputError(f"cannot read the workloads' selectors: {error.message}") from error
        return workload, {}


def _selector(content: Any) -> Selector:
    try:
        return Selector.of(msgspec.convert(content["spec"]["selector"], LabelSelector))
    except (KeyError, TypeError, msgspec.ValidationError):
        return Selector()
