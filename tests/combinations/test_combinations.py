"""The fixed seeds, in one lab. `python -m tests.combinations --seed SEED` repeats one and reduces its failures."""

from __future__ import annotations

import pytest
import pytest_asyncio

from tests.combinations.fixed_seeds import FIXED_SEEDS
from tests.combinations.generator import generate
from tests.combinations.known_faults import KNOWN_FAULTS, known_faults
from tests.combinations.runner import Runner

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
    fixed = {fault.name for fault in KNOWN_FAULTS if fault.seed == seed} - seen
    assert not fixed, f"remove these from KNOWN_FAULTS, because they no longer occur: {fixed}"
    if seen:
        pytest.xfail("; ".join(sorted(seen)))
