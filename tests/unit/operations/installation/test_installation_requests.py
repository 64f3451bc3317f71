"""The requests of `Cluster`: a failure is never taken for an absent object, and no page or conflict loses one."""

from __future__ import annotations

import argparse
import json
from unittest.mock import AsyncMock

import pytest

from ovnbridge.kube.connection import ApiError
from ovnbridge.kube.execute import CommandFailed
from ovnbridge.model.resource import CONFIG_MAP, SUBNET
from ovnbridge.operations.installation import arguments
from ovnbridge.operations.installation import cluster as cluster_module
from ovnbridge.operations.installation.cluster import is_ready, is_running
from ovnbridge.operations.sources.files import InputError
from tests.support.installations import READY, thing, workload
from tests.support.virtual_time import CLOCK, in_virtual_time, now


def settings(name="settings", namespace="kube-system", **data):
    return thing("v1", "ConfigMap", name, namespace, data=data)


def fail_next(cluster, method, *statuses):
    """Return the statuses that are still to come."""
    request = cluster.connection.request
    remaining = list(statuses)

    async def failing(verb, path, **options):
        if verb == method and remaining:
            raise ApiError(remaining.pop(0), "Reason", "planted")
        return await request(verb, path, **options)

    cluster.connection.request = failing
    return remaining


async def test_a_list_has_all_pages_of_the_chosen_namespaces(cluster, monkeypatch):
    monkeypatch.setattr(cluster_module, "_PAGE", 2)
    await cluster.store(*map(settings, "abcde"), settings("f", "default"))
    assert await cluster.names(CONFIG_MAP, None) == list("abcde")
    assert await cluster.names(CONFIG_MAP, "") == list("abcdef")
    assert await cluster.items(SUBNET) == []


async def test_an_object_is_changed_in_its_own_namespace(cluster):
    ours, theirs = settings(owner="us"), settings(namespace="default", owner="them")
    await cluster.store(ours, theirs)
    await cluster.patch(theirs, {"data": {"owner": "changed"}})
    assert (await cluster.current(theirs))["data"] == {"owner": "changed"}
    for _ in range(2):
        await cluster.delete(theirs)
    await cluster.patch(theirs, {"data": {}})
    assert await cluster.current(theirs) is None
    assert (await cluster.current(ours))["data"] == {"owner": "us"}


@pytest.mark.parametrize(
    ("method", "call"),
    [
        ("GET", lambda cluster: cluster.find(CONFIG_MAP, "settings")),
        ("GET", lambda cluster: cluster.items(CONFIG_MAP)),
        ("DELETE", lambda cluster: cluster.delete(settings())),
        ("PATCH", lambda cluster: cluster.patch(settings(), {})),
        ("PUT", lambda cluster: cluster.put(settings())),
    ],
    ids=["find", "items", "delete", "patch", "put"],
)
async def test_a_refusal_is_raised(cluster, method, call):
    await cluster.store(settings())
    fail_next(cluster, method, 403)
    with pytest.raises(ApiError, match="planted"):
        await call(cluster)


async def test_put_replaces_the_whole_object_and_a_dry_run_nothing(cluster):
    uid = (await cluster.put(settings(old="1")))["metadata"]["uid"]
    await cluster.put(settings(new="1"), dry_run=True)
    assert (await cluster.current(settings()))["data"] == {"old": "1"}
    fail_next(cluster, "PUT", 409, 409)
    stored = await cluster.put(settings(new="1"))
    assert (stored["data"], stored["metadata"]["uid"]) == ({"new": "1"}, uid)
    remaining = fail_next(cluster, "PUT", *[409] * 20)
    with pytest.raises(ApiError):
        await cluster.put(settings())
    assert remaining
    with pytest.raises(ApiError, match="no kind Odd in v1"):
        await cluster.put(thing("v1", "Odd", "x"))


@in_virtual_time
async def test_a_wait_outlasts_failures_and_ends_with_its_last_obstacle(monkeypatch):
    monkeypatch.setattr(cluster_module, "time", CLOCK)
    cluster = cluster_module.Cluster(None, "", patience=100)
    lines = []
    cluster.report = lines.append
    results = [ApiError(503, "Unavailable", "restarting"), CommandFailed("no container"), ["pending"], []]

    async def remaining():
        result = results.pop(0) if results else ["first", "second"]
        if isinstance(result, Exception):
            raise result
        return result

    await cluster.wait("it runs", remaining)
    assert (results, lines) == ([], [])
    began = now()
    with pytest.raises(TimeoutError, match="after 100 s waiting until it runs: first; second"):
        await cluster.wait("it runs", remaining)
    assert 100 <= now() - began < 105
    assert set(lines) == {"  waiting until it runs: first; second"}
    assert len(lines) < 10


@pytest.mark.parametrize(
    ("status", "metadata", "running", "ready"),
    [
        (READY, {}, True, True),
        (READY, {"deletionTimestamp": "2026-01-01T00:00:00Z"}, False, False),
        ({"phase": "Running", "conditions": [{"type": "Ready", "status": "Unknown"}]}, {}, True, False),
        ({"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "True"}]}, {}, False, False),
        (None, {}, False, False),
    ],
)
def test_running_and_ready(status, metadata, running, ready):
    pod = {"metadata": metadata, "status": status}
    assert (is_running(pod), is_ready(pod)) == (running, ready)


async def test_the_namespace_is_the_given_one_or_the_only_one_with_agents(cluster, monkeypatch):
    async def chosen(*words):
        parser = argparse.ArgumentParser()
        arguments.add_cluster_options(parser)
        values = parser.parse_args(words)
        assert (values.kubeconfig, values.context) == ("", "")
        cluster.namespace = values.namespace
        await arguments.find_namespace(cluster)
        return cluster.namespace

    monkeypatch.delenv("KUBE_OVN_NS", raising=False)
    assert await chosen() == "kube-system"
    agents = workload("DaemonSet", "kube-ovn-cni", metadata={"namespace": "default"})
    await cluster.store(agents, workload("DaemonSet", "other"))
    assert await chosen() == "default"
    await cluster.store(workload("DaemonSet", "kube-ovn-cni"))
    with pytest.raises(InputError, match="default, kube-system have a DaemonSet"):
        await chosen()
    monkeypatch.setenv("KUBE_OVN_NS", "variable")
    assert [await chosen(), await chosen("-n", "given")] == ["variable", "given"]


async def test_put_names_the_version_that_it_replaces(cluster, monkeypatch):
    """The API server requires that for custom resources and CRDs."""
    stored = await cluster.put(settings())
    monkeypatch.setattr(cluster.connection, "request", request := AsyncMock(wraps=cluster.connection.request))
    await cluster.put(settings() | {"metadata": stored["metadata"] | {"resourceVersion": "of a backup"}})
    sent = json.loads(request.await_args.kwargs["body"])
    assert sent["metadata"]["resourceVersion"] == stored["metadata"]["resourceVersion"]
