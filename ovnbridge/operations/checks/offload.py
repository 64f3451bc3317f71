"""Counts the datapath flows that a node's NIC forwards, and says why it does not forward the others."""

from __future__ import annotations

import re
from collections import Counter
from typing import Final

OFFLOADED: Final = "forwarded by the NIC"
_IN_SOFTWARE: Final = "in TC but not in the NIC: a port is no representor, or the NIC lacks the match or action"
_BY_ACTION: Final = (
    ("sample(", "not in TC: they sample for flow records"),
    ("userspace(", "not in TC: ovs-vswitchd or ovn-controller handles their packets"),
    ("hash(", "not in TC: they choose a backend or a next hop"),
    ("check_pkt_len(", "not in TC: they check the packet's size"),
)
"""Actions of the datapath that can keep a flow out of TC."""
_RECIRCULATED: Final = "not in TC: they follow a recirculation, for which the kernel needs CONFIG_NET_TC_SKB_EXT"
_OTHER: Final = "not in TC: it lacks one of their matches or actions"


def count(dump: str) -> dict[str, int]:
    """Return the number of flows for each outcome. `dump` is the output of `ovs-appctl dpctl/dump-flows -m`."""
    outcomes = Counter(_outcome(line) for line in dump.splitlines() if "actions:" in line)
    return dict(outcomes.most_common())


def _outcome(flow: str) -> str:
    match, _, actions = flow.partition("actions:")
    if "offloaded:yes" in match:
        return OFFLOADED
    if "dp:tc" in match:
        return _IN_SOFTWARE
    for action, reason in _BY_ACTION:
        if re.search(rf"\b{re.escape(action)}", actions):
            return reason
    return _OTHER if "recirc_id(0)" in match else _RECIRCULATED


def summary(counts: dict[str, int]) -> str:
    """Return the counts as one sentence."""
    head = f"the NIC forwards {counts.get(OFFLOADED, 0)} of {sum(counts.values())} datapath flows"
    others = (f"{number} are {reason}" for reason, number in counts.items() if reason != OFFLOADED)
    return "; ".join((head, *others))
