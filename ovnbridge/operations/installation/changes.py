"""One form for the changes of behaviour that `upgrade check` and `migrate check` look for.

A change says in words what happens to which objects, and has a function that finds them. If a unit of the controller
or of the agent makes the decision, that function asks this unit (`running.py`), so the check cannot disagree with it.

Advice begins with the narrowest remedy. If it offers a grant, it says what else that opens.
"""

from __future__ import annotations

import math
import shlex
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple, TypeVar

from ovnbridge.operations.installation.running import Running

T = TypeVar("T")


class Affected(NamedTuple):
    """An object, and the command that keeps its behaviour and opens nothing else, if there is one."""

    kind: str
    key: str
    command: str = ""


class Change(NamedTuple):
    """The texts are Markdown, because the manual's tables of an upgrade are made from them."""

    condition: str
    effect: str
    advice: str
    find: Callable[[Running], Iterable[Affected]]
    until_minor: float = math.inf
    """The last release of Kube-OVN that differs."""


def affected(found: Any, command: str = "") -> Affected:
    """Name a typed object."""
    return Affected(type(found).__name__, found.metadata.key, command)


def each(kind: type[T], applies: Callable[[T], object]) -> Callable[[Running], Iterator[Affected]]:
    """Return the function that finds the objects of a kind by their own fields."""
    return lambda running: map(affected, filter(applies, running.all(kind)))


def annotating(found: Any, key: str, value: str) -> str:
    """Return the command that annotates an object without a namespace."""
    kind = type(found).__name__.lower()
    return f"kubectl annotate --overwrite {kind} {found.metadata.name} {shlex.quote(f'{key}={value}')}"


def in_cluster(changes: Iterable[Change], running: Running, minor: int = 0) -> Iterator[tuple[Change, list[Affected]]]:
    """Yield the changes that affect a cluster, with their objects. `minor` is that of Kube-OVN's release."""
    for change in changes:
        if minor <= change.until_minor and (found := list(dict.fromkeys(change.find(running)))):
            yield change, found
