"""An extension that was written for an earlier release still loads."""

from __future__ import annotations

import os
import subprocess
import sys

ENTRY_POINTS = """
[ovnbridge.features]
ext = ext:FEATURE
[ovnbridge.commands]
count = ext:add_commands
"""
MODULE = """
from ovnbridge.engine.feature import Feature

FEATURE = Feature(name="ext")

from ovnbridge.operations.inputs import read_objects


def add_commands(subparsers):
    subparsers.add_parser("count").set_defaults(run=lambda values: print(read_objects.__name__) or 0)
"""


def test_one_module_may_define_a_feature_and_then_import_the_controller(tmp_path):
    distribution = tmp_path / "ext-1.dist-info"
    distribution.mkdir()
    (distribution / "METADATA").write_text("Metadata-Version: 2.1\nName: ext\nVersion: 1\n")
    (distribution / "entry_points.txt").write_text(ENTRY_POINTS)
    (tmp_path / "ext.py").write_text(MODULE)
    environment = os.environ | {"PYTHONPATH": str(tmp_path)}
    done = subprocess.run([sys.executable, "-m", "ovnbridge", "count"], env=environment, capture_output=True, text=True)
    assert (done.stdout, done.stderr) == ("read_objects\n", "")
