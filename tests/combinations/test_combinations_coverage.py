"""Every field and annotation is generated, or listed with the reason why it is not."""

from __future__ import annotations

import pytest

from tests.combinations import coverage, dense, generator
from tests.combinations.not_generated import listed_inputs, stands_for


@pytest.fixture(scope="module")
def missing():
    scenarios = [*map(dense.generate, range(150)), *map(generator.generate, range(30))]
    return coverage.all_inputs() - coverage.emitted_inputs(scenarios)


@pytest.mark.exhaustive
def test_each_input_is_generated_or_has_a_reason(missing):
    listed = listed_inputs()
    unexplained = [found for found in missing if not any(stands_for(entry, found) for entry in listed)]
    assert sorted(unexplained) == [], "generate these, or give a reason in not_generated.py"


@pytest.mark.exhaustive
def test_each_reason_is_for_an_input_that_exists_and_is_not_generated(missing):
    stale = [entry for entry in listed_inputs() if not any(stands_for(entry, found) for found in missing)]
    assert sorted(stale) == [], "remove these from not_generated.py"


def test_a_field_inside_a_list_is_an_input_and_a_selector_is_one():
    selector = {"properties": {"matchLabels": {}, "matchExpressions": {}}}
    schema = {"properties": {"routes": {"items": {"properties": {"cidr": {}}}}, "nodeSelector": selector}}
    assert list(coverage.schema_fields(schema, "spec")) == ["spec.routes.cidr", "spec.nodeSelector"]
