"""What a release offered to programs is still offered. See docs/reference/compatibility.md."""

from __future__ import annotations

import copy
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from ovnbridge.compile.nat.contention import User

ROOT = Path(__file__).parents[2]
DATA = Path(__file__).parent / "data"
TOOL = ROOT / "tools" / "public_api.py"


def missing(*files: Path) -> set[str]:
    done = subprocess.run([sys.executable, TOOL, "check", *files], capture_output=True, text=True, check=False)
    assert done.returncode == bool(done.stdout), done.stderr
    return set(done.stdout.splitlines())


@pytest.mark.exhaustive
def test_no_entry_of_a_release_is_gone() -> None:
    """If this fails, restore the name or argument. Do not edit the lists."""
    removed = set((DATA / "removed-before-13d37ee.txt").read_text().splitlines())
    assert missing(*DATA.glob("api-*.txt")) - removed == set()


@pytest.mark.exhaustive
def test_each_kind_of_break_is_detected(tmp_path: Path) -> None:
    broken = {
        "python ovnbridge.absent",
        "python ovnbridge.ovn.members:absent()",
        "python ovnbridge.ovn.members:call(body, path)",  # reordered
        "python ovnbridge.ovn.members:call(path, body=, *, timeout=)",  # removed
        "python ovnbridge.ovn.members:call(path=, body=)",  # now required
        "python ovnbridge.ovn.members:call()",  # a new required parameter
        "json ovnbridge.model.crd.address:IPSpec podName absent",
        "constant ovnbridge.model.names:ABSENT",
        "attribute ovnbridge.roles.webhook:Webhook.absent",
        "attribute ovnbridge.roles.webhook:Webhook.port",  # its server's
        "attribute ovnbridge.ovn.leader_labels:Role.CANDIDATE",
        "tuple ovnbridge.compile.nat.contention:User kind created key",  # reordered
        "tuple ovnbridge.compile.nat.contention:User created kind",  # a field was added
        "tuple ovnbridge.compile.nat.contention:User created kind key shares absent",
        "entry-point ovnbridge.roles absent",
        "flag ovnbridge --role=cni --absent",
        "route GET /absent",
        "metric ovnbridge_absent_total",
    }
    kept = {
        "python ovnbridge.ovn.members:call(path)",
        "route GET /livez",
        "attribute ovnbridge.roles.webhook:Webhook.validator",
        "attribute ovnbridge.ovn.leader_labels:Role.LEADER",
    }
    (tmp_path / "list").write_text("\n".join(broken | kept))
    assert missing(tmp_path / "list") == broken


@pytest.mark.exhaustive
def test_a_later_release_freezes_a_new_module_only_through_the_api(tmp_path: Path) -> None:
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    package = shutil.copytree(ROOT / "ovnbridge", tmp_path / "ovnbridge", ignore=shutil.ignore_patterns("static"))
    (package / "later.py").write_text("LIMIT = 1\ndef inner(): ...\ndef offered(name): ...\n")
    with (package / "api.py").open("a") as api:
        api.write("from ovnbridge.later import offered\n__all__.append('offered')\n")
    command = [sys.executable, TOOL, "list", "declared", tmp_path]
    environment = os.environ | {"PYTHONPATH": str(tmp_path)}
    entries = subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout.splitlines()
    assert [entry for entry in entries if "ovnbridge.later" in entry] == []
    assert "python ovnbridge.api:offered(name)" in entries
    assert "python ovnbridge.ovn.raft:parse_status(text)" in entries, "an earlier list has it"
    assert "entry-point ovnbridge.roles controller" in entries


def test_a_named_tuple_that_grew_unpacks_with_both_lengths() -> None:
    user = User("2026", "OvnFip", "web", shares=True)
    created, kind, key = user
    assert (created, kind, key) == ("2026", "OvnFip", "web")
    _, _, _, shares = user
    assert shares is True
    assert [name for _, _, name in [user]] == ["web"]
    assert tuple(user) == tuple(copy.copy(user)) == ("2026", "OvnFip", "web", True)
    assert user._replace(key="db") == ("2026", "OvnFip", "db", True)
    with pytest.raises(ValueError, match="too many values"):
        _, _ = user
