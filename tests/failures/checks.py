"""Runs one row of the failure table against an installation."""

from __future__ import annotations

import asyncio
import json

from ovnbridge.model.resource import POD
from tests.failures.installation import eventually

_RECOVERY_SECONDS = 300


async def check(cluster, failure):
    """Assert what the row states while its cause is present, and that all is well after it."""
    client, pod = await cluster.lab.client(), f"new-{failure.name}"
    async with failure.cause(cluster) as namespace:
        namespace = namespace or "default"
        if failure.new_pods is not None:
            await _create_pod(client, namespace, pod)
        await _alerts_fire(cluster, failure)
        await _commands_report(cluster, failure)
        if failure.traffic:
            await eventually(lambda: _pods_reach_each_other(cluster), "running pods reach each other", 30)
        else:
            assert not await _pods_reach_each_other(cluster), "running pods reach each other"
        if failure.new_pods:
            await eventually(lambda: _has_started(client, namespace, pod), "a new pod starts")
        elif failure.new_pods is not None:
            assert not await _has_started(client, namespace, pod), "a new pod has started"
    if failure.new_pods is None:
        await _create_pod(client, namespace, pod)
    await eventually(lambda: _has_started(client, namespace, pod), "the new pod starts afterwards", _RECOVERY_SECONDS)
    await client.delete(POD, namespace, pod, grace=0)
    await all_is_well(cluster)


async def all_is_well(cluster):
    """Wait until pods reach each other, no alert is firing or pending, and `status` has nothing to report."""
    await eventually(lambda: _pods_reach_each_other(cluster), "running pods reach each other", _RECOVERY_SECONDS)
    await _settles(lambda: cluster.prometheus.alerts("firing", "pending"), "alerts remain", _RECOVERY_SECONDS)

    async def complaint():
        status = await cluster.command("status")
        unobserved = "cannot be queried" in status.stdout
        return status.stdout + status.stderr if status.returncode or unobserved else ""

    await _settles(complaint, "status reports", _RECOVERY_SECONDS)


async def _settles(problem, what, timeout):
    """Wait until `problem` returns nothing. The error has its last result."""
    last = None

    async def is_gone():
        nonlocal last
        last = await problem()
        return not last

    try:
        await eventually(is_gone, what, timeout)
    except TimeoutError:
        raise AssertionError(f"{what}: {last}") from None


async def _alerts_fire(cluster, failure):
    async def missing():
        return set(failure.alerts) - await cluster.prometheus.alerts("firing")

    await _settles(missing, "alerts do not fire", 150)


async def _commands_report(cluster, failure):
    async def difference():
        status, doctor = await asyncio.gather(
            *(cluster.command(name, "--output=json") for name in ("status", "doctor"))
        )
        return "" if _as_expected(failure, status, doctor) else f"{status}\n{doctor}"

    await _settles(difference, "the commands report something else", 180)


def _as_expected(failure, status, doctor):
    if failure.error:
        return all(done.returncode == 1 and failure.error in done.stderr for done in (status, doctor))
    if 1 in (status.returncode, doctor.returncode):
        return False
    summary = json.loads(status.stdout)
    for findings in (json.loads(doctor.stdout)["findings"], summary["findings"] + summary["notes"]):
        if not set(failure.findings) <= {finding["check"] for finding in findings}:
            return False
    return set(failure.unready) <= {daemon["part"] for daemon in summary["daemons"]}


async def _create_pod(client, namespace, name):
    spec = {"nodeName": "node2", "containers": [{"name": "new", "image": "new"}]}
    await client.create(POD, {"metadata": {"name": name, "namespace": namespace}, "spec": spec})


async def _has_started(client, namespace, name):
    return bool((await client.get(POD, namespace, name))["status"].get("podIP"))


async def _pods_reach_each_other(cluster):
    source, target = cluster.pingers["node1"], cluster.pingers["node2"]
    ping = ("ping", "-c3", "-i0.2", "-W2", target["status"]["podIP"])
    done = await cluster.lab.exec(source["metadata"]["name"], *ping, namespace="kube-system", check=False, timeout=30)
    return done.returncode == 0
