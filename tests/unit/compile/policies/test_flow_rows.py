"""The rows and annotations that the controller writes for flow records."""

from __future__ import annotations

import json

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.compile.policies import flow_records
from ovnbridge.compile.policies.flow_records import FlowOptions
from ovnbridge.engine.conflicts import conflicts
from ovnbridge.engine.items import Event
from ovnbridge.model.flows.sampling import MODE, SAMPLING, direction_of, verdict_of
from tests.support.cluster import Cluster, namespace, node, pod, subnet
from tests.support.memory import MemoryDatabase, schema, southbound_schema

ACTIONS = {
    "allow": "allowed",
    "allow-related": "allowed",
    "drop": "dropped",
    "reject": "dropped",
    "pass": None,
    "allow-stateless": None,
}
TRIAL = {"ovn.kubernetes.io/dry_run": "true"}


def policy(name, app, annotations=None):
    spec = {"podSelector": {"matchLabels": {"app": app}}, "ingress": [{"ports": [{"port": 80}]}]}
    metadata = {"name": name, "namespace": "app", "annotations": annotations or {}}
    return {"kind": "NetworkPolicy", "metadata": metadata, "spec": spec}


def own_subnet(mode=None, **spec):
    made = subnet("own", cidrBlock="10.30.0.0/24", namespaces=["app"], **spec)
    made["metadata"]["annotations"] = {} if mode is None else {MODE: mode}
    return made


def with_flags(mode, **more):
    return Options(features=(FlowOptions(flow_records=mode, **more),))


def cluster_with(mode, *objects, sampling=True, batch=200, **more):
    south = MemoryDatabase(southbound_schema())
    for key, kind in ((7, "logical-switch"), (8, "logical-router")):
        row = {"tunnel_key": key, "external_ids": ["map", [["name", "own"], [kind, "uuid"]]]}
        south.transact([{"op": "insert", "table": "Datapath_Binding", "uuid": f"datapath-{key}", "row": row}])
    cluster = Cluster(None, MemoryDatabase(schema(sampling=sampling)), with_flags(mode, **more), south)
    cluster.apply(node("n", "192.168.0.1"), namespace("app"), own_subnet(), *objects).run(batch=batch)
    cluster.apply(pod("app/a", "n")).run(batch=batch)
    return cluster


def rows(cluster, table):
    return list(cluster.database.content[table].values())


def is_for_replies(acl):
    """A reply begins no connection, so it has no record."""
    return acl["external_ids"].get("ovn-workaround") == "echo-reply"


def sample_of(cluster, acl):
    return cluster.database.content["Sample"][acl["sample_new"]]


def warnings(cluster):
    events = (item for item in cluster.engine.desired.items("Subnet", "own") if isinstance(item, Event))
    return {event.reason: event for event in events if event.type == "Warning"}


def sampling(cluster):
    return json.loads(cluster.get("Subnet", "own")["metadata"]["annotations"].get(SAMPLING, "null"))


def test_each_acl_that_decides_gets_a_sample_with_its_verdict_and_direction():
    acls = [{"direction": "to-lport", "priority": n, "match": "udp", "action": a} for n, a in enumerate(ACTIONS, 1)]
    cluster = cluster_with("all", policy("p", "web"), policy("t", "db", TRIAL), own_subnet(acls=acls))
    verdicts = set()
    for acl in rows(cluster, "ACL"):
        if acl["action"] in ("pass", "allow-stateless") or is_for_replies(acl):
            assert acl["sample_new"] is None
            continue
        number = sample_of(cluster, acl)["metadata"]
        wanted = "would-drop" if acl["log"] and acl["name"] == "dry-run app/t" else ACTIONS[acl["action"]]
        assert (verdict_of(number), direction_of(number) == "ingress") == (wanted, acl["direction"] == "to-lport")
        verdicts.add(wanted)
    assert verdicts == {"allowed", "dropped", "would-drop"}


def test_a_sample_is_written_with_its_acl_however_small_the_transactions():
    """OVSDB deletes a Sample that no ACL refers to when the transaction ends."""
    cluster = cluster_with("all", policy("p", "web"), batch=1)
    unsampled = [acl for acl in rows(cluster, "ACL") if acl["sample_new"] is None]
    assert {acl["action"] for acl in unsampled if not is_for_replies(acl)} == {"pass"}


def test_no_acl_has_a_label_or_samples_established_connections():
    desired = cluster_with("all", policy("p", "web")).engine.desired
    columns = {name for table, key in desired.row_keys() if table == "ACL" for name in desired.row(table, key).columns}
    assert "sample_new" in columns
    assert not columns & {"label", "sample_est"}


def test_drops_have_a_collector_with_its_own_probability():
    cluster = cluster_with("policies", policy("p", "web"), flow_drop_one_in=5)
    collectors = cluster.database.content["Sample_Collector"]
    sampled = [acl for acl in rows(cluster, "ACL") if acl["sample_new"]]
    found = {(a["action"], collectors[c]["probability"]) for a in sampled for c in sample_of(cluster, a)["collectors"]}
    assert found == {("drop", 65535 // 5), ("allow-related", 65535)}
    assert sampling(cluster) == {"mode": "policies", "tunnelKey": 7, "dropOneIn": 5}


def test_acls_with_the_same_number_share_a_sample_until_the_last_is_deleted(monkeypatch):
    real = flow_records.rule_number
    monkeypatch.setattr(flow_records, "rule_number", lambda verdict, direction, _: real(verdict, direction, ""))
    cluster = cluster_with("policies", policy("p", "web"), policy("q", "db"))

    def of_drops():
        return [acl["sample_new"] for acl in rows(cluster, "ACL") if acl["action"] == "drop"]

    first, second = of_drops()
    assert first == second is not None
    numbers = [row["metadata"] for row in rows(cluster, "Sample")]
    assert len(numbers) == len(set(numbers))
    assert not conflicts(cluster.engine.desired)
    cluster.delete("NetworkPolicy", "app/p").run()
    assert of_drops() == [first]


@pytest.mark.parametrize(
    ("flag", "annotation", "mode"),
    [("all", None, "all"), ("all", "policies", "policies"), ("all", "none", None), ("policies", "all", "all")],
)
def test_a_subnet_selects_its_mode_and_only_all_adds_acls(flag, annotation, mode):
    cluster = cluster_with(flag, own_subnet(annotation))
    assert sampling(cluster) == (mode and {"mode": mode, "tunnelKey": 7})
    groups = [row for row in rows(cluster, "Port_Group") if row["external_ids"].get("flow-records") == "own"]
    assert [(len(row["ports"]), len(row["acls"])) for row in groups] == ([(1, 2)] if mode == "all" else [])
    assert not warnings(cluster)


def test_switching_off_restores_the_rows_and_the_subnet():
    objects = (policy("p", "web"), own_subnet(private=True))
    never, cluster = cluster_with("none", *objects), cluster_with("all", *objects)
    assert not rows(never, "Sample") + rows(never, "Sample_Collector") + rows(never, "Sampling_App")
    assert cluster.memory.snapshot() != never.memory.snapshot()
    cluster.options = Options()
    cluster.start()
    cluster.run(batch=3)
    assert cluster.memory.snapshot() == never.memory.snapshot()
    assert sampling(cluster) is None


def test_the_samples_of_another_program_stay_while_records_are_off():
    cluster = cluster_with("none", policy("p", "web"))

    def sample(content):
        content["Sample_Collector"]["c"] = {"id": 1, "name": "", "probability": 1, "set_id": 1, "external_ids": {}}
        content["Sample"]["s"] = {"metadata": 5, "collectors": frozenset({"c"})}
        next(iter(content["ACL"].values()))["sample_new"] = "s"

    cluster.database.edit(sample)
    cluster.start()
    assert cluster.run() == []


def test_an_ovn_without_sampling_gets_no_rows_and_the_subnet_reports_why():
    cluster = cluster_with("all", policy("p", "web"), sampling=False)
    assert cluster.memory.snapshot() == cluster_with("none", policy("p", "web"), sampling=False).memory.snapshot()
    assert "OVN 24.09" in warnings(cluster)["NoSampling"].message


def test_an_annotation_that_cannot_work_is_reported_on_its_subnet():
    (fault,) = warnings(cluster_with("all", own_subnet("yes")))["InvalidFlowRecords"].faults
    assert (fault.field, "none, policies, all" in fault.message) == (f"metadata.annotations[{MODE}]", True)
    assert "ovnbridge.flowRecords" in warnings(cluster_with("none", own_subnet("all")))["NoFlowRecords"].message
