"""Limits the packets of a VPC that the kernel datapath passes up to ovs-vswitchd.

**The problem.** An ARP request is such an upcall, and so is the first packet to a new destination. Open vSwitch has one
queue for all ports, and its meters apply only after that queue. So the limit must be on the pods' veth. But there, a
server's answers to many clients look like new destinations too, although they cause no upcall.

**The invariant.** ARP always has the limit. New destinations have it only while the datapath has counted too many
upcalls of that VPC, and for `CALM_SECONDS` after that.

**Example.** A pod scans ports at 20,000 a second, with a limit of 2,000. After a second, its VPC's chain lets only
2,000 packets a second through that have no recent destination. Other VPCs' chains stay as they were.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from ovnbridge.node.compile.families import BOTH
from ovnbridge.node.dataplane.nft_script import TABLE, digest
from ovnbridge.node.ovs import appctl

CALM_SECONDS: Final = 10
"""The time for which Open vSwitch keeps an idle flow."""
_PORT: Final = re.compile(r"^  port \d+: (\S+).*\n(?:    .*\n)*?    UPCALL packets:(\d+) errors:(\d+)", re.MULTILINE)
_MISSED: Final = re.compile(r"missed:(\d+)")
_BURST_SECONDS: Final = 0.1
_PRIORITY: Final = -400
WHOLE_NODE: Final = ""
"""The key of the datapath's own count."""


class Throttle(NamedTuple):
    """The limit of one VPC, for these links."""

    rate: int
    links: Sequence[str]
    limits_destinations: bool


def counter_name(vpc: str) -> str:
    """Return the name of the counter of a VPC's dropped packets. A Vpc's own name can be too long."""
    return f"upcalls.{digest(vpc)}"


def script(throttles: Mapping[str, Throttle]) -> str:
    """Return the commands that replace the table. It has the family netdev, because `inet` does not see ARP."""
    lines = [f"add table netdev {TABLE}", f"delete table netdev {TABLE}"]
    if throttles:
        objects = (line for vpc, throttle in throttles.items() for line in _objects(counter_name(vpc), throttle))
        lines += [f"table netdev {TABLE} {{", *objects, "}"]
    return "\n".join(lines)


def _objects(name: str, throttle: Throttle) -> Iterator[str]:
    burst = max(int(throttle.rate * _BURST_SECONDS), 1)
    drop_excess = f"limit rate over {throttle.rate}/second burst {burst} packets counter name {name} drop"
    rules = [f"ether type arp {drop_excess}"]
    yield f"counter {name} {{}}"
    if throttle.limits_destinations:
        recent = {f"{name}.{family.word}": f"{family.daddr} . meta l4proto . th dport" for family in BOTH}
        yield from (
            f"set {one} {{ typeof {key}; flags dynamic; timeout {CALM_SECONDS}s; }}" for one, key in recent.items()
        )
        rules = [
            *(f"{key} @{one} update @{one} {{ {key} }} accept" for one, key in recent.items()),
            drop_excess,
            *(f"update @{one} {{ {key} }}" for one, key in recent.items()),
        ]
    yield f"chain {name} {{ {'; '.join(rules)}; }}"
    for link in throttle.links:
        hook = f'type filter hook ingress device "{link}" priority {_PRIORITY}'
        yield f"chain link.{digest(link)} {{ {hook}; goto {name}; }}"


async def read() -> dict[str, int]:
    """Return the upcalls so far, by link. Before Linux 6.2 there is only that of `WHOLE_NODE`. Raises OSError."""
    return parse(await appctl("dpctl/show", "-s"))


def parse(text: str) -> dict[str, int]:
    """Parse the output of `dpctl/show -s`."""
    counts = {link: int(passed) + int(lost) for link, passed, lost in _PORT.findall(text)}
    return counts | {WHOLE_NODE: sum(map(int, _MISSED.findall(text)))}


def since(links: Sequence[str], before: Mapping[str, int], now: Mapping[str, int]) -> int:
    """Return the upcalls of some links between two readings, or those of the whole node if the kernel knows no more."""
    keys = links if len(now) > 1 else [WHOLE_NODE]
    return sum(max(now[key] - before[key], 0) for key in keys if key in now and key in before)
