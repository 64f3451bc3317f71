"""The fixed scenarios, in one lab. `python -m tests.combinations --seed SEED` repeats a seed and reduces it."""

from __future__ import annotations

from dataclasses import replace

import pytest
import pytest_asyncio

from ovnbridge.model.resource import SERVICE
from tests.combinations import dense
from tests.combinations.addresses import Block
from tests.combinations.fixed_seeds import DENSE_SEEDS, FIXED_SEEDS
from tests.combinations.generator import generate
from tests.combinations.known_faults import known_faults
from tests.combinations.manifests import Key
from tests.combinations.model import DEFAULT_VPC, Pod, Service, Subnet
from tests.combinations.runner import Runner
from tests.combinations.steps import Fault, FaultKind, Put, Step
from tests.combinations.trials import Part, Rule, Trial

pytestmark = [pytest.mark.features, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(900)]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def runner():
    async with Runner() as runner:
        yield runner


@pytest.mark.parametrize("seed", FIXED_SEEDS)
async def test_a_generated_scenario_passes_all_checks(runner, seed):
    unexpected, seen = [], set()
    for failure in await runner.run(generate(seed), known_faults):
        explanations = known_faults(failure.violation, failure.cluster)
        seen.update(fault.name for fault in explanations)
        if not explanations:
            unexpected.append(f"step {failure.step + 1}: {failure.violation.signature}: {failure.violation.detail}")

    assert not unexpected, "\n".join(unexpected)
    if seen:
        pytest.xfail("; ".join(sorted(seen)))


@pytest.mark.parametrize("seed", DENSE_SEEDS)
async def test_a_dense_scenario_passes_its_trials(runner, seed):
    failures = await runner.run(dense.generate(seed), known_faults)

    assert [failure.violation for failure in failures if not known_faults(failure.violation, failure.cluster)] == []


async def test_a_node_port_follows_a_gateway_change_that_its_node_missed(runner):
    subnet = Subnet("net020", DEFAULT_VPC, Block("10.33.0.0/24", "fd00:10:33::/112"), nat_outgoing=True)
    pod = Pod("pod022", subnet.name, 22, "node1")
    service = Service("service030", subnet.name, 30, pod.app, node_port=30030, local=True)
    centralized = replace(subnet, gateway_node="node2")
    steps = [
        Step((Put(subnet), Put(pod), Put(service))),
        Step((Put(centralized),), Fault(FaultKind.CUT_NODE, pod.node)),
    ]

    assert await runner.run(steps) == []


async def test_both_layouts_serve_a_local_service_with_ipv6_in_ovn(runner):
    """The gateway node has no endpoint, so its proxy cannot stand in for OVN."""
    subnet = Subnet("net020", DEFAULT_VPC, Block("10.33.0.0/24", "fd00:10:33::/112"), nat_outgoing=True)
    subnet = replace(subnet, gateway_node="node2")
    pods = (Pod("pod022", subnet.name, 22, "node1"), Pod("pod024", subnet.name, 24, "node1", "db"))
    service = Service("service030", subnet.name, 30, "web")
    local = (Key(SERVICE, subnet.name, service.name), {"spec": {"internalTrafficPolicy": "Local"}})
    trial = Trial("a Local Service", Rule.LAYOUTS_AGREE, (Part("the policy", additions=(local,)),))

    assert await runner.run([Step(tuple(map(Put, (subnet, *pods, service))), trials=(trial,))]) == []
