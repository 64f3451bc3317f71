"""Label selectors (metav1.LabelSelector): canonical terms, whether they match labels, and which ones match an object.

The last question is answered the other way round from what policies say. A policy names what it selects; here a pod
asks in which selected sets it is (`memberships`) and adds itself to those (`engine.items.Member`). What all policies
name is a catalogue (`catalogues`, `engine.world.Catalogue`) of distinct selections under a label that whatever they
match must carry. So a pod looks only at the selections that its own labels lead to, a hundred policies that select the
same are one selection, and a changed label or selection reruns only what it can concern.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import Any, NamedTuple, TypeAlias

from ovnbridge.engine.engine import Reader
from ovnbridge.engine.labels import NOTHING, Selector, Term, Terms, matches, satisfied, terms
from ovnbridge.engine.world import Catalogue
from ovnbridge.model.kube import Namespace

__all__ = ["NOTHING", "Selector", "Term", "Terms", "matches", "satisfied", "terms"]

Labels: TypeAlias = tuple[tuple[str, str], ...]
"""Labels as an argument of queries: sorted pairs."""


def text(wanted: Terms) -> str:
    """The terms as `kubectl --selector` takes them."""
    words = {"In": "{0} in ({1})", "NotIn": "{0} notin ({1})", "Exists": "{0}", "DoesNotExist": "!{0}"}
    return ",".join(words[operator].format(key, ",".join(values)) for key, operator, values in wanted)


# -- selections: objects in namespaces


class Selection(NamedTuple):
    """Objects by their labels: of one namespace, or of the namespaces with the labels that `namespaces` asks for.

    For cluster-scoped objects (nodes, namespaces) both are left empty, and so it is for objects of all namespaces.
    `narrowed` is what else decides who is in the set, for whoever fills it.
    """

    objects: Terms
    namespace: str = ""
    namespaces: Terms = ()
    narrowed: tuple[Hashable, ...] = ()

    @property
    def name(self) -> str:
        """A name for the set of what is selected, in letters that OVN accepts in names of groups and sets."""
        return f"sel{hashlib.blake2s(self.said.encode(), digest_size=12).hexdigest()}"

    @property
    def said(self) -> str:
        """All of it as text."""
        narrowed = "".join(f";{part}" for part in self.narrowed)
        return f"{self.scope};{text(self.objects)}{narrowed}"

    @property
    def scope(self) -> str:
        """Where it selects, as text."""
        return f"namespace {self.namespace}" if self.namespace else f"namespaces {text(self.namespaces)}"


def catalogues(name: str, table: str, selections: Callable[[Any], Iterable[Selection]]) -> tuple[Catalogue, ...]:
    """Declares what the values of a table select, for `memberships(…, name, …)`; several tables may share a name."""

    def mentions(value: Any) -> Iterator[tuple[str, Selection]]:
        for selection in selections(value):
            for anchor in _anchors(selection.objects):
                yield f"{selection.scope};{anchor}", selection

    def spaces(value: Any) -> Iterator[tuple[str, Terms]]:
        for selection in selections(value):
            if not selection.namespace:
                for anchor in _anchors(selection.namespaces):
                    yield anchor, selection.namespaces

    return Catalogue(name, table, mentions), Catalogue(f"{name}-namespaces", table, spaces)


def memberships(reader: Reader, catalogue: str, namespace: str, labels: Labels) -> tuple[Selection, ...]:
    """The selections that match an object with these labels (memoised question: objects of equal labels share it).

    `namespace` is "" for cluster-scoped objects.
    """
    scopes = [f"namespaces {text(where)}" for where in reader.query(_namespaces_terms, catalogue, namespace)]
    if namespace:
        scopes.append(f"namespace {namespace}")
    known = dict(labels)
    found: list[Selection] = []
    for scope in scopes:
        for place in _places(labels):
            for selection in reader.by(catalogue, f"{scope};{place}"):
                if satisfied(selection.objects, known):
                    found.append(selection)
    return tuple(sorted(found))


def _namespaces_terms(reader: Reader, catalogue: str, namespace: str) -> tuple[Terms, ...]:
    """The namespace selectors of a catalogue that match a namespace (memoised question); "" matches () alone."""
    value = reader.get(Namespace, namespace) if namespace else None
    known = value.metadata.all_labels() if value is not None else {}
    return tuple(
        wanted
        for place in _places(known.items())
        for wanted in reader.by(f"{catalogue}-namespaces", place)
        if not wanted or (value is not None and satisfied(wanted, known))
    )


def _anchors(wanted: Terms) -> tuple[str, ...]:
    """Where a selector is to be found: under one label that it requires, by value or else by key, or under ""."""
    required = [term for term in wanted if term.operator == "In"] or [t for t in wanted if t.operator == "Exists"]
    if not required:
        return ("",)
    key, _, values = min(required, key=lambda term: len(term.values))
    return tuple(f"{key}={value}" for value in values) if values else (key,)


def _places(labels: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Where selectors that match these labels may be found."""
    yield ""
    for key, value in labels:
        yield key
        yield f"{key}={value}"
