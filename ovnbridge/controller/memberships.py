"""Adds a new port to its port groups and address sets in the transaction that creates the port.

With separate transactions, a new pod could briefly send traffic before its policies apply, or be blocked by its peers'
policies. `state.py` applies this to the changes that it gives the committer.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator
from typing import Any, Final

import msgspec

from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.diff import Change, Insert, Mutate
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.items import Member
from ovnbridge.model.ovn import Atom, Key, Ref
from ovnbridge.ovsdb.replica import Replica

_ADDRESSES: Final = "Address_Set"


class Memberships:
    """Looks up the port groups and address sets that a desired row should be a member of."""

    def __init__(self, engine: Engine, replica: Replica) -> None:
        self._engine = engine
        self._replica = replica

    def lacking(self, table: str, key: Key) -> Iterator[Member]:
        """Yield the memberships that an existing row lacks. They could not be written before the row existed."""
        for member in self._of(table, key):
            found = self._replica.find(member.table, member.key)
            if found is not None and self._atom(member) not in (found.columns.get(member.column) or ()):
                yield member

    def with_port(self, changes: list[Change]) -> list[Change]:
        """Return a port's changes, with its memberships added if the port is being inserted."""
        made = [change for change in changes if isinstance(change, Insert)]
        return [*changes, *(addition for port in made for addition in self._additions(port.table, port.key))]

    def companions(self, table: str, key: Key, most: int) -> Iterable[RowKey]:
        """Return the other rows in a port's first set, so that one transaction can update the set for all of them.

        Return nothing if the set has more than `most` rows, because most of those are probably up to date.
        """
        if table != "Logical_Switch_Port" or (first := next(iter(self._of(table, key)), None)) is None:
            return ()
        values = self._engine.desired.members(first.table, first.key)[first.column]
        if len(values) > most:
            return ()
        return ((value.table, value.key) for value in list(values) if isinstance(value, Ref))

    def there(self, members: set[tuple[str, Atom]]) -> set[tuple[str, Atom]]:
        """Return a port group's members, as (column, value), without the ports that are not inserted yet."""
        return {member for member in members if not self._is_pending(member[1])}

    def without_coming(self, changes: Iterable[Change]) -> Iterator[Change]:
        """Yield a port group's changes without the ports that are not inserted yet."""
        for change in changes:
            if isinstance(change, Mutate):
                add = frozenset(value for value in change.add if not self._is_pending(value))
                if add or change.remove:
                    yield msgspec.structs.replace(change, add=add)
            elif isinstance(change, Insert) and isinstance(ports := change.columns.get("ports"), frozenset):
                there = frozenset(port for port in ports if not self._is_pending(port))
                yield msgspec.structs.replace(change, columns={**change.columns, "ports": there})
            else:
                yield change

    def _of(self, table: str, key: Key) -> Iterator[Member]:
        """Yield a port's memberships in port groups. A Service or a gateway may want one as well as the port's pod."""
        return self._engine.desired.memberships(Ref(table, key))

    def _addresses(self, table: str, key: Key) -> Iterator[Member]:
        """Yield the members of address sets that the units of a port's source object yield."""
        owner = self._engine.desired.row_owner(table, key)
        if owner is None:
            return
        for unit in self._engine.beside(owner):
            for item in self._engine.desired.snapshot_of(unit):
                if isinstance(item, Member) and item.table == _ADDRESSES and item.entry is None:
                    yield item

    def _additions(self, table: str, key: Key) -> Iterator[Mutate]:
        """Yield the mutations that add a new port to the sets that exist or are desired."""
        for member in itertools.chain(self._of(table, key), self._addresses(table, key)):
            uuid = self._replica.existing(Ref(member.table, member.key))
            if uuid is None and self._engine.desired.row(member.table, member.key) is None:
                continue  # The set neither exists nor is desired.
            uuid = uuid or self._replica.derived(member.table, member.key)
            yield Mutate(member.table, member.key, uuid, member.column, frozenset((member.value,)), frozenset())

    def _atom(self, member: Member) -> Any:
        return self._replica.uuid_of(member.value) if isinstance(member.value, Ref) else member.value

    def _is_pending(self, value: Any) -> bool:
        """Return whether a value refers to a desired row that does not exist yet."""
        if not isinstance(value, Ref) or self._replica.existing(value) is not None:
            return False
        return self._engine.desired.row(value.table, value.key) is not None
