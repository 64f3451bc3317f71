"""Times operations on several paths in turns, so that a change of the host's speed affects all of them alike."""

from __future__ import annotations

import contextlib
import statistics
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from ovnbridge_lab.dataplane.paths import DATAGRAM_BYTES, OpenPath, Path, exchange
from ovnbridge_lab.dataplane.ring import Call, Ring

KINDS: Final = ("stream", "rr", "crr", "udp")
_REPEATS: Final = {"stream": 2, "rr": 8, "crr": 2, "udp": 8}
"""The operations in one sample. It should be shorter than a time slice, so that most samples are not interrupted."""
_SAMPLES: Final = 24
_WARM_UP: Final = 6
Ratios = dict[tuple[str, str], float]
"""By path and kind."""


class Operations(NamedTuple):
    """The calls of one operation of each kind, on one path."""

    opened: OpenPath
    calls: Mapping[str, list[Call]]


@contextlib.contextmanager
def operations(paths: Iterable[Path]) -> Iterator[dict[str, Operations]]:
    """Open paths."""
    with contextlib.ExitStack() as stack:
        found = {}
        for path in paths:
            opened = stack.enter_context(path.opened())
            client, server = stack.enter_context(path.datagram_ends())
            datagrams = exchange(client.fileno(), server.fileno(), DATAGRAM_BYTES)
            calls = (opened.burst(), opened.exchange(), opened.connection(), datagrams)
            found[path.name] = Operations(opened, dict(zip(KINDS, calls, strict=True)))
        yield found


def turn(ring: Ring, path: Operations, kind: str) -> float:
    """Return the seconds of one operation: the lower quartile of the samples after the datapath has its flows."""
    chain = path.calls[kind] * _REPEATS[kind]
    with path.opened.as_client():
        samples = [ring.run(chain) for _ in range(_WARM_UP + _SAMPLES)]
    return statistics.quantiles(samples[_WARM_UP:], n=4)[0] / _REPEATS[kind]


def one_round(ring: Ring, paths: Mapping[str, Operations], references: Mapping[str, str]) -> Ratios:
    """Return each path's ratio to its reference, which is timed right before and after it."""
    ratios = {}
    for kind in KINDS:
        for name, reference in references.items():
            before, own, after = (turn(ring, paths[one], kind) for one in (reference, name, reference))
            ratios[name, kind] = 2 * own / (before + after)
    return ratios


def medians(rounds: list[Ratios]) -> Ratios:
    """Return the median ratios of several rounds."""
    return {key: statistics.median(one[key] for one in rounds) for key in rounds[0]}
