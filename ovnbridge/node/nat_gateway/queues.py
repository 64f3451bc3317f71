"""Keeps the HTB classes of one gateway pod. Blocking, inside the pod.

The table chooses a class with `meta priority`, and packets without one are not queued. Each direction is shaped on the
interface that sends it, so inbound traffic needs no ifb device.
"""

from __future__ import annotations

import re
from typing import Any, Final

from ovnbridge.node.nat_gateway.commands import batch, listing, run
from ovnbridge.node.nat_gateway.ruleset import QDISC
from ovnbridge.node.nat_gateway.wanted import Class, Interfaces
from ovnbridge.programs import ToolError

_QUEUE_SECONDS: Final = 0.05
_LEAST_QUEUE: Final = 1 << 18
"""In bytes. It holds four GSO packets."""
_BURST_SECONDS: Final = 0.01
_LEAST_BURST: Final = 1 << 14
_LONGEST_BURST_SECONDS: Final = 200
"""The kernel stores a burst as a time, in 32 bits of 64 ns."""
_KUBE_OVN_DEFAULT: Final = 0x9999
_CLASS: Final = re.compile(rf"^class htb {QDISC}:([0-9a-f]+) ", re.MULTILINE)


class Queues:
    """Changes classes in place, so that queued packets stay."""

    def __init__(self) -> None:
        self._written: dict[str, tuple[list[str], str]] = {}
        """The last commands for each interface, and the classes that `tc` listed afterwards."""

    def write(self, classes: list[Class], names: Interfaces, links: dict[str, Any]) -> None:
        """Make each interface's classes equal to these. Raises ToolError."""
        for name, inbound in ((names.inner, True), (names.outer, False)):
            own = [one for one in classes if one.inbound == inbound]
            lines = [line for one in own for line in _commands(one, name)]
            if self._written.get(name) == (lines, _listed(name) if own else ""):
                continue
            self._written.pop(name, None)
            batch("tc", [*_root(name, {one.number for one in own}), *lines])
            batch("ip", [f"link delete ifb-{name}"] if f"ifb-{name}" in links else [])
            self._written[name] = lines, _listed(name) if own else ""


def _listed(name: str) -> str:
    return run("tc", "class", "show", "dev", name)


def _root(name: str, numbers: set[int]) -> list[str]:
    """Return the commands that prepare an interface's root qdisc, and remove other classes and Kube-OVN's qdiscs."""
    qdiscs = listing("tc", "-j", "qdisc", "show", "dev", name)
    root: dict[str, Any] = next((one for one in qdiscs if one.get("root")), {})
    lines = []
    if any(one["kind"] == "ingress" for one in qdiscs) and f"ifb-{name}" in run(
        "tc", "filter", "show", "dev", name, "ingress"
    ):
        lines.append(f"qdisc delete dev {name} ingress")
    if root.get("handle") == f"{QDISC}:":
        stale = [text for text in _CLASS.findall(_listed(name)) if int(text, 16) not in numbers]
        removals = [f"class delete dev {name} classid {QDISC}:{text}" for text in stale]
        return [*lines, *removals] if numbers else [*lines, f"qdisc delete dev {name} root"]
    if root.get("kind") == "htb" and int(str(root["options"].get("default", 0)), 0) == _KUBE_OVN_DEFAULT:
        lines.append(f"qdisc delete dev {name} root")
    elif numbers and root.get("handle", "0:") != "0:":
        raise ToolError(f"{name} already has a {root['kind']} qdisc: remove the pod's annotations for rate and latency")
    return [*lines, f"qdisc replace dev {name} root handle {QDISC}: htb"] if numbers else lines


def _commands(one: Class, name: str) -> list[str]:
    rate, identity = one.limit.rate, f"{QDISC}:{one.number:x}"
    burst = max(one.limit.burst or int(rate / 8 * _BURST_SECONDS), _LEAST_BURST)
    burst = min(burst, rate // 8 * _LONGEST_BURST_SECONDS)
    queue = min(max(int(rate / 8 * _QUEUE_SECONDS), _LEAST_QUEUE), 2**31)
    sizes = f"rate {rate}bit burst {burst} cburst {burst} quantum 65536"
    return [
        f"class replace dev {name} parent {QDISC}: classid {identity} htb {sizes}",
        f"qdisc replace dev {name} parent {identity} bfifo limit {queue}",
    ]
