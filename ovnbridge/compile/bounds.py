"""Limits the size of a pod's annotations, because they become OVN rows that every node stores.

A new pod that exceeds a limit gets an event and does not start. A running pod keeps the entries that are within the
limits.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.engine.items import Fault, annotation_fault
from ovnbridge.model.crd.codec import UNREPRESENTABLE
from ovnbridge.model.names import LONGEST_NAME, annotation

MOST_NETWORKS: Final = 32
"""Maximum number of secondary networks of a pod."""
MOST_NAMES: Final = 32
"""Maximum number of security groups, of Vips and of additional addresses per port."""
LONGEST_OPTIONS: Final = 2048
"""Maximum length of a port's DHCP options, in characters."""
_LISTS: Final = ("security_groups", "aaps", "port_vips")


def listed(text: str) -> tuple[str, ...]:
    """Return the distinct valid entries among the first `MOST_NAMES` of a comma-separated list."""
    if not text:
        return ()
    # Limit the split, because an annotation can be 256 KiB long.
    parts = (part.strip() for part in text.split(",", MOST_NAMES)[:MOST_NAMES])
    return tuple(dict.fromkeys(part for part in parts if part and not _name_problem(part)))


def list_faults(wishes: Mapping[str, str], provider: str) -> Iterator[Fault]:
    """Yield an error for each of the user's annotations for one network that exceeds a limit or is malformed."""
    for suffix, text in wishes.items():
        error = ""
        if UNREPRESENTABLE in text:
            error = " contains a character that cannot be represented"
        elif suffix not in _LISTS:
            if suffix.startswith("dhcp") and len(text) > LONGEST_OPTIONS:
                error = f" is longer than {LONGEST_OPTIONS} characters"
        elif text.count(",") >= MOST_NAMES:
            error = f" has {text.count(',') + 1} entries, and at most {MOST_NAMES} are allowed"
        elif problem := next(filter(None, map(_name_problem, map(str.strip, text.split(",")))), ""):
            error = f": {problem}"
        if error:
            name = annotation(suffix, provider)
            yield annotation_fault(name, f"annotation {name}{error}")


def _name_problem(name: str) -> str:
    if len(name) > LONGEST_NAME:
        return f"{name[:40]}… is too long for a name"
    return "" if name.isprintable() and UNREPRESENTABLE not in name else f"{name!r} is not a valid name"
