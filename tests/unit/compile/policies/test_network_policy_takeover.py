"""Policies of a database that Kube-OVN wrote: nothing of them is left alone, and the verdicts are Kubernetes'."""

from __future__ import annotations

import json

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.engine.diff import Delete
from ovnbridge.operations.dry_run import dry_run
from ovnbridge.operations.paths.reachability import Reach
from ovnbridge.operations.plans.report import PlanReport
from ovnbridge.operations.sources.files import from_files
from tests.support.parity import RECORDINGS
from tests.support.policy_oracle import PolicyOracle

PARITY = RECORDINGS
RULES = {"ACL", "Port_Group", "Address_Set", "Meter", "Meter_Band"}


@pytest.mark.parametrize("scenario", ["01-basics", "04-networkpolicy"])
async def test_policies_are_replaced_and_match_the_kubernetes_definition(scenario: str) -> None:
    folder = PARITY / scenario
    state, notes = await from_files(folder, folder / "nb.db")
    run = await dry_run(state, Options())
    assert PlanReport(state, run, notes).document()["summary"]["northbound"]["foreign"] == {}
    assert {row[0] for row, _ in run.changes} <= RULES, "nothing else is touched"
    gone = {str(row[1]) for row, change in run.changes if isinstance(change, Delete) and row[0] == "Port_Group"}
    theirs = json.loads((folder / "nb.json").read_text())["Port_Group"]
    assert gone == {g["name"] for g in theirs if "node" not in g["external_ids"]}, "groups of policies alone"

    found = json.loads((folder / "k8s.json").read_text())
    oracle = PolicyOracle(found["networkpolicies"], found["namespaces"])
    pods = {f"{p['metadata']['namespace']}/{p['metadata']['name']}": p for p in found["pods"]}
    reach, seen = Reach(state.engine), set()
    for source, one in pods.items():
        for target, other in pods.items():
            ends = reach.pod(source), reach.pod(target)
            if source == target or ends[0] is None or ends[1] is None:
                continue
            for protocol, port in (("TCP", 80), ("TCP", 9005), ("UDP", 53), ("SCTP", 7)):
                right = oracle.allows(one, other, protocol, port)
                assert reach.verdict(*ends, protocol.lower(), port).allowed is right, (source, target, protocol, port)
                seen.add(right)
    assert seen == {True, False}
