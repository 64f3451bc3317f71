"""Limits the size of a pod's annotations, because they become OVN rows that every node stores.

A new pod that exceeds a limit gets an event and does not start. A running pod keeps the entries that are within the
limits.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.engine.items import Fault, annotation_fault
from ovnbridge.former import former_names, former_parameters
from ovnbridge.model import dhcp_options
from ovnbridge.model.crd.codec import UNREPRESENTABLE
from ovnbridge.model.names import MAX_NAME_LENGTH, annotation

MAX_NETWORKS: Final = 32
"""Maximum number of secondary networks of a pod."""
MAX_NAMES: Final = 32
"""Maximum number of security groups, of Vips and of additional addresses per port."""
MAX_OPTIONS_LENGTH: Final = 2048
"""Maximum length of a port's DHCP options, in characters."""
_LISTS: Final = ("security_groups", "aaps", "port_vips")


def listed(text: str) -> tuple[str, ...]:
    """Return the distinct valid entries among the first `MAX_NAMES` of a comma-separated list."""
    if not text:
        return ()
    # Limit the split, because an annotation can be 256 KiB long.
    parts = (part.strip() for part in text.split(",", MAX_NAMES)[:MAX_NAMES])
    return tuple(dict.fromkeys(part for part in parts if part and not _name_problem(part)))


@former_parameters(wishes="requested")
def list_faults(requested: Mapping[str, str], provider: str) -> Iterator[Fault]:
    """Yield an error for each of the user's annotations for one network that exceeds a limit or is malformed."""
    for suffix, text in requested.items():
        problem = _annotation_problem(suffix, text)
        if problem is not None:
            name = annotation(suffix, provider)
            yield annotation_fault(name, f"annotation {name}{problem}")


def _annotation_problem(suffix: str, text: str) -> str | None:
    """Return the end of the error message for an annotation, which follows its name."""
    if UNREPRESENTABLE in text:
        return " contains a character that cannot be represented"
    if suffix in dhcp_options.ANNOTATIONS:
        return _dhcp_problem(dhcp_options.ANNOTATIONS[suffix], text)
    if suffix not in _LISTS:
        return None
    if text.count(",") >= MAX_NAMES:
        return f" has {text.count(',') + 1} entries, and at most {MAX_NAMES} are allowed"
    for entry in text.split(","):
        if problem := _name_problem(entry.strip()):
            return f": {problem}"
    return None


def _dhcp_problem(version: int, text: str) -> str | None:
    if len(text) > MAX_OPTIONS_LENGTH:
        return f" is longer than {MAX_OPTIONS_LENGTH} characters"
    for name, value in dhcp_options.parsed(text).items():
        if problem := dhcp_options.problem(version, name, value):
            return f": {problem}"
    return None


def _name_problem(name: str) -> str | None:
    if len(name) > MAX_NAME_LENGTH:
        return f"{name[:40]}… is too long for a name"
    if not name.isprintable() or UNREPRESENTABLE in name:
        return f"{name!r} is not a valid name"
    return None


former_names(__name__, MOST_NETWORKS="MAX_NETWORKS", MOST_NAMES="MAX_NAMES", LONGEST_OPTIONS="MAX_OPTIONS_LENGTH")
