"""The doctor's check that lists the defects of the running OVN which the controller works around."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile.ovn_defects import DEFECTS, affects, northd_release, release_text
from ovnbridge.operations.findings import Facts, Finding


def active_workarounds(facts: Facts) -> Iterator[Finding]:
    """Report each workaround that applies to the release of ovn-northd."""
    release = northd_release(facts.rows.get("NB_Global", {}).get((), {}))
    if release is None:
        return
    for defect in DEFECTS:
        if affects(defect, release):
            message = f"OVN {release_text(release)} {defect.effect}, so the controller {defect.workaround}"
            action = f"no action is needed; the workaround ends with OVN {release_text(defect.fixed)}"
            yield Finding("ovn-workaround", "note", (defect.name,), message, action)
