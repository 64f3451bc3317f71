"""Builds the rules that stop a new connection, each with its reason (`model/stops.py`).

Those that forbid something end in a shared chain. While flow records are on, that chain also passes the packet to the
agent. It does so through a map, so a kernel without nflog rejects only the report, and still stops the packet.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.stops import LOG_GROUP, UNANSWERED, Reason
from ovnbridge.node.compile.flow_export import TARGET
from ovnbridge.node.compile.options import OPTIONS
from ovnbridge.node.compile.rows import chain, entry, nft_map, optional_chain

REJECT: Final = "reject with icmpx port-unreachable"
_DROPPED: Final = "dropped"
_REPORTED: Final = "reported"
_REPORT: Final = "report"
_HEADER_BYTES: Final = 128


def drop(reason: Reason, match: str = "") -> str:
    """Return a rule that drops the packets of a match."""
    return _rule(match, reason, f"goto {_DROPPED}")


def reject(reason: Reason, match: str = "") -> Iterator[str]:
    """Yield the rules that reject the packets of a match.

    They share no chain, because an old kernel refuses `reject` in some hooks.
    """
    if reason not in UNANSWERED:
        yield f"{match} meta mark set {reason.mark:#x} ct direction vmap @{_REPORTED}".lstrip()
    yield _rule(match, reason, REJECT)


def _rule(match: str, reason: Reason, verdict: str) -> str:
    return f'{match} counter meta mark set {reason.mark:#x} {verdict} comment "{reason.comment}"'.lstrip()


def _shared(_reader: Reader, _: str) -> Iterator[Item]:
    yield nft_map(_REPORTED, "typeof ct direction : verdict;")
    yield chain(_DROPPED, [f"ct direction vmap @{_REPORTED}", "drop"])


def _report(reader: Reader, key: str) -> Iterator[Item]:
    if reader.get(TARGET, key):
        yield optional_chain(_REPORT, [f"ct state new log group {LOG_GROUP} snaplen {_HEADER_BYTES}"])
        yield entry(_REPORTED, "original", f"jump {_REPORT}")


FEATURE: Final = Feature(name="stops", units=(Unit("stops", OPTIONS, _shared), Unit("stop-reports", TARGET, _report)))
