"""Normalises and evaluates label selectors (metav1.LabelSelector)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol, TypeAlias


class Requirement(Protocol):
    """One `matchExpressions` entry."""

    @property
    def key(self) -> str: ...
    @property
    def operator(self) -> str: ...
    @property
    def values(self) -> Sequence[str] | None: ...


class Selector(Protocol):
    """A label selector of a built-in kind or of a CRD."""

    @property
    def match_labels(self) -> Mapping[str, str] | None: ...
    @property
    def match_expressions(self) -> Sequence[Requirement] | None: ...


class Term(NamedTuple):
    """One requirement in canonical form; `values` are sorted."""

    key: str
    operator: str
    values: tuple[str, ...] = ()


Terms: TypeAlias = tuple[Term, ...]
"""A selector in canonical form: sorted, with at most one positive and one negative term per key. () selects all."""

NOTHING: Terms = (Term("", "In"),)


def terms(selector: Selector) -> Terms:
    """Return a selector's canonical form, which is equal for equivalent selectors.

    A selector with contradictory requirements or an unknown operator becomes `NOTHING`.
    """
    allowed: dict[str, set[str]] = {}
    excluded: dict[str, set[str]] = {}
    present: dict[str, bool] = {}
    """Whether each key must exist (True) or must not exist (False)."""
    requirements: list[tuple[str, str, tuple[str, ...]]]
    requirements = [("In", key, (value,)) for key, value in (selector.match_labels or {}).items()]
    requirements += [(r.operator, r.key, tuple(r.values or ())) for r in selector.match_expressions or ()]
    for operator, key, values in requirements:
        if operator == "In":
            allowed[key] = allowed.get(key, set(values)) & set(values)
        elif operator == "NotIn":
            excluded.setdefault(key, set()).update(values)
        elif operator in ("Exists", "DoesNotExist"):
            if present.setdefault(key, operator == "Exists") != (operator == "Exists"):
                return NOTHING
        else:
            return NOTHING
    canonical: list[Term] = []
    for key in sorted({*allowed, *excluded, *present}):
        key_terms = _terms_of_key(key, allowed.get(key), excluded.get(key, set()), present.get(key))
        if key_terms is None:
            return NOTHING
        canonical += key_terms
    return tuple(canonical)


def _terms_of_key(key: str, allowed: set[str] | None, excluded: set[str], must_exist: bool | None) -> list[Term] | None:
    """Return the terms for all requirements of one key, or None if they contradict each other."""
    if allowed is not None:
        values = tuple(sorted(allowed - excluded))
        return [Term(key, "In", values)] if values and must_exist is not False else None
    if must_exist is False:
        return [Term(key, "DoesNotExist")]
    key_terms = [Term(key, "Exists")] if must_exist else []
    if excluded:
        key_terms.append(Term(key, "NotIn", tuple(sorted(excluded))))
    return key_terms


def matches(selector: Selector, labels: Mapping[str, str]) -> bool:
    """Return whether labels match a selector. An empty selector matches all, and an unknown operator nothing."""
    return satisfied(terms(selector), labels)


def satisfied(wanted: Terms, labels: Mapping[str, str]) -> bool:
    """Return whether labels satisfy all terms."""
    for key, operator, values in wanted:
        value = labels.get(key)
        if operator == "In":
            if value is None or value not in values:
                return False
        elif operator == "NotIn":
            if value in values:
                return False
        elif (value is not None) != (operator == "Exists"):
            return False
    return True
