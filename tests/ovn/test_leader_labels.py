"""The leader labels, from the views of real Raft members. A dictionary replaces the pods of the API server."""

from __future__ import annotations

import pytest
from ovn_harness import Member, cluster, until

from ovnbridge.kube import blocking
from ovnbridge.ovn import central
from ovnbridge.ovn.databases import NORTHBOUND
from ovnbridge.ovn.leader_labels import LeaderLabel, Role, View, database_view

LABEL = "ovn-nb-leader"


class Pods:
    """Pods that are named after their addresses."""

    def __init__(self, monkeypatch, addresses, *, may_list=True):
        self.labels = {address: {"app": "ovn-central"} for address in addresses}
        self._monkeypatch = monkeypatch
        self._may_list = may_list
        monkeypatch.setattr(blocking, "request", self._get)
        monkeypatch.setattr(blocking, "patch", self._patch)
        monkeypatch.setenv("POD_NAMESPACE", "kube-ovn")

    def _pod(self, name):
        return {"metadata": {"name": name, "labels": dict(self.labels[name])}, "status": {"podIP": name}}

    def _get(self, path):
        if "/endpointslices?" in path:
            return {"items": [{"endpoints": [{"targetRef": {"name": name}} for name in self.selected()]}]}
        if "/pods?" not in path:
            return self._pod(path.rpartition("/")[2])
        if not self._may_list:
            raise blocking.RequestError("forbidden", 403)
        return {"items": [self._pod(name) for name in self.labels]}

    def _patch(self, path, change):
        self.labels[path.rpartition("/")[2]].update(change["metadata"]["labels"])

    def selected(self):
        return [name for name, labels in self.labels.items() if labels.get(LABEL) == "true"]

    def view_of(self, member):
        self._monkeypatch.setenv("OVN_RUNDIR", str(member.directory))
        return database_view(NORTHBOUND)

    def publish(self, name, view):
        self._monkeypatch.setenv("POD_NAME", name)
        LeaderLabel("nb", lambda: view).publish(view)


def test_the_label_follows_the_leader_of_a_real_cluster(tmp_path, monkeypatch):
    with cluster(tmp_path, 3, "91.31") as made:
        pods = Pods(monkeypatch, made.addresses)

        def leader_alone_is_selected(members):
            for member in members:
                pods.publish(member.address, pods.view_of(member))
            return pods.selected() == [made.leader().address]

        def followers():
            leader = made.leader()
            return [member for member in made.members.values() if member is not leader]

        until("followers label a leader of an older release", lambda: leader_alone_is_selected(followers()))
        lost = made.leader()
        lost.cut_power()
        others = [member for member in made.members.values() if member is not lost]
        until("the others take the label from a failed node", lambda: leader_alone_is_selected(others))
        assert pods.view_of(lost) == View(Role.FOLLOWER)


@pytest.mark.parametrize(("status", "restarts"), [("not connected", [False, True, False]), ("connected", [False] * 3)])
def test_the_new_leader_of_sb_restarts_a_northd_that_still_waits(tmp_path, monkeypatch, status, restarts):
    monkeypatch.setenv("OVN_RUNDIR", str(tmp_path))
    monkeypatch.setenv("NODE_IPS", "192.0.2.1,192.0.2.2,192.0.2.3")
    monkeypatch.setattr(central, "wait_for", lambda *_: None)
    monkeypatch.setattr(central, "database_view", lambda _: View(Role.LEADER))
    monkeypatch.setattr(central, "call", lambda *_: status)
    northd = central.Northd()
    northd.command()
    assert [northd._misses_new_leader() for _ in restarts] == restarts


def test_a_standalone_server_leads(tmp_path, monkeypatch):
    member, pods = Member(tmp_path / "member", "127.91.32.1", []), Pods(monkeypatch, [])
    try:
        member.start()
        until("it has the role", lambda: pods.view_of(member) == View(Role.LEADER))
    finally:
        member.cut_power()


@pytest.mark.parametrize("may_list", [True, False], ids=["the chart's RBAC", "Kube-OVN's RBAC"])
def test_a_new_leader_removes_the_label_of_the_former_one(monkeypatch, may_list):
    pods = Pods(monkeypatch, ["a", "b", "c"], may_list=may_list)
    pods.publish("a", View(Role.LEADER))
    pods.publish("b", View(Role.LEADER))
    pods.publish("c", View(Role.FOLLOWER, "b"))
    assert [labels[LABEL] for labels in pods.labels.values()] == ["false", "true", "false"]
