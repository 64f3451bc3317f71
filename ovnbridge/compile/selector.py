"""Finds the label selectors that match an object.

The lookup is inverted: instead of each policy listing its pods, each pod finds the selections that match it
(`memberships`) and adds itself to their sets (`engine.items.Member`). `catalogues` indexes the distinct selections of
all policies under a label that every match must have.

A pod therefore tests only the selections indexed under its own labels. Policies with equal selectors share one
selection. A changed label or selector recompiles only the objects that it can affect.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import Any, NamedTuple, TypeAlias

from ovnbridge.engine.labels import NOTHING, Selector, Term, Terms, matches, satisfied, terms
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue, IndexName
from ovnbridge.former import former_members
from ovnbridge.model.kube import Namespace

__all__ = ["NOTHING", "Selector", "Term", "Terms", "matches", "satisfied", "terms"]

Labels: TypeAlias = tuple[tuple[str, str], ...]
"""Labels as sorted pairs, which are hashable and so can be arguments of a query."""


def text(wanted: Terms) -> str:
    """Return the terms in the syntax of `kubectl --selector`."""
    words = {"In": "{0} in ({1})", "NotIn": "{0} notin ({1})", "Exists": "{0}", "DoesNotExist": "!{0}"}
    return ",".join(words[operator].format(key, ",".join(values)) for key, operator, values in wanted)


@former_members(said="description")
class Selection(NamedTuple):
    """Selects objects by label, in one `namespace` or in the namespaces that match `namespaces`.

    Both are empty for cluster-scoped objects and for all namespaces. `narrowed` has additional criteria, which the
    unit that fills the set interprets.
    """

    objects: Terms
    namespace: str = ""
    namespaces: Terms = ()
    narrowed: tuple[Hashable, ...] = ()

    @property
    def name(self) -> str:
        """A stable name for the selected set that is valid for OVN port groups and address sets."""
        return f"sel{hashlib.blake2s(self.description.encode(), digest_size=12).hexdigest()}"

    @property
    def description(self) -> str:
        """The whole selection as text."""
        narrowed = "".join(f";{part}" for part in self.narrowed)
        return f"{self.scope};{text(self.objects)}{narrowed}"

    @property
    def scope(self) -> str:
        """The namespace or namespace selector as text."""
        if self.namespace:
            return f"namespace {self.namespace}"
        return f"namespaces {text(self.namespaces)}"


def _selections(name: str) -> IndexName[Selection]:
    return IndexName(name)


def _namespace_selectors(name: str) -> IndexName[Terms]:
    return IndexName(f"{name}-namespaces")


def catalogues(name: str, table: str, selections: Callable[[Any], Iterable[Selection]]) -> tuple[Catalogue, ...]:
    """Return the indexes of a table's selections, for `memberships` to read as `name`. Tables may share a name."""

    def mentions(value: Any) -> Iterator[tuple[str, Selection]]:
        for selection in selections(value):
            for anchor in _index_keys(selection.objects):
                yield f"{selection.scope};{anchor}", selection

    def namespace_selectors(value: Any) -> Iterator[tuple[str, Terms]]:
        for selection in selections(value):
            if not selection.namespace:
                for anchor in _index_keys(selection.namespaces):
                    yield anchor, selection.namespaces

    return _selections(name).catalogue(table, mentions), _namespace_selectors(name).catalogue(
        table, namespace_selectors
    )


@memoised
def memberships(reader: Reader, catalogue: str, namespace: str, labels: Labels) -> tuple[Selection, ...]:
    """Return the selections that match an object with these labels. `namespace` is "" if it is cluster-scoped.

    As a memoised query, the result is shared by all objects with equal labels.
    """
    scopes = [f"namespaces {text(where)}" for where in reader.query(_namespaces_terms, catalogue, namespace)]
    if namespace:
        scopes.append(f"namespace {namespace}")
    known = dict(labels)
    matching: list[Selection] = []
    for scope in scopes:
        for lookup_key in _lookup_keys(labels):
            for selection in reader.by(_selections(catalogue), f"{scope};{lookup_key}"):
                if satisfied(selection.objects, known):
                    matching.append(selection)
    return tuple(sorted(matching))


@memoised
def _namespaces_terms(reader: Reader, catalogue: str, namespace: str) -> tuple[Terms, ...]:
    """Return the indexed namespace selectors that match a namespace. "" matches only the empty one."""
    value = reader.get(Namespace, namespace) if namespace else None
    known = value.metadata.all_labels() if value is not None else {}
    matching = []
    for lookup_key in _lookup_keys(known.items()):
        for wanted in reader.by(_namespace_selectors(catalogue), lookup_key):
            if not wanted or (value is not None and satisfied(wanted, known)):
                matching.append(wanted)
    return tuple(matching)


def _index_keys(wanted: Terms) -> tuple[str, ...]:
    """Return a selector's index keys: `key=value` or `key` for one label that it requires, or "" if there is none."""
    required = [term for term in wanted if term.operator == "In"]
    if not required:
        required = [term for term in wanted if term.operator == "Exists"]
    if not required:
        return ("",)
    key, _, values = min(required, key=lambda term: len(term.values))
    return tuple(f"{key}={value}" for value in values) if values else (key,)


def _lookup_keys(labels: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the index keys under which selectors that match these labels can be found."""
    yield ""
    for key, value in labels:
        yield key
        yield f"{key}={value}"
