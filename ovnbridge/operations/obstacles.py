"""Lists the flags and objects of a cluster whose settings ovnbridge does not implement, for `plan` and `doctor`."""

from __future__ import annotations

import argparse
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, Final

import msgspec

from ovnbridge.compile.unsupported import BY_KIND, settings_of
from ovnbridge.controller import ControllerState
from ovnbridge.engine.reader import Reader
from ovnbridge.model.names import abridged
from ovnbridge.model.unsupported import flags_of
from ovnbridge.settings import requested

_ON_BY_DEFAULT: Final = frozenset({"ls-dnat-mod-dl-dst", "ls-ct-skip-dst-lport-ips"})
"""Every installation of Kube-OVN has these flags. A Subnet whose traffic they change has an obstacle of its own."""


class Obstacle(msgspec.Struct, frozen=True):
    """One unsupported setting with the keys of the objects that have it. The `kind` of a flag is `flag`."""

    kind: str
    setting: str
    objects: tuple[str, ...]
    effect: str
    advice: str
    advisory: bool = False


def of_objects(state: ControllerState) -> Iterator[Obstacle]:
    """Yield the unsupported settings of objects and of NB_Global. The state must have been started."""
    reader = Reader(state.engine)
    for kind in BY_KIND:
        keys_by_setting = defaultdict(list)
        for key, value in _values(state, kind):
            for setting in settings_of(reader, kind, value):
                keys_by_setting[setting].append(key)
        for setting, keys in keys_by_setting.items():
            objects = tuple(filter(None, keys))
            yield Obstacle(kind, setting.name, objects, setting.effect, setting.advice, setting.advisory)


def _values(state: ControllerState, kind: str) -> list[tuple[str, Any]]:
    if kind == "NB_Global":
        row = state.replica.find(kind, ())
        return [("", row.columns.get("options") or {})] if row is not None else []
    return [(key, state.world.get(kind, key)) for key in sorted(state.world.keys(kind))]


def of_flags(settings: argparse.Namespace) -> Iterator[Obstacle]:
    """Yield the unsupported flags on the controller's command line."""
    for name, entry in flags_of("controller").items():
        if requested(settings, name) and name not in _ON_BY_DEFAULT:
            yield Obstacle("flag", f"--{name}", (), entry.effect, entry.advice)


def lines(obstacles: Iterable[Obstacle]) -> Iterator[str]:
    """Yield the section of `plan`'s text that lists unsupported settings, if there are any."""
    for number, obstacle in enumerate(obstacles):
        if number == 0:
            yield "obstacles to a takeover (settings without their full effect):"
        subject = obstacle.kind
        if obstacle.objects:
            subject = " ".join(filter(None, (obstacle.kind, abridged(obstacle.objects)))) + ","
        yield f"  {subject} {obstacle.setting}: {obstacle.effect}. {obstacle.advice}."
