"""The short part of Kubernetes' own network tests (`make conformance` runs all): pods reach each other."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest
from ovnbridge_lab import LabError
from ovnbridge_lab.conformance import PODS, Passing, crashes, results, run_group, table

from tests.support.labs import chart_lab

PASSING = Path(__file__).with_name("passing.txt")

REPORT = """<testsuites><testsuite>
<testcase name="[SynchronizedBeforeSuite]" status="passed" time="1"/>
<testcase name="[It] [sig-network] Services serve [Conformance] [sig-network, Conformance]" status="passed" time="2.5"/>
<testcase name="[It] [sig-network] Services left out [sig-network]" status="skipped">
  <skipped message="skipped"/></testcase>
<testcase name="[It] [sig-network] DNS over cloud [sig-network]" status="skipped">
  <skipped message="skipped - only in a cloud"/></testcase>
<testcase name="[It] [sig-network] Netpol denies [sig-network]" status="failed" time="60">
  <failure message="it answered" type="failed">long</failure></testcase>
<testcase name="[It] [sig-network] Netpol hangs [sig-network]" status="interrupted" time="90">
  <error message="time is up" type="interrupted">long</error></testcase>
</testsuite></testsuites>"""


def test_the_table_separates_required_tests_from_unimplemented_features(tmp_path: Path) -> None:
    (tmp_path / "junit.xml").write_text(REPORT)
    found = list(results(tmp_path / "junit.xml"))
    assert [(result.name, result.outcome) for result in found] == [
        ("[sig-network] Services serve [Conformance]", "passed"),
        ("[sig-network] DNS over cloud", "skipped"),
        ("[sig-network] Netpol denies", "failed"),
        ("[sig-network] Netpol hangs", "unfinished"),
    ]
    lines = table({"all": found}, {"[sig-network] Netpol denies"}).splitlines()
    assert lines[1].split() == ["all", "1", "1", "0", "1", "1"]
    assert lines[2:] == ["FAILED [sig-network] Netpol denies", "       it answered"]
    path, name = tmp_path / "passing.txt", "[sig-network] Services serve [Conformance]"
    Passing(path, kube_proxy=True).add(found)
    assert path.read_text() == f"{name}  # with kube-proxy\n"
    assert [Passing(path, kube_proxy=kube_proxy).names for kube_proxy in (True, False)] == [{name}, set()]
    Passing(path, kube_proxy=False).add(found)
    Passing(path, kube_proxy=False).add([])
    assert path.read_text() == f"{name}\n"


def test_a_daemon_crash_during_the_tests_is_reported(tmp_path: Path) -> None:
    """Open vSwitch 3.1.0 with its userspace datapath crashed four times in one run, and nothing reported it."""
    output = "../lib/conntrack.c:1063: assertion conn->conn_type == CT_CONN_TYPE_DEFAULT failed in conn_update_state()"
    lines = f"2026-12-18T00:06:04.1Z|00079|bridge|INFO|added\n2026-12-18T00:06:04.2Z|00080|util|EMER|{output}\n"
    (tmp_path / "vswitchd-node2.log").write_text(f"{lines}ovs-vswitchd: {output}\n")
    assert list(crashes(tmp_path)) == [f"vswitchd-node2 crashed at 2026-12-18T00:06:04.2Z: {output}"]


@pytest.mark.real_nodes
async def test_pods_reach_each_other_as_kubernetes_wants_it(tmp_path: Path) -> None:
    async with chart_lab(nodes=2, kubernetes="real", nodes_run="containers") as lab:
        found = await run_group(lab, PODS, tmp_path / "report")
    names = Passing(PASSING, kube_proxy=False).names
    assert len(found) == 4
    assert [result for result in found if result.outcome != "passed" or result.name not in names] == []


@pytest.mark.real_nodes
async def test_the_run_stops_when_the_controller_has_ended(tmp_path: Path) -> None:
    async with chart_lab(nodes=1, kubernetes="real", nodes_run="containers") as lab:
        os.kill(lab.component("controller").pid, signal.SIGKILL)
        with pytest.raises(LabError, match="controller ended by SIGKILL"):
            await run_group(lab, PODS, tmp_path / "report")
