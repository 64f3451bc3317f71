"""Steps of the state machine with packets. `python -m tests.combinations.sequences --seed SEED` continues a seed."""

from __future__ import annotations

import itertools

import pytest

from tests.combinations.sequences.machine import Machine
from tests.combinations.sequences.model import Step, steps

pytestmark = [pytest.mark.features, pytest.mark.timeout(600)]

HOSTILE_STEPS = (
    Step("admin deny"),
    Step("grant", "cni-node1"),
    Step("grant", "controller"),
    Step("import", "cni-node1"),
    Step("import", "northd"),
    Step("network policy", "cni-node1"),
    Step("probe"),
    Step("probe", "controller"),
    Step("network policy"),
    Step("probe"),
    Step("probe", "northd"),
    Step("peering", "northd"),
    Step("public address"),
    Step("selector of the machine"),
    Step("migration", "cni-node1"),
    Step("network policy"),
    Step("migration", "controller"),
    Step("selector", "cni-node2"),
    Step("migration"),
    Step("network policy"),
    Step("peering", "cni-node1"),
    Step("public address", "controller"),
    Step("deletion"),
    Step("class"),
    Step("hostile exporter"),
    Step("hostile health"),
    Step("hostile proxy"),
    Step("daemon restart"),
    Step("importer_egress None"),
    Step("importer_egress Dedicated"),
)
"""Each change meets the pause or the state in which it can open the boundary or end a connection."""


async def violations_of(machine, sequence):
    return [f"{step}: {violation}" for step in sequence for violation in await machine.run(step)]


async def test_the_boundary_holds_through_the_changes_that_endanger_it():
    async with Machine.started() as machine:
        assert await violations_of(machine, HOSTILE_STEPS) == []


async def test_packets_flow_records_and_policy_check_agree_through_random_changes():
    async with Machine.started(compares_tools=True) as machine:
        assert await violations_of(machine, itertools.islice(steps(1), 10)) == []
