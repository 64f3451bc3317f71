"""What a release offered to programs is still offered. See docs/reference/compatibility.md."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

DATA = Path(__file__).parent / "data"
TOOL = Path(__file__).parents[2] / "tools" / "public_api.py"


def missing(*files: Path) -> set[str]:
    done = subprocess.run([sys.executable, TOOL, "check", *files], capture_output=True, text=True, check=False)
    assert done.returncode == bool(done.stdout), done.stderr
    return set(done.stdout.splitlines())


def test_no_entry_of_a_release_is_gone() -> None:
    """If this fails, restore the name or argument. Do not edit the lists."""
    removed = set((DATA / "removed-before-13d37ee.txt").read_text().splitlines())
    assert missing(*DATA.glob("api-*.txt")) - removed == set()


def test_each_kind_of_break_is_detected(tmp_path: Path) -> None:
    broken = {
        "python ovnbridge.absent",
        "python ovnbridge.ovn.members:absent()",
        "python ovnbridge.ovn.members:call(body, path)",  # reordered
        "python ovnbridge.ovn.members:call(path, body=, *, timeout=)",  # removed
        "python ovnbridge.ovn.members:call(path=, body=)",  # now required
        "python ovnbridge.ovn.members:call()",  # a new required parameter
        "json ovnbridge.model.crd.address:IPSpec podName absent",
        "flag ovnbridge --role=cni --absent",
        "route GET /absent",
        "metric ovnbridge_absent_total",
    }
    kept = {"python ovnbridge.ovn.members:call(path)", "route GET /livez"}
    (tmp_path / "list").write_text("\n".join(broken | kept))
    assert missing(tmp_path / "list") == broken
