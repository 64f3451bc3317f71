"""Keeps the nftables table of one gateway pod. All functions block inside the pod, and raise OSError."""

from __future__ import annotations

from contextlib import suppress

from ovnbridge.gateway.nat import kube_ovn, ruleset
from ovnbridge.gateway.nat.ruleset import TABLE, Counters, Ruleset
from ovnbridge.node.linux import nft
from ovnbridge.node.linux.commands import SetupError, listing


class Table:
    """Writes only the difference, unless another program has changed nftables since the last write."""

    def __init__(self) -> None:
        self._written: Ruleset | None = None
        self._generation = 0

    def write(self, new: Ruleset) -> bool:
        """Make the table equal to `new` in one transaction. Return whether it was replaced."""
        generation = nft.generation()
        old = self._written if generation == self._generation else None
        self._written = None  # The content is unknown if the transaction fails.
        if old is None:
            nft.load(ruleset.replacement(new, counters()) + kube_ovn.nftables_removal())
            kube_ovn.clear_legacy_tables()
            self._generation = generation + 1
        elif script := ruleset.change(old, new):
            nft.load(script)
            self._generation = generation + 1
        self._written = new
        return old is None


def close() -> None:
    """Stop forwarding in a pod that has no table yet."""
    nft.load(ruleset.CLOSED)


def counters() -> Counters:
    """Return the counters of the EIPs. A missing set has none."""
    totals = {}
    for direction in ruleset.DIRECTIONS:
        for ip in ("ip", "ip6"):
            with suppress(SetupError):
                listed = listing("nft", "-j", f"list set {TABLE} {direction}_{ip}")["nftables"][-1]["set"]
                for item in listed.get("elem", ()):
                    counter = item["elem"].get("counter") if isinstance(item, dict) else None
                    if counter:
                        totals[direction, str(item["elem"]["val"])] = counter["packets"], counter["bytes"]
    return totals
