"""Pods that start in a burst under a policy: at no moment has NB a port of theirs that is not in the policy's group."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from ovnbridge.model.ovn import TRAFFIC_RULES
from ovnbridge.reactor import reactor
from tests.faults.harness import Harness
from tests.support.cluster import Cluster, namespace, node, pod, subnet, vpc

PODS = 250
"""More than the ports that one transaction holds."""


def states(file: Path) -> Iterator[dict[str, dict[str, Any]]]:
    """Ports and port groups by their UUIDs, after each transaction of a standalone database's file."""
    tables: dict[str, dict[str, Any]] = {"Logical_Switch_Port": {}, "Port_Group": {}}
    for line in file.read_bytes().splitlines():
        if not line.startswith(b'{"_'):
            continue
        record = json.loads(line)
        for table, rows in tables.items():
            for uuid, row in record.get(table, {}).items():
                rows.pop(uuid, None) if row is None else rows.setdefault(uuid, {"ports": set()})
                if row is not None:
                    _apply(rows[uuid], row, record.get("_is_diff", False))
        yield tables


def _apply(known: dict[str, Any], row: dict[str, Any], differences: bool) -> None:
    known.update({name: value for name, value in row.items() if name != "ports"})
    if "ports" in row:
        kind, value = row["ports"]
        ports = {value} if kind == "uuid" else {uuid for _, uuid in value}
        known["ports"] = known["ports"] ^ ports if differences else ports


async def test_a_port_is_in_its_groups_from_the_moment_it_exists() -> None:
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "spec": {"podSelector": {}}}
    async with Harness() as harness:
        await harness.settle()
        meta = {"name": "deny", "namespace": "a"}
        harness.create("networking.k8s.io", "v1", "networkpolicies", {**policy, "metadata": meta})
        for number in range(PODS):
            harness.pod("a", f"p{number}", f"node-{number % 3 + 1}")
        await harness.settle()
        exposed: set[str] = set()
        seen: set[str] = set()
        for tables in states(harness.servers[0].file):
            guarded = {uuid for g in tables["Port_Group"].values() if "selects" in str(g) for uuid in g["ports"]}
            pods = {uuid for uuid, p in tables["Logical_Switch_Port"].items() if p.get("name", "").endswith(".a")}
            exposed |= pods - guarded
            seen |= pods
        assert len(seen) == PODS
        assert not exposed


def test_the_first_ports_in_another_vpc_are_not_there_before_its_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    """The namespace has had no pods in that VPC; the controller is so slow that it writes after each step, and never
    has the time to wait for the rest of what follows from a change."""
    kinds = {"in": ["Ingress"], "out": ["Egress"]}
    policies = [
        {
            "kind": "NetworkPolicy",
            "metadata": {"name": name, "namespace": "a"},
            "spec": {"podSelector": {}, "policyTypes": types},
        }
        for name, types in kinds.items()
    ]
    there = subnet("there", vpc="other", cidrBlock="10.50.0.0/24")
    cluster = Cluster().apply(node("n1", "172.20.0.2"), namespace("a"), vpc("other"), there, *policies)
    cluster.run()
    state, first = cluster.state, dict[str, set[str]]()

    def rules() -> dict[str, set[str]]:
        """The rules that hold for each pod's port."""
        tables = cluster.database.rows
        found: dict[str, set[str]] = {
            uuid: set() for uuid, p in tables["Logical_Switch_Port"].items() if ".a" in p["name"]
        }
        for group in tables["Port_Group"].values():
            for port in found.keys() & set(group["ports"]):
                found[port] |= set(group["acls"])
        return found

    def check() -> None:
        for port, acls in rules().items():
            first.setdefault(port, acls)

    def settle() -> None:
        more = True
        while more:
            more = state.reactor.run_slice()
            rows = sorted(cluster.touched.rows, key=lambda row: row[0] not in TRAFFIC_RULES)
            cluster.touched.rows.clear()
            cluster.memory.commit(state.to_write, rows, each=check)
            state.reactor.committed(rows)

    monkeypatch.setattr(reactor, "SLICE", 0)
    monkeypatch.setattr(reactor, "MAX_DELAY_SECONDS", 0)
    monkeypatch.setattr(reactor, "_STEPS", 1)
    monkeypatch.setattr(state.reactor, "settle", settle)
    cluster.apply(*(pod(f"a/p{number}", "n1", logical_switch="there") for number in range(3))).run()
    assert len(first) == 3
    assert all(first.values())
    assert first == rules()


def test_a_port_leaves_a_group_that_it_lost_while_its_insert_was_in_flight(monkeypatch: pytest.MonkeyPatch) -> None:
    def labelled(name: str, app: str) -> dict[str, Any]:
        manifest = pod(f"a/{name}", "n1")
        manifest["metadata"]["labels"] = {"app": app}
        return manifest

    spec = {"podSelector": {"matchLabels": {"app": "web"}}, "policyTypes": ["Ingress"]}
    policy = {"kind": "NetworkPolicy", "metadata": {"name": "deny", "namespace": "a"}, "spec": spec}
    cluster = Cluster()
    cluster.apply(node("n1", "172.20.0.2"), namespace("a"), policy, labelled("old", "web")).run()
    groups = cluster.database.rows["Port_Group"].values()
    (group_name,) = (group["name"] for group in groups if "selects" in group["external_ids"] and group["ports"])
    state, transact = cluster.state, cluster.database.transact
    group_key, port_key = ("Port_Group", group_name), ("Logical_Switch_Port", "new.a")
    relabelled = []

    def relabel_before_the_insert_commits(operations: list[dict[str, Any]]) -> Any:
        for operation in operations:
            if operation["op"] == "insert" and operation["row"].get("name") == "new.a":
                state.replica.pending[port_key] = operation["uuid"]
                relabelled.append(cluster.apply(labelled("new", "db")).hear())
                # The committer compares the group meanwhile, and finds nothing to remove.
                assert state.to_write(*group_key) == []
                cluster.touched.rows.pop(group_key)
                state.reactor.committed([group_key])
        results = transact(operations)
        state.replica.pending.clear()
        return results

    monkeypatch.setattr(cluster.database, "transact", relabel_before_the_insert_commits)
    cluster.apply(labelled("new", "web")).run()

    assert len(relabelled) == 1
    assert cluster.row(*group_key)["ports"] == {("Logical_Switch_Port", "old.a")}
