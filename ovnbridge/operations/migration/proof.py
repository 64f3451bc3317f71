"""Ends a migration and a rollback with new pods, because running pods keep working under a controller that is wrong.

The tests of `verify` run under Kube-OVN first. One that fails there too does not count afterwards. `new_pods.py` adds
pods in the users' own namespaces.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Collection, Mapping
from typing import Final

from ovnbridge.kube.execute import CommandFailed
from ovnbridge.model.resource import NAMESPACE, NODE
from ovnbridge.operations.installation import parts, switches
from ovnbridge.operations.installation.cluster import Cluster, Json, is_ready, name_of
from ovnbridge.operations.migration import closing, new_pods, traffic
from ovnbridge.operations.migration.saved import Journal
from ovnbridge.operations.verify import run, sample
from ovnbridge.operations.verify.causes import Evidence
from ovnbridge.operations.verify.manifests import Image
from ovnbridge.operations.verify.report import Test

_MAX_NODES: Final = 3
_START_SECONDS: Final = 120
_ADDRESS: Final = re.compile(r" \S+\)$")


async def subnets_now(cluster: Cluster) -> dict[str, list[str]]:
    """Return the subnets of each namespace's new pods."""
    return {name_of(namespace): closing.subnets_of(namespace) for namespace in await cluster.items(NAMESPACE)}


async def baseline(cluster: Cluster, agent: Json) -> list[str]:
    """Return the tests that fail already. `agent` is ovnbridge's DaemonSet, which names the image."""
    failed = _failed(await _verify(_impatient(cluster), agent)) if await _has_programs(cluster) else []
    for test in failed:
        cluster.report(f"  this fails under Kube-OVN, and will not count: {test.name}: {test.detail}")
    return list(map(_in_any_run, failed))


async def conclude(cluster: Cluster, journal: Journal, agent: Json, *, verifies: bool) -> None:
    """Run the tests, remove the traffic test's pods, and finish the journal if all have passed."""
    journal.failures = []
    if verifies:
        cluster.report("testing with new pods")
        journal.failures = await failures(cluster, agent, journal.failed_before, journal.subnets_before)
    await traffic.stop_probes(cluster)
    journal.finished = not journal.failures


async def failures(
    cluster: Cluster, agent: Json, excused: Collection[str], subnets: Mapping[str, list[str]]
) -> list[str]:
    """Describe the tests that fail. `excused` is from `baseline`, and `subnets` from `subnets_now`."""
    if not await _has_programs(cluster):
        return [f"the image {parts.image_of(agent)} is older than 0.6.0, and cannot run the tests"]
    cluster = _impatient(cluster)
    tests = [*await new_pods.tests(cluster, _image(agent), subnets), *await _verify(cluster, agent)]
    cluster.report(f"  {sum(test.result == 'passed' for test in tests)} tests with new pods have passed")
    return [f"{test.name}: {test.detail}" for test in _failed(tests) if _in_any_run(test) not in excused]


def _failed(tests: list[Test]) -> list[Test]:
    return [test for test in tests if test.result == "failed"]


def _in_any_run(test: Test) -> str:
    """Return a test's name without its address."""
    return f"{test.group}: {_ADDRESS.sub(')', test.name)}"


def _impatient(cluster: Cluster) -> Cluster:
    cluster = copy.copy(cluster)
    cluster.patience = min(cluster.patience, _START_SECONDS)
    return cluster


def _image(agent: Json) -> Image:
    return Image(parts.image_of(agent), parts.pull_secrets(agent))


async def _has_programs(cluster: Cluster) -> bool:
    pod = max(await traffic.probe_pods(cluster), key=is_ready)
    try:
        await cluster.run(pod, "python3", "-c", "import ovnbridge.probe.answers")
    except CommandFailed as error:
        if "ModuleNotFoundError" not in str(error):
            raise
        return False
    return True


async def _verify(cluster: Cluster, agent: Json) -> list[Test]:
    async def examine() -> Evidence:
        return Evidence()

    with_switch = await switches.by_node(cluster)
    nodes = [node for node in await cluster.items(NODE) if name_of(node) in with_switch]
    scope = run.Scope(sample.of_nodes(nodes, _MAX_NODES, with_switch), len(nodes), _image(agent))
    return (await run.verify(cluster, scope, examine)).tests
