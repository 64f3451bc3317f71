"""An extension that was written for an earlier release still loads."""

from __future__ import annotations

import os
import subprocess
import sys

from ovnbridge.engine.items import Member, Row
from ovnbridge.features import FEATURES
from ovnbridge.node.compile.rows import udp_service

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


def test_the_constants_of_release_0_1_0():
    from ovnbridge.compile.service import GIVEN_VIPS, ROUTER_NOTE, SWITCH_VIP_NOTE, VPC_NOTE
    from ovnbridge.compile.subnet import HOLDERS

    assert GIVEN_VIPS == (SWITCH_VIP_NOTE, "ovn.kubernetes.io/router_lb_vip")
    assert (ROUTER_NOTE, VPC_NOTE) == ("ovn.kubernetes.io/logical_router", "ovn.kubernetes.io/vpc")
    assert set(HOLDERS.values()) <= {index.name for index in FEATURES.indexes}


def test_udp_service_is_a_row_as_in_0_1_0_and_iterable_as_in_0_2_0():
    row = udp_service("10.96.0.10", 53, ["10.16.0.2:53"])
    assert isinstance(row, Row)
    assert row.columns == {"backends": {"10.16.0.2:53"}}
    assert [type(item) for item in row] == [Row, Member]
