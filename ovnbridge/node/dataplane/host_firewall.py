"""Adds accept rules for `ovn0` and the links of VPCs to the host's firewalls (see `compile/forwarding.py`).

Chains of iptables-nft and firewalld are changed with `nft`. Legacy chains, if in use, are changed with
`iptables-legacy`. A rule's position is not enforced, so other programs may insert rules before it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change
from ovnbridge.model.kernel import HOST_CHAIN
from ovnbridge.node.dataplane.tables import Rows
from ovnbridge.node.linux import commands

_COMMENT: Final = "ovnbridge"
_WITH_MATCH: Final = f"{_COMMENT}: "
"""A rule that matches no interface has its match in the comment."""
_LEGACY: Final = {"legacy ip": ("iptables-legacy", "ip"), "legacy ip6": ("ip6tables-legacy", "ip6")}
_INTERFACES: Final = {"iifname": "-i", "oifname": "-o"}


class HostFirewall:
    """The backend for `HostChain` rows."""

    tables: Final = frozenset({HOST_CHAIN})

    async def read(self, desired: DesiredStore) -> Rows:
        """Read the desired chains that exist. Raises OSError."""
        done = await commands.complete("nft", "-j", "list", "chains")
        listed = msgspec.json.decode(done.output or b'{"nftables": []}')["nftables"]
        chains = (entry["chain"] for entry in listed if entry.get("chain"))
        existing = {(chain["family"], chain["table"], chain["name"]) for chain in chains}
        rows: Rows = {}
        for table, key in desired.row_keys():
            row = desired.row(table, key) if table == HOST_CHAIN else None
            if row is None:
                continue
            assert isinstance(key, tuple)
            if key[0] in _LEGACY:
                accepted = await _legacy_rules(*map(str, key))
            else:
                accepted = await _rules(*map(str, key)) if key in existing else None
            if accepted is not None:
                desired_rules = row.columns["accepted"]
                assert isinstance(desired_rules, frozenset)
                rows[HOST_CHAIN, key] = {"accepted": desired_rules.intersection(accepted)}
        return rows

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Insert the missing rules. Return the error of each row that failed."""
        failed: dict[RowKey, str] = {}
        for change in changes:
            row = desired.row(change.table, change.key)
            if row is None:
                continue
            before: Any = getattr(change, "before", {}).get("accepted") or frozenset()
            wanted: Any = row.columns["accepted"]
            for match in sorted(wanted - before):
                code, _, error = await commands.complete(*_insertion(change.key, match))  # type: ignore[arg-type]
                if code:
                    failed[change.table, change.key] = " ".join(error.split())[:300]
        return failed


def _insertion(key: tuple[str, str, str], match: str) -> list[str]:
    family, table, chain = key
    if family not in _LEGACY:
        comment = _COMMENT if match.startswith(tuple(_INTERFACES)) else _WITH_MATCH + match
        return ["nft", f'insert rule {family} {table} {chain} {match} counter accept comment "{comment}"']
    word, name = match.split()
    program = _LEGACY[family][0]
    interface = name.strip('"').replace("*", "+")
    return [program, "-w", "5", "-t", table, "-I", chain, _INTERFACES[word], interface, "-j", "ACCEPT"]


async def _rules(family: str, table: str, chain: str) -> list[str]:
    """Return the matches of ovnbridge's rules in an nftables chain."""
    _, output, _ = await commands.complete("nft", "-j", "list", "chain", family, table, chain)
    listed = msgspec.json.decode(output or b'{"nftables": []}')["nftables"]
    rules = [entry["rule"] for entry in listed if "rule" in entry]
    comments = (rule.get("comment", "") for rule in rules)
    others = [comment.removeprefix(_WITH_MATCH) for comment in comments if comment.startswith(_WITH_MATCH)]
    return [*others, *(_match(rule["expr"][0]) for rule in rules if rule.get("comment") == _COMMENT)]


def _match(expression: Mapping[str, Any]) -> str:
    match = expression.get("match", {})
    return f'{match["left"]["meta"]["key"]} "{match["right"]}"' if match else ""


def legacy_in_use() -> bool:
    """Return whether iptables-legacy has tables. It sends no change notifications, so it must be polled."""
    return any(_legacy_tables(family) for family in _LEGACY)


def _legacy_tables(family: str) -> list[str]:
    try:
        return Path(f"/proc/thread-self/net/{_LEGACY[family][1]}_tables_names").read_text().split()
    except OSError:
        return []


async def _legacy_rules(family: str, table: str, chain: str) -> list[str] | None:
    """Return the interface accept rules of an iptables-legacy chain, or None if its table is not in use."""
    program, _ = _LEGACY[family]
    if table not in _legacy_tables(family):
        return None
    code, output, _ = await commands.complete(program, "-w", "5", "-t", table, "-S", chain)
    if code:
        return None
    accepted = []
    for line in output.decode().splitlines():
        words = line.split()
        for name, option in _INTERFACES.items():
            if line.startswith(f"-A {chain} {option} ") and line.endswith("-j ACCEPT") and len(words) == 6:
                accepted.append(f'{name} "{words[3].replace("+", "*")}"')
    return accepted
