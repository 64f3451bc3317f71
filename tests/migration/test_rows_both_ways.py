"""The rows of older releases are taken over, and after the way back no row of ovnbridge is in force.

ovnbridge's controller rewrites a recorded NB. The recording itself then says which rows Kube-OVN knows.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import pytest

from ovnbridge import cli
from ovnbridge.kube.connection import Connection
from ovnbridge.model.vendor import is_marked
from ovnbridge.operations.installation import rows
from ovnbridge.operations.installation.cluster import Cluster
from ovnbridge.ovsdb.log import read_log, standalone_record
from tests.support import kube_ovn, ovsdb
from tests.support.waiting import until

FLAGS = (kube_ovn.RECORDED / "controller-flags.txt").read_text().split()
KINDS = ("Node", "Namespace", *kube_ovn.CUSTOM_KINDS, "NetworkPolicy", "Service", "EndpointSlice", "ConfigMap", "Pod")


def plan(tmp_path, capsys, northbound):
    (tmp_path / "nb").write_bytes(northbound)
    (tmp_path / "objects.json").write_bytes(kube_ovn.recorded_dump())
    inputs = ("--from-dir", str(tmp_path / "objects.json"), "--nb", str(tmp_path / "nb"))
    cli.main(["plan", *inputs, "--output=json", "--vpc-source-routes=false", *FLAGS])
    return json.loads(capsys.readouterr().out)


def test_the_policies_of_1_14_are_replaced_like_those_of_1_17(tmp_path, capsys):
    new = plan(tmp_path, capsys, kube_ovn.recorded_northbound("1.17"))
    old = plan(tmp_path, capsys, rows.with_marked_routes(kube_ovn.ipv4_northbound("1.14")))
    assert old["summary"]["foreign_rows"] == []
    deleted = [[row["key"] for row in one["operations"] if row["operation"] == "delete"] for one in (old, new)]
    assert deleted[0] == deleted[1]
    assert "locked.app" in deleted[0]


def test_the_default_flags_are_no_obstacle_and_each_removed_row_has_a_successor(tmp_path, capsys):
    document = plan(tmp_path, capsys, kube_ovn.recorded_northbound())
    assert [one for one in document["summary"]["obstacles"] if one["kind"] == "flag"] == []
    removed = [row for row in document["operations"] if (row["target"], row["operation"]) == ("northbound", "delete")]
    successors = {str(row["key"]): row["replaced_by"] for row in removed}
    assert successors["locked.app"] == successors["locked.app.ingress.allow.IPv4.0"] == "network-policy app/locked"


@pytest.mark.parametrize(
    "columns",
    [
        {"external_ids": {"neutron:security_group_id": "1"}},
        {"external_ids": {"vendor": "other", "np": "a/b"}},
        {"external_ids": {}, "name": "mine", "vips": {}},
        {"external_ids": {"owner": "me"}, "name": "cluster-tcp-loadbalancer", "vips": {}},
        {"external_ids": {}, "name": "cluster-tcp-loadbalancer"},
    ],
)
def test_rows_of_other_programs_stay_foreign(columns):
    assert not is_marked(columns)


def test_an_administrators_route_in_a_newer_database_gets_no_mark():
    tables = read_log(kube_ovn.recorded_northbound("1.17"))[1]
    next(iter(tables["Logical_Router_Static_Route"].values())).pop("external_ids")
    assert {change["table"] for (change,) in rows.for_ovnbridge(tables)} == {"Logical_Router_Port"}


def test_the_gateway_ports_of_a_running_1_13_record_their_active_node_first():
    ports = read_log(rows.with_marked_routes(kube_ovn.running_1_13()))[1]["Logical_Router_Port"].values()
    orders = {port["name"]: rows.ids_of(port).get("ovnbridge-gateway-order", "").split(",") for port in ports}
    assert [chassis[:8] for chassis in orders["blue-external"]] == ["1145e2f5", "0f9b226b"]
    assert orders["blue-blue-net"] == [""]


@pytest.mark.parametrize("waits", [False, True])
def test_a_floating_ip_moves_only_when_no_node_waits(tmp_path, capsys, waits):
    schema, tables = read_log(kube_ovn.recorded_northbound())
    (floating,) = (row for row in tables["NAT"].values() if row["type"] == "dnat_and_snat")
    del floating["external_mac"]
    for row in tables["NB_Global"].values() if waits else ():
        row["external_ids"][1].append(["ovnbridge-nodes-wait", "true"])
    document = plan(tmp_path, capsys, rows.with_marked_routes(standalone_record(schema) + standalone_record(tables)))
    changes = [str(row) for row in document["operations"] if row.get("table") in ("NAT", "Gateway_Chassis")]
    assert any("external_mac" in change for change in changes) != waits
    assert not any("update" in change and "priority" in change for change in changes)
    port = next(row for row in document["operations"] if row.get("key") == "ovn-cluster-external")
    before, after = (port[side]["external_ids"].get("ovnbridge-gateway-order") for side in ("before", "columns"))
    assert after == before is not None, "the controller keeps the order's mark when it rewrites the port"


def read(server):
    return read_log(subprocess.check_output(["ovsdb-client", "backup", server.remote]))[1]


def transact(server, groups):
    for group in groups:
        reply = subprocess.check_output(
            ["ovsdb-client", "transact", server.remote, json.dumps(["OVN_Northbound", *group])]
        )
        assert not any("error" in result for result in json.loads(reply)), reply


def in_force(tables):
    """The rows that act on packets, as text."""
    found = set()
    for table, column, child, fields in (
        ("Logical_Switch", "acls", "ACL", ("direction", "priority", "match")),
        ("Port_Group", "acls", "ACL", ("direction", "priority", "match")),
        ("Logical_Router", "policies", "Logical_Router_Policy", ("priority", "match")),
        ("Logical_Switch", "ports", "Logical_Switch_Port", ("name",)),
    ):
        for parent in tables[table].values():
            references = parent.get(column, ["set", []])
            for _, uuid in references[1] if references[0] == "set" else [references]:
                found.add((child, parent["name"], *(tables[child][uuid].get(field, 0) for field in fields)))
    for table in ("Logical_Router", "Load_Balancer", "Port_Group", "Address_Set"):
        found |= {(table, row["name"]) for row in tables[table].values()}
    return found


def collect_policies(server):
    """Kube-OVN's clean-up at its start, for the policies that do not exist. It derives the names from `np`."""
    tables = read(server)
    for group in tables["Port_Group"].values():
        namespace, _, name = rows.ids_of(group).get("np", "").partition("/")
        if namespace == rows.DISGUISE:
            ovsdb.nbctl(server, "pg-del", f"{name}.{namespace}")
            for uuid, addresses in tables["Address_Set"].items():
                if rows.ids_of(addresses).get("np") == f"{namespace}/{name}/ingress":
                    ovsdb.nbctl(server, "destroy", "Address_Set", uuid)


async def rewrite(api, server, directory, layout):
    """Let ovnbridge's controller take the database over, with isolation and a policy route of two next hops."""
    connection = await Connection.open(kubeconfig=api.kubeconfig())
    cluster = Cluster(connection, "kube-system")
    objects = [one for one in kube_ovn.described_objects() if one["kind"] == "CustomResourceDefinition"]
    objects += [one for one in kube_ovn.recorded_objects(*KINDS) if one["metadata"]["name"] != "kubernetes"]
    for manifest in objects:
        if (manifest["kind"], manifest["metadata"]["name"]) == ("Vpc", "blue"):
            manifest["metadata"]["annotations"] = {"ovnbridge.io/isolation": "true"}
            route = {"priority": 500, "match": "ip4.src == 10.41.0.0/24", "action": "reroute"}
            manifest["spec"]["policyRoutes"] = [{**route, "nextHopIP": "10.41.0.10,10.41.0.11"}]
        await kube_ovn.store(cluster, manifest)
    await connection.close()
    (directory / "kubeconfig").write_text(json.dumps(api.kubeconfig()))
    flags = [*FLAGS, "--vpc-source-routes=false", f"--nb-layout={layout}", f"--ovn-nb-addr={server.remote}"]
    flags += [f"--kubeconfig={directory / 'kubeconfig'}", "--enable-metrics=false", f"--pprof-port={ovsdb.free_port()}"]
    controller = ovsdb.spawn(sys.executable, "-m", "ovnbridge", "--role=controller", *flags)
    try:
        await until(lambda: "app/locked" not in rows.enforced_policies(read(server)), "the old rows are deleted", 120)
    finally:
        controller.kill()
        controller.wait()


@pytest.mark.parametrize("layout", ["standard", "large"])
async def test_the_way_back_leaves_only_rows_that_kube_ovn_writes(api, tmp_path, layout):
    with ExitStack() as stack:
        sockets = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (sockets / "nb.db").write_bytes(kube_ovn.recorded_northbound())
        server = ovsdb.Server(sockets, sockets / "nb.db")
        server.start()
        stack.callback(server.kill)
        recorded = in_force(read(server))
        await rewrite(api, server, tmp_path, layout)
        assert len(in_force(read(server)) - recorded) > 40

        transact(server, rows.for_kube_ovn(read(server)))
        assert list(rows.for_kube_ovn(read(server))) == []
        drops = [row for row in in_force(read(server)) if row[0] == "ACL" and row[3] == 2000]
        assert len(drops) == 2, "the policies stay in force until Kube-OVN's controller runs"
        assert all(f"@{group} " in match for _, group, _, _, match in drops)

        of_groups = [acl for acl in read(server)["ACL"].values() if "@ovn.sg." in acl["match"]]
        assert "apply-after-lb" not in str(of_groups), "as in the recording, a group's rules and its drop share a stage"

        collect_policies(server)
        assert in_force(read(server)) - recorded == {
            ("Logical_Router_Policy", "blue", 500, "ip4.src == 10.41.0.0/24"),  # the Vpc's entry, as one row again
            ("ACL", "priv", "to-lport", 1001, "ip4.src == 100.64.0.0/16"),  # Kube-OVN replaces a private subnet's ACLs
        }
