"""The module of docs/develop/extending.md works when it is installed as the page describes."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

PAGE = (Path(__file__).parents[2] / "docs/develop/extending.md").read_text()
OVNBRIDGE = (sys.executable, "-m", "ovnbridge")


def blocks(language):
    return "\n".join(re.findall(rf"^```{language}\n(.*?)^```", PAGE, re.M | re.S))


@pytest.fixture(autouse=True)
def installed(tmp_path, monkeypatch):
    (tmp_path / "teams.py").write_text(blocks("python"))
    information = tmp_path / "teams-1.0.dist-info"
    information.mkdir()
    (information / "METADATA").write_text("Metadata-Version: 2.1\nName: teams\nVersion: 1.0\n")
    groups = tomllib.loads(blocks("toml"))["project"]["entry-points"]
    points = (f"[{group}]\n{name} = {target}\n" for group, own in groups.items() for name, target in own.items())
    (information / "entry_points.txt").write_text("".join(points))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)


def printed(*arguments):
    done = subprocess.run([*OVNBRIDGE, *arguments], capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout, done.stderr
    return json.loads(done.stdout)


@pytest.mark.parametrize(("flags", "group"), [((), "team.red"), (("--team-prefix=crew",), "crew.red")])
def test_the_feature(tmp_path, flags, group):
    (tmp_path / "objects").mkdir()
    team = {"apiVersion": "example.org/v1", "kind": "Team", "metadata": {"name": "red"}}
    (tmp_path / "objects/team.json").write_text(json.dumps(team))
    (tmp_path / "nb.json").write_text('{"NB_Global": [{}]}')
    plan = printed("plan", f"--from-dir={tmp_path}/objects", f"--nb={tmp_path}/nb.json", "--output=json", *flags)
    assert ("Port_Group", group) in [(one.get("table"), one["key"]) for one in plan["operations"]]


def test_the_role():
    with subprocess.Popen([*OVNBRIDGE, "--role=greeter", "--greeting=hi"], stdout=subprocess.PIPE, text=True) as role:
        line = role.stdout.readline()
        role.terminate()
    assert line == "hi\n"


def test_the_command():
    assert printed("greet", "--output=json", "--loud") == {"rest": ["--loud"]}
