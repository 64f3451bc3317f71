"""Reads and changes the tables of the host's firewalls, in one form for nftables and for iptables-legacy.

Tables of iptables-nft and firewalld are changed with `nft`, by rules that `iptables` can still list. The family of a
legacy table is `legacy ip` or `legacy ip6`. ovnbridge's rules have nft's syntax: `iifname "ovn0" accept`.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from ovnbridge.node.dataplane.nftables import element_of
from ovnbridge.node.linux import commands

OWN_CHAIN: Final = "OVNBRIDGE-FORWARD"
COMMENT: Final = "ovnbridge"
_WITH_MATCH: Final = f"{COMMENT}: "
"""A rule that matches something other than an interface has its match in the comment."""
_LEGACY: Final = {"legacy ip": ("iptables-legacy", "ip"), "legacy ip6": ("ip6tables-legacy", "ip6")}
_INTERFACES: Final = {"iifname": "-i", "oifname": "-o"}
_TARGETS: Final = {"accept": "ACCEPT", "return": "RETURN", f"jump {OWN_CHAIN}": OWN_CHAIN}
_POD_LINKS: Final = "ovn"


class HostRule(NamedTuple):
    """What matters of a rule."""

    identity: str
    """Its handle, or its arguments in a legacy table."""
    own: str = ""
    """Its text, if it is ovnbridge's."""
    target: str = ""
    """The chain to which it leads."""
    closes: tuple[str, ...] = ()
    """The matches of the destinations that it drops or rejects."""


class Edit(NamedTuple):
    """A change of one chain. `own_chain` has the new rules of `OWN_CHAIN`, if any."""

    chain: str
    removed: Sequence[HostRule] = ()
    first: Sequence[str] = ()
    last: Sequence[str] = ()
    own_chain: Sequence[str] = ()


Chains: TypeAlias = Mapping[str, list[HostRule]]


async def read(tables: Collection[tuple[str, str]]) -> dict[tuple[str, str], Chains]:
    """Return the chains of those tables that exist, by family and name. Raises OSError."""
    listed = (entry.get("table") for entry in await _listing("tables"))
    existing = {(table["family"], table["name"]) for table in listed if table}
    found: dict[tuple[str, str], Chains] = {}
    for family, table in tables:
        if (family, table) in existing:
            found[family, table] = _chains(await _listing("table", family, table))
        elif family in _LEGACY and table in _legacy_tables(family):
            done = await commands.complete(_LEGACY[family][0], "-w", "5", "-t", table, "-S")
            found[family, table] = _legacy_chains(done.output.decode(), _LEGACY[family][1])
    return found


async def write(family: str, table: str, edit: Edit) -> str:
    """Apply a change in one transaction. Return the error, or ""."""
    if family in _LEGACY:
        command = (f"{_LEGACY[family][0]}-restore", "--noflush", "--wait", "5")
        lines = [f"*{table}", *_legacy_lines(edit), "COMMIT", ""]
    else:
        command = ("nft", "-f", "-")  # type: ignore[assignment]
        lines = list(_lines(f"{family} {table}", edit))
    code, _, error = await commands.complete(*command, stdin="\n".join(lines))
    return " ".join(error.split())[:300] if code else ""


# ---- nftables


async def _listing(*what: str) -> list[dict[str, Any]]:
    done = await commands.complete("nft", "--terse", "-j", "list", *what)
    return list(msgspec.json.decode(done.output or b'{"nftables": []}')["nftables"])


def _chains(listing: list[dict[str, Any]]) -> Chains:
    chains: dict[str, list[HostRule]] = {entry["chain"]["name"]: [] for entry in listing if "chain" in entry}
    for rule in (entry["rule"] for entry in listing if "rule" in entry):
        chains[rule["chain"]].append(_rule(rule))
    return chains


def _rule(rule: Mapping[str, Any]) -> HostRule:
    handle = str(rule["handle"])
    matches = [part["match"] for part in rule["expr"] if "match" in part]
    statement: Mapping[str, Any] = rule["expr"][-1] if rule["expr"] else {"": None}
    ((verdict, argument),) = statement.items()
    target = argument["target"] if verdict in ("jump", "goto") else ""
    comment = rule.get("comment", "")
    if comment == COMMENT or comment.startswith(_WITH_MATCH):
        interfaces = (f'{match["left"]["meta"]["key"]} "{match["right"]}"' for match in matches)
        match_text = comment.removeprefix(_WITH_MATCH) if comment != COMMENT else next(interfaces, "")
        return HostRule(handle, own=" ".join(filter(None, (match_text, verdict, target))))
    drops = verdict in ("drop", "reject") or (verdict == "xt" and (argument or {}).get("name") == "REJECT")
    if not drops or any(map(_is_of_another_link, matches)):
        return HostRule(handle, target=target)
    return HostRule(handle, closes=tuple(text for match in matches for text in _destinations(match)))


def _is_of_another_link(match: Mapping[str, Any]) -> bool:
    is_input_link = match["left"] in ({"meta": {"key": "iifname"}}, {"meta": {"key": "iif"}})
    return is_input_link and match["op"] == "==" and _POD_LINKS not in str(match["right"])


def _destinations(match: Mapping[str, Any]) -> Iterator[str]:
    field = match["left"].get("payload", {}) if isinstance(match["left"], dict) else {}
    if field.get("field") == "daddr" and field.get("protocol") in ("ip", "ip6") and match["op"] == "==":
        right = match["right"]
        values = right["set"] if isinstance(right, dict) and "set" in right else [right]
        yield from (f"{field['protocol']} daddr {element_of(value)}" for value in values)


def _lines(table: str, edit: Edit) -> Iterator[str]:
    if edit.own_chain:
        yield f"add chain {table} {OWN_CHAIN}"
        yield f"flush chain {table} {OWN_CHAIN}"
        yield from (f"add rule {table} {OWN_CHAIN} {_commented(text)}" for text in edit.own_chain)
    yield from (f"delete rule {table} {edit.chain} handle {rule.identity}" for rule in edit.removed)
    yield from (f"insert rule {table} {edit.chain} {_commented(text)}" for text in edit.first)
    yield from (f"add rule {table} {edit.chain} {_commented(text)}" for text in edit.last)


def _commented(text: str) -> str:
    match, verdict = _parts(text)
    comment = COMMENT if not match or match.startswith(tuple(_INTERFACES)) else _WITH_MATCH + match
    return f'{match} counter {verdict} comment "{comment}"'


def _parts(text: str) -> tuple[str, str]:
    verdict = next(verdict for verdict in _TARGETS if text.endswith(verdict))
    return text.removesuffix(verdict).strip(), verdict


# ---- iptables-legacy


def legacy_in_use() -> bool:
    """Return whether iptables-legacy has tables. It sends no change notifications, so it must be polled."""
    return any(_legacy_tables(family) for family in _LEGACY)


def _legacy_tables(family: str) -> list[str]:
    try:
        return Path(f"/proc/thread-self/net/{_LEGACY[family][1]}_tables_names").read_text().split()
    except OSError:
        return []


def _legacy_chains(listing: str, word: str) -> Chains:
    chains: dict[str, list[HostRule]] = {}
    for line in listing.splitlines():
        command, name, *arguments = line.split(" ", 2)
        rules = chains.setdefault(name, [])
        if command == "-A" and arguments:
            rules.append(_legacy_rule(arguments[0], word, is_in_own_chain=name == OWN_CHAIN))
    return chains


def _legacy_rule(arguments: str, word: str, *, is_in_own_chain: bool) -> HostRule:
    """These rules have no comment, so an accept for nothing but a link of pods counts as ovnbridge's."""
    words = shlex.split(arguments)
    positive = ((option, value) for before, (option, value) in zip(["", *words], pairwise(words)) if before != "!")
    options = dict(positive)
    target = options.get("-j") or options.get("-g", "")
    destination = f"{word} daddr {options['-d']}" if "-d" in options else ""
    links = [
        f'{name} "{options[option].replace("+", "*")}"' for name, option in _INTERFACES.items() if option in options
    ]
    if target == OWN_CHAIN:
        return HostRule(arguments, own=f"jump {OWN_CHAIN}")
    if target == "RETURN" and is_in_own_chain:
        return HostRule(arguments, own=f"{destination} return")
    if target == "ACCEPT" and len(words) == 4 and links and words[1].startswith(_POD_LINKS):
        return HostRule(arguments, own=f"{links[0]} accept")
    closes = destination and target in ("DROP", "REJECT") and options.get("-i", _POD_LINKS).startswith(_POD_LINKS)
    return HostRule(arguments, target=target, closes=(destination,) if closes else ())


def _legacy_lines(edit: Edit) -> Iterator[str]:
    if edit.own_chain:
        yield f":{OWN_CHAIN} - [0:0]"
        yield from (f"-A {OWN_CHAIN} {_legacy_arguments(text)}" for text in edit.own_chain)
    yield from (f"-D {edit.chain} {rule.identity}" for rule in edit.removed)
    yield from (f"-I {edit.chain} {_legacy_arguments(text)}" for text in edit.first)
    yield from (f"-A {edit.chain} {_legacy_arguments(text)}" for text in edit.last)


def _legacy_arguments(text: str) -> str:
    match, verdict = _parts(text)
    if not match:
        return f"-j {_TARGETS[verdict]}"
    kind, _, value = match.rpartition(" ")
    value = value.strip('"').replace("*", "+")
    return f"{_INTERFACES.get(kind, '-d')} {value} -j {_TARGETS[verdict]}"


def legacy_removals() -> Iterator[list[str]]:
    """Yield the commands that remove ovnbridge's rules from the legacy tables. Blocking. Raises OSError."""
    for family, (program, word) in _LEGACY.items():
        if "filter" not in _legacy_tables(family):
            continue
        command = [program, "-w", "5"]
        chains = _legacy_chains(commands.run(*command, "-S"), word)
        for name, rules in chains.items():
            yield from ([*command, "-D", name, *rule.identity.split()] for rule in rules if rule.own)
        if OWN_CHAIN in chains:
            yield [*command, "-X", OWN_CHAIN]
