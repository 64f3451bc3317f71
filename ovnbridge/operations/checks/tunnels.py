"""The doctor's check of the settings that make each node's tunnel fast."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.model.tunnel import NOTRACK, OFFLOAD, RECORD, SETTINGS, record_of
from ovnbridge.operations.findings import Facts, Finding

_COSTS: Final = {
    OFFLOAD: "the tunnel's offload is off, which slows streams between nodes several times",
    NOTRACK: "conntrack tracks the tunnel, which triples the entries of each connection between nodes",
}
_UNTESTED: Final = "no other node has answered a test on TCP port 10670 of its join address"


def slow_tunnels(facts: Facts) -> Iterator[Finding]:
    """Report each setting that is off, with its reason. Nodes with the same reason share a finding."""
    nodes: dict[tuple[str, str], list[str]] = {}
    for name, node in sorted(facts.all("Node").items()):
        record = record_of(node)
        has_tunnel = bool(record.host) and len(facts.all("Node")) > 1
        untested = dict.fromkeys(
            (setting for setting in SETTINGS if has_tunnel and setting not in record.on), _UNTESTED
        )
        for setting, reason in {**untested, **record.off}.items():
            nodes.setdefault((setting, reason), []).append(f"Node {name}")
    for (setting, reason), subjects in nodes.items():
        if setting in _COSTS:
            value = f"ovnbridge.tunnel{setting.capitalize()}"
            action = f"remove the cause, and then the Node's annotation {RECORD}; or set the chart's {value}"
            yield Finding("tunnel-slow", "note", tuple(subjects), f"{_COSTS[setting]}: {reason}", action)
