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
    every: list[tuple[str, str, tuple[str, ...]]]
    every = [("In", key, (value,)) for key, value in (selector.match_labels or {}).items()]
    every += [(r.operator, r.key, tuple(r.values or ())) for r in selector.match_expressions or ()]
    for operator, key, values in every:
        if operator == "In":
            allowed[key] = allowed.get(key, set(values)) & set(values)
        elif operator == "NotIn":
            excluded.setdefault(key, set()).update(values)
        elif operator in ("Exists", "DoesNotExist"):
            if present.setdefault(key, operator == "Exists") != (operator == "Exists"):
                return NOTHING
        else:
            return NOTHING
    found: list[Term] = []
    for key in sorted({*allowed, *excluded, *present}):
        if key in allowed:
            left = tuple(sorted(allowed[key] - excluded.get(key, set())))
            if not left or present.get(key) is False:
                return NOTHING
            found.append(Term(key, "In", left))
        elif present.get(key) is False:
            found.append(Term(key, "DoesNotExist"))
        else:
            if present.get(key):
                found.append(Term(key, "Exists"))
            if excluded.get(key):
                found.append(Term(key, "NotIn", tuple(sorted(excluded[key]))))
    return tuple(found)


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
