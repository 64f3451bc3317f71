"""The doctor's check for rows and objects for which two units desire different values (`engine/conflicts.py`)."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.desired import UnitKey
from ovnbridge.features import FEATURES
from ovnbridge.operations.findings import Facts, Finding
from ovnbridge.operations.formatting import key_text

_TABLES: Final = {unit.name: unit.table for unit in FEATURES.units}
_SHOWN: Final = 5


def conflicts(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each conflict. It names the objects for which the units run."""
    for conflict in facts.conflicts:
        about = (conflict.where, key_text(conflict.key))
        owners = tuple(dict.fromkeys(map(_owner, conflict.units[:_SHOWN])))
        message = f"{' and '.join(owners)} disagree about {conflict.part}, and only one value can take effect"
        action = (
            f"change one of these objects. If they do not contradict each other, report a bug with the output of"
            f" `ovnbridge explain {shlex.join(about)}`"
        )
        yield Finding("conflict", "warning", (" ".join(about), *owners), message, action)


def _owner(unit: UnitKey) -> str:
    return f"{_TABLES[unit.unit]} {unit.key}" if unit.key else f"unit {unit.unit}"
