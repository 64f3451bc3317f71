"""The limits of the neighbour table, on files with the defaults from Linux's ip-sysctl.rst."""

from __future__ import annotations

import pytest

from ovnbridge.node.linux.neighbour_table import raise_limits

PODS_ON_A_NODE = 110


@pytest.fixture
def ipv4(tmp_path):
    folder = tmp_path / "ipv4/neigh/default"
    folder.mkdir(parents=True)
    for name, default in {"gc_thresh1": 128, "gc_thresh2": 512, "gc_thresh3": 1024}.items():
        (folder / name).write_text(f"{default}\n")
    return folder


def test_the_pods_of_a_node_without_ipv6_can_all_know_each_other(tmp_path, ipv4):
    assert raise_limits(sysctls=tmp_path) == []
    assert int((ipv4 / "gc_thresh3").read_text()) >= PODS_ON_A_NODE**2


def test_an_administrators_higher_limit_stays(tmp_path, ipv4):
    (ipv4 / "gc_thresh3").write_text("100000\n")
    raise_limits(sysctls=tmp_path)
    assert int((ipv4 / "gc_thresh3").read_text()) == 100_000


def test_a_limit_that_cannot_be_set_is_reported_and_the_others_are_set(tmp_path, ipv4):
    (ipv4 / "gc_thresh3").unlink()
    (ipv4 / "gc_thresh3").mkdir()
    assert raise_limits(sysctls=tmp_path) == ["ipv4/neigh/default/gc_thresh3: Is a directory"]
    assert int((ipv4 / "gc_thresh2").read_text()) > 512
