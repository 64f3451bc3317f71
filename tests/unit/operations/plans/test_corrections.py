"""`plan` separates what it corrects once, and only in a takeover, from what a takeover must not change."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from ovnbridge.cli import main
from ovnbridge.operations.plans import corrections
from tests.support.parity import RECORDINGS

UNDERLAY = RECORDINGS / "07-underlay"


def plan(capsys: pytest.CaptureFixture[str], database: Path) -> dict[str, Any]:
    main(["plan", "--from-dir", str(UNDERLAY), "--nb", str(database), "--output", "json"])
    found: dict[str, Any] = json.loads(capsys.readouterr().out)
    return found


def test_a_recorded_takeover(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    report = plan(capsys, UNDERLAY / "nb.db")
    assert report["summary"]["corrected_once"] == {
        corrections.MEMBERS: 2,
        corrections.ORDER: 1,
        corrections.PROTECTION: 3,  # the recording's ProviderNetwork and its two Vlans
        corrections.UNSUPPORTED: 2,
    }
    # A database that ovnbridge has written must be correct: there the same difference is drift.
    database = json.loads((UNDERLAY / "nb.json").read_text())
    database["NB_Global"][0].setdefault("external_ids", {})["ovnbridge-epoch"] = "7"
    (tmp_path / "nb.json").write_text(json.dumps(database))
    assert plan(capsys, tmp_path / "nb.json")["summary"]["corrected_once"] == {}


@pytest.mark.parametrize(
    ("before", "body", "found"),
    [
        ({"status": {"vlans": ["b", "a"]}}, {"status": {"vlans": ["a", "b"]}}, ["the order of a list"]),
        ({"status": {"vlans": ["b"]}}, {"status": {"vlans": ["a", "b"]}}, [None]),
        ({"metadata": {"annotations": {"x": "q,p"}}}, {"metadata": {"annotations": {"x": "p,q"}}}, [corrections.ORDER]),
        ({"metadata": {"annotations": {"x": "q"}}}, {"metadata": {"annotations": {"x": None}}}, [None]),
        (
            {"status": {"conditions": [{"type": "Ready", "status": "True", "reason": "A"}]}},
            {"status": {"conditions": [{"type": "Ready", "status": "True", "reason": "B"}]}},
            [corrections.CONDITIONS],
        ),
        (
            {"status": {"conditions": [{"type": "Ready", "status": "True"}]}},
            {"status": {"conditions": [{"type": "Ready", "status": "False"}]}},
            [None],
        ),
    ],
)
def test_what_a_patch_corrects(before: Any, body: Any, found: list[str | None]) -> None:
    assert corrections._correction_kinds(before, body) == found
