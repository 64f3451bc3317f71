"""The controller and the agents' units follow the recorded life of five machines, event by event."""

import copy

import pytest

from tests.kubevirt.recordings import INSTANCE, MACHINES
from tests.kubevirt.replay import KINDS, NODES, Replay, guest_nodes, inputs

DELAY = 4
"""A delayed watch is this many events behind the others."""


@pytest.mark.exhaustive
@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.features)])
@pytest.mark.parametrize("name", MACHINES)
def test_a_running_machine_is_one_backend_on_its_node(name, restarts):
    replay, changes = Replay(name), inputs(f"{name}-")
    nodes = list(guest_nodes(changes))
    assert set(NODES) < set(nodes)
    for event, guest_node in zip(changes, nodes):
        replay.deliver(event)
        if restarts:
            replay.cluster.start()
            assert replay.cluster.run() == []
        print(event.step, event.kind, event.object["metadata"]["resourceVersion"])
        if guest_node:
            replay.check_serving({guest_node})
    assert (replay.backends_in_ovn(), replay.serving_nodes()) == (set(), [])
    assert ("IP", replay.port) not in replay.cluster.api.objects


@pytest.mark.parametrize("delayed", KINDS)
@pytest.mark.parametrize("name", MACHINES)
@pytest.mark.features
def test_a_delayed_watch_removes_no_backend(name, delayed):
    replay, changes = Replay(name), inputs(f"{name}-")
    nodes = list(guest_nodes(changes))
    for position, event in enumerate(changes):
        if event.kind != delayed:
            replay.deliver(event)
        if position < DELAY:
            continue
        if changes[position - DELAY].kind == delayed:
            replay.deliver(changes[position - DELAY])
        recent = set(nodes[position - DELAY : position + 1])
        print(event.step, event.kind, event.object["metadata"]["resourceVersion"])
        if None not in recent:
            replay.check_serving(recent)


def failing_its_probe(event):
    stored = copy.deepcopy(event.object)
    for endpoint in stored.get("endpoints") or ():
        endpoint["conditions"] = {"ready": False, "serving": False}
    if event.kind == INSTANCE:
        stored["status"]["conditions"] = [{"type": "Ready", "status": "False"}]
    return event._replace(object=stored)


def test_a_migration_makes_no_backend_of_a_machine_that_fails_its_probe():
    replay = Replay("t2")
    for event in inputs("t2-"):
        replay.deliver(failing_its_probe(event))
        assert (replay.backends_in_ovn(), replay.serving_nodes()) == (set(), [])


@pytest.mark.parametrize("lists_source", [True, False])
def test_a_target_that_never_passes_its_probe_is_a_backend_for_a_minute(lists_source):
    replay, changes = Replay("t2"), inputs(("t2-1", "t2-2"))
    for event, guest_node in zip(changes, guest_nodes(changes)):
        delivered = failing_its_probe(event) if guest_node == "node1" else event
        if guest_node == "node1" and event.kind == "EndpointSlice" and not lists_source:
            del delivered.object["endpoints"][0]
        replay.deliver(delivered)
    replay.cluster.pass_time(59).run()
    replay.check_serving({"node1"})
    replay.cluster.pass_time(2).run()
    assert (replay.backends_in_ovn(), replay.serving_nodes()) == (set(), [])


@pytest.fixture
def migrated():
    """The guest has moved to node1, and the slice still lists the finished source."""
    replay = Replay("t2")
    for event in inputs(("t2-1", "t2-2")):
        replay.deliver(event)
    replay.check_serving({"node1"})
    return replay


def test_a_probe_that_fails_beside_a_finished_launcher_removes_the_backend(migrated):
    latest = {event.kind: event for event in inputs("t2-2")}
    for kind in ("EndpointSlice", INSTANCE):
        migrated.deliver(failing_its_probe(latest[kind]))
    assert (migrated.backends_in_ovn(), migrated.serving_nodes()) == (set(), [])


@pytest.mark.parametrize(
    "record",
    [None, "[", '{"10.128.0.4":{"node":"node2","ready":true}}', '{"10.128.0.4":{"node":"node9","ready":true}}'],
    ids=["missing", "invalid", "outdated", "another node"],
)
def test_without_a_valid_record_the_agents_follow_the_ready_launcher(migrated, record):
    annotations = {"ovnbridge.io/machine-endpoints": record}
    migrated.cluster.api.patch("Service", migrated.key, {"metadata": {"annotations": annotations}})
    assert migrated.serving_nodes() == ["node1"]


def test_the_launchers_name_each_others_node_only_while_the_guest_can_move():
    replay = Replay("mq")
    states = []
    for event in inputs("mq-"):
        replay.deliver(event)
        pods = [stored for (kind, _), stored in replay.cluster.api.objects.items() if kind == "Pod"]
        peers = {
            name.removeprefix("ovnbridge.io/migrates-"): (pod["spec"]["nodeName"], peer)
            for pod in pods
            for name, peer in pod["metadata"]["annotations"].items()
            if name.startswith("ovnbridge.io/migrates-")
        }
        if peers not in states[-1:]:
            states.append(peers)
    *_, moved = (event.object["status"] for event in inputs("mq-2") if event.kind == INSTANCE)
    source, target = moved["migrationState"]["sourceNode"], moved["migrationState"]["targetNode"]
    assert states == [{}, {"to": (source, target), "from": (target, source)}, {}]
