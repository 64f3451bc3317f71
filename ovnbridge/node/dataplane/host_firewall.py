"""One accept in each chain of the host's firewalls that may drop what passes `ovn0` (see `compile/forwarding.py`).

Fed by `keeper` with changes of `HostChain` rows. Chains of iptables-nft and firewalld are changed through `nft`, those
of the old kernel interface through `iptables-legacy`, if they are in use. A rule of ours may stand anywhere in its
chain: who adds others before it is not fought.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change
from ovnbridge.model.kernel import HOST_CHAIN
from ovnbridge.node.dataplane.tables import Rows

_COMMENT: Final = "ovnbridge"
_LEGACY: Final = {"legacy ip": ("iptables-legacy", "ip"), "legacy ip6": ("ip6tables-legacy", "ip6")}
_INTERFACES: Final = {"iifname": "-i", "oifname": "-o"}


class HostFirewall:
    """See the module's docstring; a `Facility`."""

    tables: Final = frozenset({HOST_CHAIN})

    async def read(self, desired: DesiredStore) -> Rows:
        """Chains that exist and that something is wanted of. Raises OSError."""
        listed = msgspec.json.decode((await _run("nft", "-j", "list", "chains"))[1] or b'{"nftables": []}')["nftables"]
        there = {(c["family"], c["table"], c["name"]) for entry in listed if (c := entry.get("chain"))}
        rows: Rows = {}
        for table, key in desired.row_keys():
            row = desired.row(table, key) if table == HOST_CHAIN else None
            if row is None:
                continue
            assert isinstance(key, tuple)
            if key[0] in _LEGACY:
                found = await _legacy_rules(*map(str, key))
            else:
                found = await _rules(*map(str, key)) if key in there else None
            if found is not None:
                rows[HOST_CHAIN, key] = {"accepted": frozenset(found) & row.columns["accepted"]}  # type: ignore[operator]
        return rows

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Add what is missing. Returns what was refused, and why."""
        refused: dict[RowKey, str] = {}
        for change in changes:
            row = desired.row(change.table, change.key)
            if row is None:
                continue
            before: Any = getattr(change, "before", {}).get("accepted") or frozenset()
            wanted: Any = row.columns["accepted"]
            for match in sorted(wanted - before):
                code, _, error = await _run(*_insertion(change.key, match))  # type: ignore[arg-type]
                if code:
                    refused[change.table, change.key] = " ".join(error.split())[:300]
        return refused


def _insertion(key: tuple[str, str, str], match: str) -> list[str]:
    family, table, chain = key
    if family not in _LEGACY:
        return ["nft", f'insert rule {family} {table} {chain} {match} counter accept comment "{_COMMENT}"']
    word, name = match.split()
    program = _LEGACY[family][0]
    interface = name.strip('"')
    return [program, "-w", "5", "-t", table, "-I", chain, _INTERFACES[word], interface, "-j", "ACCEPT"]


async def _rules(family: str, table: str, chain: str) -> list[str]:
    """What our rules in a chain match."""
    _, output, _ = await _run("nft", "-j", "list", "chain", family, table, chain)
    listed = msgspec.json.decode(output or b'{"nftables": []}')["nftables"]
    rules = [entry["rule"] for entry in listed if "rule" in entry]
    return [_match(rule["expr"][0]) for rule in rules if rule.get("comment") == _COMMENT]


def _match(expression: Mapping[str, Any]) -> str:
    match = expression.get("match", {})
    return f'{match["left"]["meta"]["key"]} "{match["right"]}"' if match else ""


def legacy_in_use() -> bool:
    """Whether somebody uses the old kernel interface, which tells nobody of changes."""
    return any(_legacy_tables(family) for family in _LEGACY)


def _legacy_tables(family: str) -> list[str]:
    try:
        return Path(f"/proc/thread-self/net/{_LEGACY[family][1]}_tables_names").read_text().split()
    except OSError:
        return []


async def _legacy_rules(family: str, table: str, chain: str) -> list[str] | None:
    """The same of a chain of the old kernel interface; None while its table is not in use."""
    program, _ = _LEGACY[family]
    if table not in _legacy_tables(family):
        return None
    code, output, _ = await _run(program, "-w", "5", "-t", table, "-S", chain)
    lines = output.decode().splitlines()
    found = [
        f'{name} "{line.split()[3]}"'
        for line in lines
        for name, option in _INTERFACES.items()
        if line.startswith(f"-A {chain} {option} ") and line.endswith("-j ACCEPT") and len(line.split()) == 6
    ]
    return None if code else found


async def _run(*command: str) -> tuple[int, bytes, str]:
    process = await asyncio.create_subprocess_exec(
        *command, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE
    )
    output, error = await process.communicate()
    return process.returncode or 0, output, error.decode(errors="replace")
