"""The controller disconnects the deleted ports of a large switch at once, and deletes them in batches."""

from __future__ import annotations

import pytest

from ovnbridge.controller import port_deletions
from ovnbridge.engine.diff import Delete, Insert
from tests.support.cluster import Cluster, namespace, node, pod
from tests.support.trace import needs_ovn, northd, northd_version

PORTS = "Logical_Switch_Port"


class Timers(list):
    def __call__(self, seconds, callback):
        self.append(callback)


@pytest.fixture
def timers():
    return Timers()


@pytest.fixture
def cluster(monkeypatch, timers):
    monkeypatch.setattr(port_deletions, "LEAST_PORTS", 6)
    cluster = Cluster()
    cluster.state._port_deletions.call_later = timers
    pods = [pod(f"app/p{number}", "n-1", phase="Running") for number in range(8)]
    cluster.apply(namespace("app"), node("n-1", "192.168.0.11"), *pods).run()
    return cluster


def port(cluster, name):
    row = cluster.memory.find(PORTS, f"{name}.app")
    return row.columns if row is not None else None


def port_changes(changes, kind):
    return [change.key for change in changes if isinstance(change, kind) and change.table == PORTS]


def test_ports_lose_their_addresses_at_once_and_are_deleted_together(cluster, timers):
    for name in ("p0", "p1"):
        assert port_changes(cluster.delete("Pod", f"app/{name}").run(), Delete) == []
        assert not port(cluster, name)["addresses"]
    assert cluster.state.reactor.checks.compare(PORTS, "p0.app") == [], "the self-check would report drift"

    (timer,) = timers
    timer()

    assert sorted(port_changes(cluster.run(), Delete)) == ["p0.app", "p1.app"]


def test_each_later_batch_has_its_own_timer(cluster, timers, monkeypatch):
    monkeypatch.setattr(port_deletions, "LEAST_PORTS", 2)
    for batch in (["p0", "p1"], ["p2"], ["p3", "p4"]):
        for name in batch:
            assert port_changes(cluster.delete("Pod", f"app/{name}").run(), Delete) == []
        timers.pop()()
        assert sorted(port_changes(cluster.run(), Delete)) == [f"{name}.app" for name in batch]
        assert not timers


def test_a_name_that_was_deleted_in_one_batch_waits_for_the_next(cluster, timers):
    for _ in range(2):
        assert port_changes(cluster.delete("Pod", "app/p0").run(), Delete) == []
        timers.pop()()
        assert port_changes(cluster.run(), Delete) == ["p0.app"]
        cluster.apply(pod("app/p0", "n-1", phase="Running")).run()


def test_a_small_switch_has_no_delay(cluster, timers, monkeypatch):
    monkeypatch.setattr(port_deletions, "LEAST_PORTS", 100)
    assert port_changes(cluster.delete("Pod", "app/p0").run(), Delete) == ["p0.app"]
    assert not timers


def test_a_new_pod_of_the_same_name_gets_a_new_port(cluster, timers):
    cluster.delete("Pod", "app/p0").run()

    changes = cluster.apply(pod("app/p0", "n-1", phase="Running")).run()

    assert port_changes(changes, Delete) == port_changes(changes, Insert) == ["p0.app"]
    timers[0]()
    cluster.run()
    assert port(cluster, "p0")["addresses"]


def test_the_next_leader_deletes_a_disconnected_port(cluster, timers):
    cluster.delete("Pod", "app/p0").run()
    cluster.start()
    cluster.state._port_deletions.call_later = timers
    cluster.run()

    timers[-1]()
    cluster.run()

    assert port(cluster, "p0") is None


@needs_ovn
def test_a_disconnected_port_neither_sends_nor_receives(monkeypatch, timers):
    monkeypatch.setattr(port_deletions, "LEAST_PORTS", 1)
    with northd() as ovn:
        cluster = Cluster(database=ovn.database)
        cluster.state._port_deletions.call_later = timers
        pods = [pod(f"app/{name}", "n-1", phase="Running") for name in ("gone", "peer")]
        cluster.apply(namespace("app"), node("n-1", "192.168.0.11"), *pods).run()
        gone, peer = (cluster.get("IP", f"{name}.app")["spec"] for name in ("gone", "peer"))

        def delivers(source, destination):
            packet = (
                f"eth.src == {source['macAddress']} && eth.dst == {destination['macAddress']} && ip.ttl == 64"
                f" && icmp4 && ip4.src == {source['ipAddress']} && ip4.dst == {destination['ipAddress']}"
            )
            return ovn.inject(f"{source['podName']}.app", packet).reaches(f"{destination['podName']}.app")

        assert (delivers(gone, peer), delivers(peer, gone)) == (True, True)
        recomputes = ovn.recomputes()

        cluster.delete("Pod", "app/gone").run()

        assert port(cluster, "gone") is not None
        assert (delivers(gone, peer), delivers(peer, gone)) == (False, False)
        assert northd_version() < (26, 3) or ovn.recomputes() == recomputes
