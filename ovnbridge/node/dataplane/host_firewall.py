"""Adds accept rules for `ovn0` and the links of VPCs to the host's firewalls (see `compile/forwarding.py`).

The rules come first in a chain, because a firewall may end with a rule that drops everything. But a host can also close
a destination to all that it forwards, as Azure's images do with the WireServer. An accept must not override that.

So the rules of a forwarding chain are in a chain of their own, `OWN_CHAIN`. It leaves each destination that the host
drops somewhere to the host's own rules. For example, with `-d 168.63.129.16 -p tcp -j DROP` in `FORWARD`:

    -A FORWARD -j OVNBRIDGE-FORWARD
    -A FORWARD -d 168.63.129.16 -p tcp -j DROP
    -A FORWARD -i ovn0 -j ACCEPT                     what the host has not dropped, whatever the chain's policy is
    -A OVNBRIDGE-FORWARD -o ovn0 -j ACCEPT
    -A OVNBRIDGE-FORWARD -d 168.63.129.16 -j RETURN
    -A OVNBRIDGE-FORWARD -i ovn0 -j ACCEPT

Other programs may insert rules before the first one. `host_tables.py` reads and writes the tables.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final, cast

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change
from ovnbridge.former import former_names
from ovnbridge.model.kernel import HOST_CHAIN
from ovnbridge.node.dataplane import host_tables
from ovnbridge.node.dataplane.host_tables import OWN_CHAIN, Chains, Edit, HostRule
from ovnbridge.node.dataplane.tables import Rows, wanted_rows

_OF_KUBE_PROXY: Final = "KUBE-"
_Key = tuple[str, str, str]


class HostFirewall:
    """The backend for `HostChain` rows."""

    tables: Final = frozenset({HOST_CHAIN})

    def __init__(self) -> None:
        self.watched: frozenset[str] = frozenset()
        """The chains to which the forwarding chains lead. A change in one of them can close a destination."""

    async def read(self, desired: DesiredStore) -> Rows:
        """Read the desired chains that exist. One whose rules must change accepts nothing. Raises OSError."""
        wanted = cast(dict[_Key, Mapping[str, frozenset[str]]], wanted_rows(desired, HOST_CHAIN))
        tables = await host_tables.read({key[:2] for key in wanted})
        rows: Rows = {}
        watched = {OWN_CHAIN}
        for key, columns in wanted.items():
            chains = tables.get(key[:2], {})
            if key[2] in chains:
                is_right = _edit(chains, key[2], columns["accepted"]) is None
                rows[HOST_CHAIN, key] = {"accepted": columns["accepted"] if is_right else frozenset()}
                watched.update(_reached(chains, [key[2]]) if _forwards(key[2]) else ())
        self.watched = frozenset(watched)
        return rows

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Write the rules. Return the error of each row that failed."""
        failed: dict[RowKey, str] = {}
        for change in changes:
            row = desired.row(change.table, change.key)
            if row is None:
                continue
            family, table, name = cast(_Key, change.key)
            chains = (await host_tables.read({(family, table)})).get((family, table), {})
            edit = _edit(chains, name, cast(frozenset[str], row.columns["accepted"])) if name in chains else None
            if edit is not None and (error := await host_tables.write(family, table, edit)):
                failed[change.table, change.key] = error
        return failed


def _forwards(chain: str) -> bool:
    return chain.endswith("FORWARD")


def _edit(chains: Chains, name: str, accepted: Collection[str]) -> Edit | None:
    """Return the change that a chain needs, or None."""
    present = [rule for rule in chains[name] if rule.own]
    accepts = [f"{match} accept" for match in sorted(accepted)]
    if not _forwards(name):
        missing = [text for text in accepts if text not in {rule.own for rule in present}]
        return Edit(name, first=missing) if missing else None
    closed = sorted(set(_closed_destinations(chains, _reached(chains, [name]))))
    to_pods = [text for text in accepts if text.startswith("oifname")]
    from_pods = [text for text in accepts if text not in to_pods]
    own_chain = [*to_pods, *(f"{destination} return" for destination in closed), *from_pods]
    edit = Edit(name, present, [f"jump {OWN_CHAIN}"], from_pods if closed else [], own_chain)
    is_right = (
        [rule.own for rule in present] == [*edit.first, *edit.last]
        and [rule.own for rule in chains.get(OWN_CHAIN, ())] == own_chain
        and not (closed and _closes_after(chains, name, present[1]))
    )
    return None if is_right else edit


def _closes_after(chains: Chains, name: str, accept: HostRule) -> bool:
    later = chains[name][chains[name].index(accept) :]
    below = _reached(chains, [rule.target for rule in later])
    return any(rule.closes for rule in later) or any(_closed_destinations(chains, below))


def _closed_destinations(chains: Chains, names: Collection[str]) -> Iterator[str]:
    return (destination for name in names for rule in chains[name] for destination in rule.closes)


def _reached(chains: Chains, starts: list[str]) -> set[str]:
    """Return the host's own chains to which these lead. kube-proxy rejects each Service without endpoints."""
    reached: set[str] = set()
    while starts:
        name = starts.pop()
        if name in chains and name not in reached and name != OWN_CHAIN and not name.startswith(_OF_KUBE_PROXY):
            reached.add(name)
            starts += (rule.target for rule in chains[name])
    return reached


former_names(__name__, legacy_in_use="ovnbridge.node.dataplane.host_tables:legacy_in_use")
