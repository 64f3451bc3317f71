"""`reflector`: the sink equals the server whatever the stream does; lost continuity means a list, never a hot loop."""

from __future__ import annotations

import asyncio
import itertools
import time
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
from kube_harness import (
    Cut,
    Scripted,
    Table,
    bookmark,
    create_pods,
    event,
    page,
    pod_at,
    pod_body,
    pod_value,
    reject,
    running,
    status,
    until,
    watch,
)
from ovnbridge_lab.api import ApiServer

from ovnbridge.engine.failures import Failures
from ovnbridge.engine.world import World
from ovnbridge.kube import reflector as reflector_module
from ovnbridge.kube.cache import Cache
from ovnbridge.kube.connection import Connection
from ovnbridge.kube.reflector import Reflector
from ovnbridge.model.cluster_policy import ClusterNetworkPolicy
from ovnbridge.model.kube import Namespace, Node, Pod
from ovnbridge.model.resource import (
    CLUSTER_NETWORK_POLICY,
    CUSTOM_RESOURCE_DEFINITION,
    NAMESPACE,
    NETWORK_ATTACHMENT_DEFINITION,
    NODE,
    POD,
    Resource,
)
from ovnbridge.reactor.sources import KubeSource
from tests.support.containment import Planted


class Sleeps:
    """Replaces asyncio.sleep: records the requested duration, and returns soon."""

    def __init__(self) -> None:
        self.seconds: list[float] = []

    async def __call__(self, seconds: float) -> None:
        self.seconds.append(seconds)
        await asyncio.sleep(0.001)


def reflect(connection: Connection, table: Table, **options: Any) -> Reflector[Pod]:
    return Reflector(connection=connection, resource=POD, decoder=Pod, sink=table, **options)


# ---- against the embedded server


async def test_lists_in_pages_and_follows(server: ApiServer, connection: Connection) -> None:
    await create_pods(connection, *"abcdefg")
    table = Table()
    reflector = reflect(connection, table, page_size=3)
    async with running(reflector.run()):
        await reflector.synced.wait()
        assert table.names() == {f"default/{name}" for name in "abcdefg"}
        assert server.requests["GET", "core/pods"] == 3
        assert table.replaced == 1
        await connection.patch(POD, "default", "a", {"metadata": {"labels": {"x": "1"}}})
        await connection.delete(POD, "default", "b", grace=0)
        await create_pods(connection, "h")
        await until(lambda: table.log == [("default/a", True), ("default/b", False), ("default/h", True)])
    assert table.tables["Pod"]["default/a"].metadata.labels == {"x": "1"}


async def test_a_list_reaches_the_world_in_steps_and_replies_overtake_it(
    connection: Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reflector_module, "SLICE_SECONDS", 0.0)
    names = [f"p{number:03}" for number in range(200)]
    await create_pods(connection, *names)
    world = World()
    world.put("Pod", "default/gone", pod_value("gone", "1"))
    source = KubeSource(world, lambda: None)
    reflector: Reflector[Pod] = Reflector(connection=connection, resource=POD, decoder=Pod, sink=source)
    running_reflector = asyncio.create_task(reflector.run())
    sizes: set[int] = set()
    replied = False
    while not reflector.synced.is_set():
        await asyncio.sleep(0)
        sizes.add(world.size("Pod"))
        if not replied and 5 < world.size("Pod") < len(names):  # in the middle of it, for a pod that is still to come
            reflector.observe(pod_at("p199", 10**6, labels={"from": "reply"}))
            replied = True
    running_reflector.cancel()
    assert replied
    assert len(sizes) > 5, "the loop went on in between"
    assert set(world.keys("Pod")) == {f"default/{name}" for name in names}
    last = world.get("Pod", "default/p199")
    assert isinstance(last, Pod)
    assert last.metadata.labels == {"from": "reply"}


async def test_selectors_and_transform_narrow(connection: Connection) -> None:
    for name, node in (("a", "n1"), ("b", "n2"), ("host", "n1")):
        await connection.create(POD, "default", pod_body(name, node=node))
    table = Table()
    reflector = reflect(
        connection,
        table,
        field_selector="spec.nodeName=n1",
        transform=lambda pod: None if pod.metadata.name == "host" else pod,
    )
    async with running(reflector.run()):
        await reflector.synced.wait()
        assert table.names() == {"default/a"}
        reply = await connection.patch(POD, "default", "b", {"metadata": {"labels": {"x": "1"}}})
        reflector.observe(reply)
        assert table.names() == {"default/a"}


async def test_events_that_change_no_cached_field_are_not_delivered(connection: Connection) -> None:
    await create_pods(connection, "a", "b")
    table = Table()
    reflector = reflect(connection, table)
    async with running(reflector.run()):
        await reflector.synced.wait()
        await connection.patch(
            POD, "default", "a", {"status": {"startTime": "2024-01-01T00:00:00Z"}}, subresource="status"
        )
        await connection.patch(POD, "default", "b", {"metadata": {"labels": {"x": "1"}}})
        await until(lambda: table.log)
        assert table.log == [("default/b", True)]
        assert reflector.events >= 2


async def test_a_dropped_watch_resumes_without_a_list(server: ApiServer, connection: Connection) -> None:
    await create_pods(connection, "a")
    table = Table()
    reflector = reflect(connection, table)
    async with running(reflector.run()):
        await reflector.synced.wait()
        await until(lambda: server.faults.open_watches)
        server.faults.drop_watches()
        await create_pods(connection, "b")
        await until(lambda: "default/b" in table.names())
    assert reflector.lists == 1


async def test_an_expired_watch_relists_and_finds_deletions(server: ApiServer, connection: Connection) -> None:
    await create_pods(connection, "a", "b")
    table = Table()
    reflector = reflect(connection, table)
    async with running(reflector.run()):
        await reflector.synced.wait()
        await until(lambda: server.faults.open_watches)
        server.faults.fail(503, count=None, match=r"GET /api/v1/pods")
        server.faults.drop_watches()
        await connection.delete(POD, "default", "a", grace=0)
        await create_pods(connection, "c")
        server.compact()  # what was missed cannot be had from a watch any more
        server.faults.clear()
        await until(lambda: table.names() == {"default/b", "default/c"})
    assert reflector.lists == 2


async def test_a_reply_is_in_the_cache_before_its_event(server: ApiServer, connection: Connection) -> None:
    await create_pods(connection, "a")
    table = Table()
    reflector = reflect(connection, table)
    async with running(reflector.run()):
        await reflector.synced.wait()
        reply = await connection.request("GET", "/api/v1/namespaces/default/pods/a")
        patched = await connection.patch(POD, "default", "a", {"metadata": {"annotations": {"x": "1"}}})
        reflector.observe(msgspec.json.encode(patched))
        assert table.tables["Pod"]["default/a"].metadata.annotations == {"x": "1"}
        reflector.observe(reply)
        assert table.tables["Pod"]["default/a"].metadata.annotations == {"x": "1"}
        reflector.observe(status(200, "Success"))
        reflector.observe(b"no json")


async def test_an_optional_kind_may_be_missing(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    table = Table()
    missing = Reflector(
        connection=connection, resource=NETWORK_ATTACHMENT_DEFINITION, decoder=Namespace, sink=table, optional=True
    )
    async with running(missing.run()):
        await asyncio.wait_for(missing.synced.wait(), 5)
    assert table.tables == {NETWORK_ATTACHMENT_DEFINITION.kind: {}}
    assert table.unserved == {NETWORK_ATTACHMENT_DEFINITION.kind}


def policies_crd(*versions: str) -> dict[str, Any]:
    """A definition of ClusterNetworkPolicy that serves these versions."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    names = {"kind": "ClusterNetworkPolicy", "plural": "clusternetworkpolicies", "singular": "clusternetworkpolicy"}
    served = [
        {
            "name": name,
            "served": True,
            "storage": name == versions[-1],
            "schema": schema,
            "subresources": {"status": {}},
        }
        for name in versions
    ]
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"clusternetworkpolicies.{CLUSTER_NETWORK_POLICY.group}"},
        "spec": {"group": CLUSTER_NETWORK_POLICY.group, "names": names, "scope": "Cluster", "versions": served},
    }


@pytest.mark.parametrize("versions", [("v1alpha2",), ("v1alpha2", "v1beta1"), ("v1beta1",)])
async def test_cluster_policies_are_read_in_the_version_that_is_served(
    versions: tuple[str, ...], connection: Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nothing waits for a definition that is not there, and one that comes later is found."""
    monkeypatch.setattr("ovnbridge.kube.reflector.OPTIONAL_RETRY_SECONDS", 0.05)
    table, resource = Table(), CLUSTER_NETWORK_POLICY
    reflector = Reflector(
        connection=connection, resource=resource, decoder=ClusterNetworkPolicy, sink=table, optional=True
    )
    async with running(reflector.run()):
        await asyncio.wait_for(reflector.synced.wait(), 5)
        assert table.unserved == {resource.kind}
        await connection.create(CUSTOM_RESOURCE_DEFINITION, "", policies_crd(*versions))
        body = {"apiVersion": f"{resource.group}/{versions[0]}", "kind": resource.kind, "metadata": {"name": "p"}}
        await connection.create(resource, "", body)
        await until(lambda: table.names(resource.kind) == {"p"})
        assert reflector.objects["p"].api_version == body["apiVersion"]
        await connection.patch(resource, "", "p", {"status": {"conditions": [{"type": "Ready"}]}}, subresource="status")
        await until(lambda: reflector.objects["p"].status.conditions)


async def test_a_definition_that_drops_a_version_loses_no_policy(server: ApiServer, connection: Connection) -> None:
    table, resource = Table(), CLUSTER_NETWORK_POLICY
    name = policies_crd("v1beta1")["metadata"]["name"]
    await connection.create(CUSTOM_RESOURCE_DEFINITION, "", policies_crd("v1alpha2", "v1beta1"))
    body = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": {"name": "p"}}
    await connection.create(resource, "", body)
    reflector = Reflector(
        connection=connection, resource=resource, decoder=ClusterNetworkPolicy, sink=table, optional=True
    )
    async with running(reflector.run()):
        await until(lambda: table.names(resource.kind) == {"p"})
        await connection.patch(CUSTOM_RESOURCE_DEFINITION, "", name, {"spec": policies_crd("v1beta1")["spec"]})
        server.faults.drop_watches()  # as a real server does
        await until(lambda: reflector.objects["p"].api_version.endswith("v1beta1"))
    assert not table.unserved


async def test_one_cache_for_many_askers(server: ApiServer, connection: Connection) -> None:
    await create_pods(connection, "a")
    await connection.create(POD, "default", pod_body("b", node="n2"))
    table = Table()
    cache = Cache(connection=connection, sink=table)
    cache.want(POD, Pod, field_selector="spec.nodeName=n1")
    cache.want(POD, Pod)
    cache.want(NAMESPACE, Namespace, consistent=False)
    cache.want(NAMESPACE, Namespace, consistent=False)
    with pytest.raises(ValueError):
        cache.want(POD, Namespace)
    assert cache.unsynced() == ["Pod", "Namespace"]
    async with running(cache.run()):
        await cache.synced()
        assert table.names() == {"default/a", "default/b"}
        assert server.requests["GET", "core/namespaces"] <= 2
        cache.want(NODE, Node)
        await cache.synced()
        assert "Node" in table.tables
        assert cache.get("Pod", "default/a") == table.get("Pod", "default/a")
        assert cache.version("Pod", "default/a").isdigit()
        assert cache.version("Pod", "default/none") == ""
        assert cache.unsynced() == []


async def test_selections_by_name_get_a_watch_each(connection: Connection) -> None:
    await create_pods(connection, "a", "b", "c")
    table = Table()
    cache = Cache(connection=connection, sink=table)
    for name in "abd":
        cache.want(POD, Pod, field_selector=f"metadata.name={name}")
    async with running(cache.run()):
        await cache.synced()
        assert table.names() == {"default/a", "default/b"}
        await create_pods(connection, "e", "d")
        await until(lambda: cache.get("Pod", "default/d"))
        assert table.names() == {"default/a", "default/b", "default/d"}
        assert cache.version("Pod", "default/b").isdigit()


async def test_selections_by_labels_get_a_watch_each_and_may_overlap(connection: Connection) -> None:
    async def label(name: str, **labels: str | None) -> None:
        await connection.patch(POD, "default", name, {"metadata": {"labels": labels}})

    await create_pods(connection, "a", "b", "c")
    await label("a", old="1", new="1")
    table = Table()
    cache = Cache(connection=connection, sink=table)
    for selector in ("new=1", "old"):
        cache.want(POD, Pod, label_selector=selector)
    async with running(cache.run()):
        await cache.synced()
        assert table.names() == {"default/a"}
        await label("a", old=None)
        await label("b", old="1")
        await until(lambda: cache.get("Pod", "default/b"))
        assert table.names() == {"default/a", "default/b"}
        await label("a", new=None)
        await until(lambda: table.names() == {"default/b"})


# ---- byte for byte


async def scripted(
    script: Scripted, *expected: str, seconds: float = 10, **options: Any
) -> tuple[Table, Reflector[Pod], Sleeps]:
    """Run a reflector against the script until exactly the expected pods are there."""
    table, sleeps = Table(), Sleeps()
    wanted = {f"default/{name}" for name in expected}
    async with script.serve() as connection:
        reflector = reflect(connection, table, sleep=sleeps, **options)
        async with running(reflector.run()):
            await until(lambda: table.replaced and table.names() == wanted, timeout=seconds)
    return table, reflector, sleeps


async def test_an_expired_continue_token_starts_the_list_over() -> None:
    script = Scripted()
    script.lists = [
        page(5, pod_at("old", 1), token="t"),
        reject(410, "Expired"),
        page(9, pod_at("a", 2), token="u"),
        page(9, pod_at("b", 3)),
    ]
    script.watches = [watch()]
    await scripted(script, "a", "b")
    assert [request.get("continue") for request in script.requests[:4]] == [None, "t", None, "u"]


async def test_tokens_that_always_expire_end_in_one_unpaged_list() -> None:
    script = Scripted()

    def answer(request: Any) -> Any:
        if "continue" in request.query:
            return status(410, "Expired")
        return page(5, pod_at("a", 1), token="t" if "limit" in request.query else "")(request)

    script.lists = [answer]
    script.watches = [watch()]
    await scripted(script, "a")
    assert "limit" not in [r for r in script.requests if "watch" not in r][-1]


@pytest.mark.parametrize(
    "fault",
    [
        watch(event("ERROR", status(410, "Expired"))),
        watch(event("ERROR", status(504, "Timeout", message="Too large resource version"))),
        watch(b'{"type":"MODIFIED","object":}\n'),
        watch(b"\xff\xfe garbage\n"),
        watch(b"[]\n"),
        watch(event("SURPRISE", pod_at("a", 12))),
        watch(event("MODIFIED", pod_at("a", 3))),
        watch(bookmark(12) + event("MODIFIED", pod_at("a", 11))),
        watch(event("BOOKMARK", {"metadata": {}})),
    ],
    ids=["410", "504", "not-json", "not-utf8", "no-event", "unknown-type", "backwards", "bookmark", "no-version"],
)
async def test_lost_continuity_relists(fault: Any) -> None:
    script = Scripted()
    script.lists = [page(10, pod_at("a", 5)), page(20, pod_at("b", 15))]
    script.watches = [fault, watch()]
    _, reflector, sleeps = await scripted(script, "b")
    assert reflector.lists == 2
    assert sleeps.seconds


@pytest.mark.parametrize("end", [Cut, 0.0], ids=["reset", "closed"])
@pytest.mark.parametrize("current", [page(20), reject(503, "ServiceUnavailable")], ids=["behind", "unavailable"])
async def test_a_server_that_may_be_restored_is_listed_again(end: Any, current: Any) -> None:
    """As after a restore of etcd, the second watch is accepted and delivers nothing."""
    scripted, table = Scripted(), Table()
    scripted.lists = [page(500, pod_at("lost", 400)), page(20, pod_at("restored", 10))]
    scripted.watches = [watch(end), watch()]
    scripted.current = current
    async with scripted.serve() as connection, running(reflect(connection, table, consistent=False).run()):
        await until(lambda: table.names() == {"default/restored"})


async def test_a_resumed_watch_without_events_counts_as_connected() -> None:
    scripted = Scripted()
    scripted.lists = [page(5)]
    scripted.watches = [watch(Cut), watch()]
    async with scripted.serve() as connection:
        reflector = reflect(connection, Table())
        async with running(reflector.run()):
            await until(lambda: reflector.watches == 2 and reflector.connected)


async def test_http_410_relists() -> None:
    script = Scripted()
    script.lists = [page(10, pod_at("a", 5)), page(20, pod_at("b", 15))]
    script.watch_refusals = [status(410, "Expired")]
    script.watches = [watch()]
    _, reflector, _ = await scripted(script, "b")
    assert reflector.lists == 2


async def test_a_line_cut_in_the_middle_is_not_an_event() -> None:
    script = Scripted()
    script.lists = [page(10)]
    whole, half = event("ADDED", pod_at("a", 11)), event("ADDED", pod_at("b", 12))[:-20]
    script.watches = [watch(whole + half, 0.05, Cut), watch(event("ADDED", pod_at("c", 13)))]
    _, reflector, _ = await scripted(script, "a", "c")
    assert reflector.lists == 1
    assert [r["resourceVersion"] for r in script.requests if "watch" in r] == ["10", "11"]


async def test_a_stream_that_ends_in_half_a_line_is_resumed() -> None:
    script = Scripted()
    script.lists = [page(10)]
    script.watches = [watch(event("ADDED", pod_at("a", 11))[:30], 0.0), watch(event("ADDED", pod_at("a", 11)))]
    _, reflector, _ = await scripted(script, "a")
    assert reflector.lists == 1


async def test_bookmarks_move_the_resume_point() -> None:
    script = Scripted()
    script.lists = [page(10)]
    script.watches = [watch(bookmark(77), 0.0), watch(event("ADDED", pod_at("a", 78)))]
    await scripted(script, "a")
    assert [r["resourceVersion"] for r in script.requests if "watch" in r] == ["10", "77"]
    assert all(r["allowWatchBookmarks"] == "true" for r in script.requests if "watch" in r)


async def test_empty_streams_back_off_and_end_in_a_list() -> None:
    script = Scripted()
    script.lists = [page(10), page(20, pod_at("a", 15))]
    script.watches = [*[watch(0.0)] * (reflector_module.FRUITLESS + 1), watch()]
    _, _, sleeps = await scripted(script, "a")
    first = sleeps.seconds[: reflector_module.FRUITLESS]
    assert all(later > 1.01 * earlier / 2 for earlier, later in itertools.pairwise(first))
    assert sum(first) > 5


async def test_a_huge_event_is_read() -> None:
    script = Scripted()
    script.lists = [page(10)]
    line = event("ADDED", pod_at("a", 11, annotations={"big": "x" * (6 << 20)}))
    parts = [line[i : i + 100_000] for i in range(0, len(line), 100_000)]
    script.watches = [watch(*parts)]
    table, _, _ = await scripted(script, "a")
    assert len(table.tables["Pod"]["default/a"].metadata.annotations["big"]) == 6 << 20


async def test_an_endless_line_ends_the_watch() -> None:
    script = Scripted()
    script.lists = [page(10)]
    script.watches = [watch(*[b"x" * (1 << 20)] * 9), watch(event("ADDED", pod_at("a", 11)))]
    await scripted(script, "a")
    assert script.counts["watch"] == 2


async def test_many_events_in_one_chunk_and_one_in_many() -> None:
    script = Scripted()
    script.lists = [page(10)]
    burst = b"".join(event("ADDED", pod_at(f"p{i}", 11 + i)) for i in range(500))
    single = event("ADDED", pod_at("last", 999))
    script.watches = [watch(burst, *[single[i : i + 1] for i in range(len(single))])]
    await scripted(script, "last", *[f"p{i}" for i in range(500)])


async def test_an_object_that_cannot_be_read_stops_no_other() -> None:
    script = Scripted()
    bad, worse = pod_at("bad", 4), pod_at("worse", 6)
    bad["metadata"]["labels"] = 7
    worse["spec"]["containers"] = {"a": 1}
    deep = pod_at("deep", 7)
    script.lists = [page(10, pod_at("a", 3), bad, deep), page(30, pod_at("a", 23), worse, pod_at("deep", 7))]
    good_then_bad = pod_at("deep", 12)
    good_then_bad["spec"]["nodeName"] = []
    script.watches = [
        watch(
            event("MODIFIED", good_then_bad)
            + event("ADDED", worse | {"metadata": worse["metadata"] | {"resourceVersion": "13"}})
            + event("ADDED", pod_at("b", 14))
            + event("ERROR", status(410, "Gone"))
        ),
        watch(event("ADDED", pod_at("end", 31))),
    ]
    reports: list[tuple[str, str, str]] = []

    def report(resource: Resource, name: str, namespace: str, error: str) -> None:
        reports.append((resource.kind, namespace, name))

    table, reflector, _ = await scripted(script, "a", "deep", "end", on_malformed=report)
    assert reports == [("Pod", "default", name) for name in ("bad", "deep", "worse", "worse")]
    assert table.tables["Pod"]["default/deep"].spec.node_name == "n1"
    assert reflector.malformed == 4


async def test_an_object_that_makes_the_decoder_raise_is_a_failure_until_it_goes() -> None:
    def transform(pod):
        if pod.metadata.name.startswith("bad"):
            raise Planted
        return pod

    script = Scripted()
    script.lists = [page(10, pod_at("bad", 3), pod_at("bad-deleted", 4), pod_at("a", 5))]
    script.watches = [watch(event("DELETED", pod_at("bad-deleted", 11)) + event("ADDED", pod_at("end", 12)))]
    failures = Failures()
    await scripted(script, "a", "end", transform=transform, failures=failures)
    assert list(failures.by_object) == [("Pod", "default/bad")]


async def test_a_list_keeps_what_it_cannot_read_and_what_is_equal() -> None:
    script = Scripted()
    broken = pod_at("broken", 22)
    broken["metadata"]["labels"] = []
    script.lists = [page(10, pod_at("same", 3), pod_at("broken", 4)), page(30, pod_at("same", 25), broken)]
    again = asyncio.Event()

    async def until_told(request: Any) -> Any:
        await again.wait()
        yield event("ERROR", status(410, "Expired"))

    script.watches = [until_told, watch(event("ADDED", pod_at("end", 31)))]
    table = Table()
    async with script.serve() as connection:
        reflector = reflect(connection, table)
        async with running(reflector.run()):
            await reflector.synced.wait()
            before = dict(table.tables["Pod"])
            again.set()
            await until(lambda: "default/end" in table.tables["Pod"])
    assert len(before) == 2
    assert all(table.tables["Pod"][key] is pod for key, pod in before.items())
    assert reflector.versions["default/same"] == 25


@pytest.mark.parametrize("depth", [2000, 9999])
async def test_a_deeply_nested_field_stops_nothing(depth: int) -> None:
    script = Scripted()
    deep = msgspec.json.encode(pod_at("deep", 11)).replace(
        b'"spec":{', b'"spec":{"x":' + b"[" * depth + rb'"]\"["' + b"]" * depth + b","
    )
    script.lists = [page(10, pod_at("a", 3))]
    script.watches = [watch(b'{"type":"ADDED","object":' + deep + b"}\n" + event("ADDED", pod_at("b", 12)))]
    _, reflector, _ = await scripted(script, "a", "b", "deep")
    assert (reflector.malformed, reflector.lists) == (0, 1)


async def test_null_items_are_no_items() -> None:
    script = Scripted()
    script.lists = [lambda request: {"kind": "PodList", "metadata": {"resourceVersion": "5"}, "items": None}]
    script.watches = [watch(event("ADDED", pod_at("a", 6)))]
    await scripted(script, "a")


async def test_a_failing_list_is_tried_again_with_growing_delays() -> None:
    script = Scripted()
    script.lists = [
        *[reject(500, "InternalError")] * 4,
        reject(429, "TooManyRequests", details={"retryAfterSeconds": 7}),
        page(5, pod_at("a", 1)),
    ]
    script.watches = [watch()]
    _, _, sleeps = await scripted(script, "a")
    assert sleeps.seconds[0] <= 0.1
    assert sleeps.seconds[3] >= 0.4
    assert sleeps.seconds[4] >= 7


async def test_a_watch_that_must_wait_keeps_its_place() -> None:
    script = Scripted()
    script.lists = [page(10)]
    script.watches = [watch(event("ERROR", status(429, "TooManyRequests"))), watch(event("ADDED", pod_at("a", 11)))]
    _, reflector, _ = await scripted(script, "a")
    assert reflector.lists == 1


async def test_the_loop_is_not_held_by_a_large_list(monkeypatch: pytest.MonkeyPatch) -> None:
    """By a clock on which each object takes a millisecond: after twenty, and at the next look at it, others run."""
    script = Scripted()
    script.lists = [page(9999, *[pod_at(f"p{i}", i + 1) for i in range(5000)])]
    script.watches = [watch()]
    decoded: list[str] = []
    turns: list[int] = []

    def counted(pod: Pod) -> Pod:
        decoded.append(pod.metadata.name)
        return pod

    async def probe() -> None:
        while True:
            before = len(decoded)
            await asyncio.sleep(0)
            turns.append(len(decoded) - before)

    monkeypatch.setattr(
        reflector_module, "time", SimpleNamespace(perf_counter=lambda: len(decoded) / 1000, monotonic=time.monotonic)
    )
    async with script.serve() as connection:
        reflector = reflect(connection, Table(), transform=counted)
        async with running(reflector.run(), probe()):
            await asyncio.wait_for(reflector.synced.wait(), 20)
    assert sum(turns) == len(decoded) == 5000
    assert max(turns) <= 20 + reflector_module.SLICE_STEP


async def test_a_relist_from_the_cache_is_not_older_than_what_was_seen() -> None:
    script = Scripted()
    script.lists = [page(5, pod_at("a", 1)), reject(504, "Timeout"), page(4, pod_at("b", 3))]
    script.watches = [watch(bookmark(12) + event("ERROR", status(410, "Expired"))), watch()]
    await scripted(script, "b", consistent=False)
    lists = [request for request in script.requests if "watch" not in request]
    assert [request.get("resourceVersion") for request in lists] == ["0", "12", None]
    assert "limit" not in lists[1]
