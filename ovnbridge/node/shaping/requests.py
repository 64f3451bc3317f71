"""Parses a pod's rate and netem annotations for one interface. Pure.

Values stay strings, keyed by the annotation's short name, which is how they are recorded on the OVS interface. An
invalid value leaves the previous one in force.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from ovnbridge.model.mirror import tunnel
from ovnbridge.model.names import annotation
from ovnbridge.model.numbers import decimal, whole
from ovnbridge.model.shared_rate import MEGABIT
from ovnbridge.node.compile.limits import own_rate
from ovnbridge.node.linux.tc import Netem, Rate, Shape

_LARGEST: Final[Mapping[str, int]] = {
    "ingress_rate": 34_000,
    "egress_rate": 34_000,
    "ingress_burst": 34_000,
    "egress_burst": 34_000,
    "latency": 60_000,
    "jitter": 60_000,
    "limit": 1_000_000,
    "loss": 100,
}
_UNITS: Final = {"latency": "milliseconds", "jitter": "milliseconds", "limit": "packets", "loss": "per cent"}
_MIRROR: Final = "mirror"
_ENDINGS: Final = tuple(annotation(name, "") for name in (*_LARGEST, _MIRROR))


def asked(notes: Mapping[str, str]) -> dict[str, str]:
    """Return the traffic annotations of all interfaces of a pod."""
    return {key: text for key, text in notes.items() if key.endswith(_ENDINGS)}


def values(notes: Mapping[str, str], provider: str, before: Mapping[str, str]) -> tuple[dict[str, str], list[str]]:
    """Return an interface's settings and its annotation errors. An invalid setting keeps its value from `before`."""
    settings = {}
    problems = []
    for name, most in _LARGEST.items():
        key = annotation(name, provider)
        text = notes.get(key, "").strip()
        if text and not _is_valid(name, text, most):
            kind = "a number" if name == "loss" else "a whole number"
            stays = f"{before[name]} stays in force" if name in before else "it has no effect"
            unit = _UNITS.get(name, "Mbit/s" if name.endswith("rate") else "Mbit")
            write = f"write {kind} of {unit} from 0 to {most}"
            problems.append(f"annotation {key} is {text!r}: {write}; until then {stays}")
            text = before.get(name, "")
        if text and float(text):
            settings[name] = text
    mirror = notes.get(annotation(_MIRROR, provider), "")
    if mirror not in ("", "true", "false") and tunnel(mirror) is None:
        problems.append(f"annotation {annotation(_MIRROR, provider)} is {mirror!r}: write true, or gre://ADDRESS/KEY")
    return settings, problems


def _is_valid(name: str, text: str, most: int) -> bool:
    parse = decimal if name == "loss" else whole
    return parse(text, 0, most) is not None


def shape(settings: Mapping[str, str], caps: Mapping[str, int]) -> Shape:
    """Convert settings to a `Shape`. `caps` has the shared limits by direction, in bytes per second."""

    def rate(direction: str) -> Rate | None:
        limit = own_rate(settings, direction)
        cap = caps.get(direction, 0)
        if cap and (not limit or cap < limit):
            return Rate(cap)
        return Rate(limit, int(settings.get(f"{direction}_burst", 0)) * MEGABIT) if limit else None

    netem = Netem(
        latency=int(settings.get("latency", 0)) / 1000,
        jitter=int(settings.get("jitter", 0)) / 1000,
        loss=float(settings.get("loss", 0)) / 100,
        limit=int(settings.get("limit", 0)),
    )
    enabled = netem.latency or netem.jitter or netem.loss
    return Shape(rate("ingress"), rate("egress"), netem if enabled else None)
