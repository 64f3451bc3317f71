"""Collects the warnings of `policy suggest`: each kind once, and those about dropped traffic first. Pure."""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

from ovnbridge.model.names import abridged

_SUBJECT: Final = "SUBJECT"
_MAX_SUBJECTS: Final = 20


class Effect(IntEnum):
    """What the policies do beyond the recorded connections, in the order of the warnings."""

    DROPS = 0
    """They drop traffic that is likely to exist."""
    WIDER = 1
    """They allow more than was recorded."""
    NARROW = 2
    """They allow what was recorded, but a later change can need more."""
    NONE = 3


class Caution(NamedTuple):
    """A kind of warning. `one` and `many` are its texts, in which SUBJECT stands for one subject or for several."""

    effect: Effect
    one: str = _SUBJECT
    many: str = ""
    """Without it, each subject gets its own warning."""


class Cautions:
    """The warnings of one suggestion."""

    def __init__(self) -> None:
        self._subjects: dict[Caution, dict[str, None]] = {}

    def add(self, caution: Caution, subject: str) -> None:
        """Add a warning."""
        self._subjects.setdefault(caution, {})[subject] = None

    def ordered(self) -> dict[str, Effect]:
        """Return each text with its effect."""
        texts = {}
        for caution in sorted(self._subjects, key=lambda caution: caution.effect):
            subjects = list(self._subjects[caution])
            if caution.many and len(subjects) > 1:
                texts[caution.many.replace(_SUBJECT, abridged(sorted(subjects), _MAX_SUBJECTS))] = caution.effect
            else:
                texts |= {caution.one.replace(_SUBJECT, subject): caution.effect for subject in subjects}
        return texts
