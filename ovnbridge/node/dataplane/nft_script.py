"""Turns changes of nftables rows into a script for `nft`. Pure."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from ovnbridge.engine.desired import DesiredStore
from ovnbridge.engine.diff import Change, Delete, Insert, Mutate, Update
from ovnbridge.model.kernel import NFT_CHAIN, NFT_COUNTER, NFT_MAP, NFT_SET, NFTABLES
from ovnbridge.model.ovn import Key
from ovnbridge.node.dataplane import nft_features

TABLE: Final = "ovnbridge"
"""The name of ovnbridge's table in the `inet` family."""

_KIND: Final = {NFT_SET: "set", NFT_MAP: "map", NFT_CHAIN: "chain", NFT_COUNTER: "counter"}
_COMMENT: Final = re.compile(r'\s+comment "([^"]*)"$')


def script(changes: Sequence[Change], desired: DesiredStore, without_reject: Collection[str] = ()) -> str:
    """Return the nft script for the changes, ordered so that each line is valid.

    `without_reject` has the hooks in which a rule must drop in place of rejecting.
    """

    def lines(of_changes: Iterable[Change]) -> Iterator[str]:
        return _lines(of_changes, lambda chain: _refuses_reject(desired, chain, without_reject))

    redefined = [change for change in changes if isinstance(change, Update) and _redefines(change)]
    if not redefined:
        return "\n".join(lines(changes))
    if not all(change.before.get("hook") for change in redefined):  # Rules may refer to it.
        return "\n".join([f"add table inet {TABLE}", f"delete table inet {TABLE}", *lines(_all_changes(desired))])
    # Nothing refers to a base chain, so the other objects can stay, with their counters and their clients' affinity.
    names = [change.key for change in redefined]
    deletions = [f"{verb} chain inet {TABLE} {name}" for name in names for verb in ("flush", "delete")]
    successors = (change for change in _all_changes(desired) if change.table == NFT_CHAIN and change.key in names)
    others = (change for change in changes if change not in redefined)
    return "\n".join([*deletions, *lines([*successors, *others])])


def _refuses_reject(desired: DesiredStore, chain: Key, hooks: Collection[str]) -> bool:
    """Return whether one of the hooks may lead to a chain. Any hook may lead to a chain that has none."""
    row = desired.row(NFT_CHAIN, chain) if hooks else None
    if row is None:
        return False
    hook = str(row.columns.get("hook") or "")
    return not hook or hook.split()[1] in hooks


def base_chain(key: str, hook: str, rules: Iterable[str]) -> str:
    """Return the commands that write a base chain which is no desired row."""
    name = f"inet {TABLE} {key}"
    lines = [f"add table inet {TABLE}", container(NFT_CHAIN, name, {"hook": hook}), f"flush chain {name}"]
    return "\n".join([*lines, *(f"add rule {name} {rule}" for rule in rules)])


def dropping_chain(key: str) -> str:
    """Return the commands that leave `drop` as a chain's only rule."""
    name = f"inet {TABLE} {key}"
    return f"add chain {name}\nflush chain {name}\nadd rule {name} drop"


def deletion(key: str) -> str:
    """Return the commands that delete a chain, whether it exists or not."""
    return "\n".join(f"{verb} chain inet {TABLE} {key}" for verb in ("add", "flush", "delete"))


def _redefines(change: Update) -> bool:
    """Return whether a change needs an object to be recreated."""
    return bool({"definition", "hook"} & change.columns.keys())


def _all_changes(desired: DesiredStore) -> Iterator[Change]:
    for table, key in desired.row_keys():
        row = desired.row(table, key) if table in NFTABLES else None
        if row is None:
            continue
        columns = dict(row.columns)
        for column, values in desired.members(table, key).items():
            if table == NFT_MAP:
                columns[column] = {str(value): values.first(value) or "" for value in values}
            else:
                columns[column] = frozenset(values)
        yield Insert(table, key, "", columns, None, "")


def _lines(changes: Iterable[Change], refuses_reject: Callable[[Key], bool]) -> Iterator[str]:
    """Yield the commands in this order: create objects, delete elements, write rules, add elements, delete objects.

    A map is deleted before the chains that it jumps to, and both after the rules that refer to them.
    """
    create: list[str] = []
    delete_elements: list[str] = []
    write_rules: list[str] = []
    add_elements: list[str] = []
    delete_sets: list[str] = []
    delete_chains: list[str] = []
    for change in changes:
        name = f"inet {TABLE} {change.key}"
        if isinstance(change, Delete):
            if change.table == NFT_CHAIN:
                write_rules.append(f"flush chain {name}")
                delete_chains.append(f"delete chain {name}")
            else:
                delete_sets.append(f"delete {_KIND[change.table]} {name}")
        elif isinstance(change, Mutate):
            if change.remove:
                removed = ", ".join(sorted(map(str, change.remove)))
                delete_elements.append(f"delete element {name} {{ {removed} }}")
            if change.add:
                add_elements.append(_elements(name, change.add))
        else:
            if isinstance(change, Insert):
                create.append(container(change.table, name, change.columns))
            if "rules" in change.columns:
                write_rules.append(f"flush chain {name}")
                rules = _rules(str(change.columns["rules"] or ""), refuses_reject(change.key))
                write_rules.extend(f"add rule {name} {rule}" for rule in rules)
            if elements := change.columns.get("elements"):
                add_elements.append(_elements(name, elements))  # type: ignore[arg-type]
    table = f"add table inet {TABLE}"
    return iter([table, *create, *delete_elements, *write_rules, *add_elements, *delete_sets, *delete_chains])


def _rules(text: str, refuses_reject: bool) -> Iterator[str]:
    """A rule that drops in place of rejecting keeps its digest, so that it reads back as the desired one."""
    rules = map(signed, text.splitlines())
    return map(nft_features.dropping, rules) if refuses_reject else rules


def container(table: str, name: str, columns: Mapping[str, Any]) -> str:
    """Return the command that creates a chain, a set, a map or a counter empty."""
    if table == NFT_COUNTER:
        return f"add counter {name}"
    if table != NFT_CHAIN:
        definition = columns["definition"]
        return f'add {_KIND[table]} {name} {{ {definition} comment "#{digest(definition)}"; }}'
    if not columns.get("hook"):
        return f"add chain {name}"
    kind, hook, priority = columns["hook"].split()
    return f"add chain {name} {{ type {kind} hook {hook} priority {priority}; policy accept; }}"


def _elements(name: str, elements: Iterable[Any]) -> str:
    if isinstance(elements, Mapping):
        texts = [f"{value} : {data}" for value, data in sorted(elements.items())]
    else:
        texts = sorted(map(str, elements))
    return f"add element {name} {{ {', '.join(texts)} }}"


def digest(text: str) -> str:
    """Return the digest that identifies a text in a comment."""
    return hashlib.blake2b(text.encode(), digest_size=5).hexdigest()


def signed(rule: str) -> str:
    """Return the rule with its digest appended to its comment."""
    comment = _COMMENT.search(rule)
    words = f"{comment[1]} " if comment else ""
    return f'{_COMMENT.sub("", rule)} comment "{words}#{digest(rule)}"'
