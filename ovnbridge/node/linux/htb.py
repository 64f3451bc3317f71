"""Keeps the classes of an HTB root qdisc, in the calling thread's network namespace. Blocking.

nftables chooses a class with `meta priority`. Packets without one are not queued.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from ovnbridge.node.linux.commands import SetupError, batch, listing, run
from ovnbridge.node.linux.tc import Rate

MAJOR: Final = "4e41"
"""The major number of the qdisc and of its classes."""
_QUEUE_SECONDS: Final = 0.05
_LEAST_QUEUE: Final = 1 << 18
"""In bytes. It has room for four GSO packets."""
_BURST_SECONDS: Final = 0.01
_LEAST_BURST: Final = 1 << 14
_MAX_BURST_SECONDS: Final = 200
"""The kernel stores a burst as a time, in 32 bits of 64 ns."""
_CLASS: Final = re.compile(rf"^class htb {MAJOR}:([0-9a-f]+) ", re.MULTILINE)


def describe(link: str) -> str:
    """Return a link's classes as text, which changes when another program changes them. Raises OSError."""
    return run("tc", "class", "show", "dev", link)


def write(link: str, classes: Mapping[int, Rate]) -> None:
    """Make these a link's classes, by minor number. They change in place, so queued packets stay. Raises OSError."""
    roots = (qdisc for qdisc in listing("tc", "-j", "qdisc", "show", "dev", link) if qdisc.get("root"))
    root = next(roots, {"handle": "0:"})
    has_qdisc = root["handle"] == f"{MAJOR}:"
    if not classes:
        batch("tc", [f"qdisc delete dev {link} root"] if has_qdisc else [])
        return
    if has_qdisc:
        stale = [minor for minor in _CLASS.findall(describe(link)) if int(minor, 16) not in classes]
        lines = [f"class delete dev {link} classid {MAJOR}:{minor}" for minor in stale]
    elif root["handle"] == "0:":  # the kernel's default qdisc
        lines = [f"qdisc replace dev {link} root handle {MAJOR}: htb"]
    else:
        raise SetupError(
            f"{link} already has a {root['kind']} qdisc: remove the pod's annotations for rate and latency"
        )
    for minor, limit in classes.items():
        burst = max(limit.burst or int(limit.rate * _BURST_SECONDS), _LEAST_BURST)
        burst = min(burst, limit.rate * _MAX_BURST_SECONDS)
        queue = min(max(int(limit.rate * _QUEUE_SECONDS), _LEAST_QUEUE), 2**31)
        sizes = f"rate {limit.rate}bps burst {burst} cburst {burst} quantum 65536"
        lines.append(f"class replace dev {link} parent {MAJOR}: classid {MAJOR}:{minor:x} htb {sizes}")
        lines.append(f"qdisc replace dev {link} parent {MAJOR}:{minor:x} bfifo limit {queue}")
    batch("tc", lines)
