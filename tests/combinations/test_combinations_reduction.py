"""The reducer, with failures that are conditions on the model."""

from __future__ import annotations

import yaml

from tests.combinations.generator import Feature, generate
from tests.combinations.model import Attachment, Fip, Pod, Service
from tests.combinations.reduction import reduce
from tests.combinations.report import scenario_text
from tests.combinations.steps import Fault, FaultKind, Remove, Step, clusters_of


def scenario_with(kind):
    scenarios = (generate(seed, tuple(Feature)) for seed in range(100))
    return next(steps for steps in scenarios if last_cluster(steps).all(kind))


def last_cluster(steps):
    return list(clusters_of(steps))[-1]


async def has_floating_ip(steps):
    return bool(last_cluster(steps).all(Fip))


async def test_a_failure_of_one_item_is_reduced_to_that_item_and_what_it_needs():
    reduced = await reduce(scenario_with(Fip), has_floating_ip)

    (step,) = reduced
    assert (step.fault, step.tenant_pod) == (None, None)
    cluster = last_cluster(reduced)
    for item in cluster:
        assert not cluster.remove(item.name).all(Fip)


async def test_a_failure_that_needs_a_fault_and_a_removal_keeps_both():
    steps = scenario_with(Service)
    service = last_cluster(steps).first(Service)
    fault = Fault(FaultKind.KILL, "webhook")

    async def fails(candidate):
        clusters = list(clusters_of(candidate))
        transitions = zip(clusters, clusters[1:], candidate[1:])
        return any(
            service.name in old and service.name not in new and step.fault == fault for old, new, step in transitions
        )

    first, second = await reduce((*steps, Step((Remove(service.name),), fault)), fails)

    assert second == Step((Remove(service.name),), fault)
    assert not last_cluster((first,)).all((Pod, Attachment))


async def test_without_time_the_scenario_stays_as_it_is():
    steps = scenario_with(Fip)
    assert await reduce(steps, has_floating_ip, has_time=lambda: False) == steps


async def test_the_report_is_a_manifest():
    reduced = await reduce(scenario_with(Fip), has_floating_ip)
    kinds = {document["kind"] for document in yaml.safe_load_all(scenario_text(reduced))}
    assert {"Namespace", "Subnet"} <= kinds
    assert kinds & {"OvnFip", "IptablesFIPRule"}
