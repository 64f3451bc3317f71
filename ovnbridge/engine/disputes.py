"""Decides who keeps a named row for which the units of several objects yield different versions.

Many names are joined from the names of users' objects, so two objects can arrive at one. The version that the database
already has stays. If it has none of them, the oldest object's version is written. Neither depends on the order of
evaluation, so a restart changes nothing. Every other object gets a Warning event that names the owner.

For example, the U2O Subnets `a-b` and `a.b` both need the address set `a.b.u2o_exclude_ip.ip4`. The one that has the
set keeps it, and the other one gets the event.

This rule covers every feature. `compile/row_names.py` finds most such names before a unit runs, and rejects the object.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, Generic, NamedTuple, TypeVar

from ovnbridge.engine.items import Event, Row
from ovnbridge.model.ovn import Key

U = TypeVar("U", bound=tuple[str, str])

NAME_IN_USE: Final = "NameInUse"
"""Reason of the event for an object that needs a name which another object has."""


class Origin(NamedTuple):
    """The World value that a unit runs for. `created` is "" unless it is a Kubernetes object."""

    created: str
    kind: str
    key: str


class Disputes(Generic[U]):
    """The owners of the rows that have different versions."""

    def __init__(self, origin: Callable[[U], Origin]) -> None:
        self.is_written: Callable[[Row], bool] = lambda _: False
        """Returns whether the database has this version of a row. The owner of the replica sets it."""
        self.owners: dict[tuple[str, Key], U] = {}
        self.events: dict[tuple[str, str], list[Event]] = {}
        """The events of the objects that did not get a row, by kind and key, as of the last `report`."""
        self._origin = origin
        self._rivals: dict[tuple[str, Key], list[U]] = {}
        self._is_reported = True

    def decide(self, row: tuple[str, Key], versions: Mapping[U, Row]) -> None:
        """Choose the owner of a row, or forget the row if its versions are equal."""
        self._is_reported = False
        first = next(iter(versions.values()), None)
        if all(version == first for version in versions.values()):
            self.owners.pop(row, None)
            self._rivals.pop(row, None)
            return
        owner = min(versions, key=lambda unit: (not self.is_written(versions[unit]), self._origin(unit).created, unit))
        self.owners[row] = owner
        self._rivals[row] = sorted(unit for unit, version in versions.items() if version != versions[owner])

    def report(self) -> list[tuple[str, str]]:
        """Update `events`, and return the objects whose events changed.

        Call this only when every unit is current. Until then, two units can have a row that one hands to the other.
        """
        if self._is_reported:
            return []
        self._is_reported = True
        before, self.events = self.events, {}
        for (table, name), rivals in self._rivals.items():
            owner = self._origin(self.owners[table, name])
            user = f"{owner.kind} {owner.key}" if owner.created else "the cluster's own configuration"
            message = f"the name {name} in table {table} is already used by {user}: choose another name for this object"
            for rival in dict.fromkeys(map(self._origin, rivals)):
                if rival.created and rival != owner:
                    event = Event(rival.kind, rival.key, "Warning", NAME_IN_USE, message)
                    self.events.setdefault((rival.kind, rival.key), []).append(event)
        return [key for key in {**before, **self.events} if before.get(key) != self.events.get(key)]
