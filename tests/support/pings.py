"""Checks that no ping is lost, on a host that may stall.

After its first reply, `ping -c N -W SECONDS` waits for the last one only as long as its interval, and counts a later
one as lost. With `-w`, it keeps sending until it has N replies. A lost packet then shows as a missing sequence number.
"""

from __future__ import annotations

import re

PING = ("ping", "-c5", "-i0.1", "-w10")


def lost_none(output):
    """Return whether `PING` got a reply to each of its first five requests."""
    return re.findall(r"bytes from .* icmp_seq=(\d+) ", output)[:5] == ["1", "2", "3", "4", "5"]
