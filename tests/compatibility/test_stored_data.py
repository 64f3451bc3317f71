"""What a release has stored still opens. `tools/record_format.py` recorded the samples; see compatibility.md."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import subprocess
import sys
import tarfile
import tempfile
from datetime import datetime
from pathlib import Path
from typing import Any
from unittest.mock import ANY

import pytest
from ovnbridge_lab.api import ApiServer

from ovnbridge import cli
from ovnbridge.kube.admission import SECRET
from ovnbridge.kube.connection import Connection
from ovnbridge.node.collect import orphans
from ovnbridge.node.compile.switch import vhost_user_rows
from ovnbridge.node.names import pod_of
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.switch_keeper import COLUMNS
from ovnbridge.ovn import store
from ovnbridge.ovn.databases import NORTHBOUND, SOUTHBOUND
from ovnbridge.ovn.dpdk import bridges, record
from ovnbridge.ovn.local_ovs import vsctl
from ovnbridge.ovn.tools import run
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.transport import TlsFiles, tls_context
from ovnbridge.roles.certificates import DatabaseCertificates
from tests.support.dpdk import dpdk_database
from tests.support.labs import chart_lab
from tests.support.samples import SAMPLES, contains, objects_in, since_format, unpack

ROOT = Path(__file__).parents[2]
NEW_MESSAGES = {"ovnbridge.io/approved-endpoints", "ovnbridge.io/balanced-cidrs", "ovnbridge.io/service-ingress"}
EVPN_RECORD = "ovnbridge.io/evpn-networks"
every_format = pytest.mark.parametrize("sample", since_format(1), indirect=True)
since_format_2 = pytest.mark.parametrize("sample", since_format(2), indirect=True)
since_format_3 = pytest.mark.parametrize("sample", since_format(3), indirect=True)
since_format_4 = pytest.mark.parametrize("sample", since_format(4), indirect=True)
since_format_5 = pytest.mark.parametrize("sample", since_format(5), indirect=True)

since_format_6 = pytest.mark.parametrize("sample", since_format(6), indirect=True)


@pytest.fixture
def sample(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    return unpack(request.param, tmp_path)


def items(sample: Path, plural: str) -> list[dict[str, Any]]:
    return json.loads((sample / "objects" / f"{plural}.json").read_text())["items"]


def planned(*source: str | Path) -> dict[str, Any]:
    with tempfile.TemporaryFile("w+") as output, contextlib.redirect_stdout(output):
        assert cli.main(["plan", "--output=json", "--from-dir", *map(str, source)]) in (0, 2)
        output.seek(0)
        return json.load(output)


def assert_adopted(*source: str | Path) -> None:
    """A later release may add or correct rows, but no pod may lose its address, port, switch or router."""
    plan = planned(*source)
    for operation in plan["operations"]:
        changed = operation["kind"] if operation["target"] == "kubernetes" else operation["table"]
        assert changed not in ("IP", "Pod", "Node", "Logical_Switch_Port"), operation
        assert changed not in ("Logical_Switch", "Logical_Router") or operation["operation"] != "delete", operation
    assert not plan["summary"]["problems"]
    assert not plan["summary"]["northbound"]["foreign"]
    assert plan["summary"]["owners"]["pod first-light/fixed"]["adopt"]


@every_format
def test_addresses_annotations_and_nb_rows_are_adopted(sample: Path) -> None:
    assert "10.77.0.7" in {one["spec"]["ipAddress"] for one in items(sample, "ips")}
    assert_adopted(sample / "objects", "--nb", sample / "central-ovnnb_db.db")


@since_format_2
def test_a_sysdump_opens(sample: Path) -> None:
    assert_adopted(sample / "sysdump.tar.gz")


@since_format_3
def test_the_large_layout_is_adopted(sample: Path) -> None:
    assert_adopted(sample / "large-layout.tar.gz", "--nb-layout=large")


@since_format_3
@pytest.mark.parametrize(
    ("example", "owner"),
    [("vpc-nat", "vpc shop"), ("nat-gateway", "vpc shop"), ("egress-gateway", "vpc-egress-gateway billing/partners")],
)
def test_nat_rules_and_gateway_pods_stay(sample: Path, example: str, owner: str) -> None:
    plan = planned(sample / f"{example}.tar.gz")
    for one in plan["operations"]:
        assert one["operation"] != "delete", one
        assert one.get("table", one.get("kind")) not in ("IP", "NAT", "BFD", "OvnEip", "IptablesEIP"), one
    assert not plan["summary"]["northbound"]["foreign"]
    assert plan["summary"]["owners"][owner]["adopt"]


@since_format_4
def test_the_annotation_keeps_the_large_layout(sample: Path) -> None:
    automatic, large, standard = (
        planned(sample / "large-layout.tar.gz", f"--nb-layout={layout}")["operations"]
        for layout in ("auto", "large", "standard")
    )
    assert automatic == large != standard


@since_format_4
def test_a_vpc_stays_isolated(sample: Path) -> None:
    """The sample's default Vpc has `default-isolation`, and `shop` has no annotation of its own."""
    plan = planned(sample / "vpc-nat.tar.gz")
    # The isolated VPCs of one external subnet share their rows, and the plan names only the first of them.
    (rows,) = (rows for owner, rows in plan["summary"]["owners"].items() if owner.startswith("vpc-isolation "))
    assert rows["adopt"]
    assert [one for one in plan["operations"] if one.get("table") in ("ACL", "Port_Group", "Address_Set")] == []


@since_format_5
@pytest.mark.parametrize(
    ("name", "flags", "owners"),
    [
        ("tenants", ["--nb-layout=auto", "--vpc-source-routes=false"], ["pod store-reports/report", "vpc blog"]),
        ("evpn", [], ["vpc-evpn shop", "subnet-evpn servers"]),
    ],
)
def test_tenant_networks_cluster_access_and_evpn_stay(
    sample: Path, name: str, flags: list[str], owners: list[str]
) -> None:
    plan = planned(sample / f"{name}.tar.gz", *flags)
    kept = (
        "IP",
        "Pod",
        "Vpc",
        "Subnet",
        "TenantNetwork",
        "OvnEip",
        "NAT",
        "Logical_Switch_Port",
        "Logical_Router_Port",
    )
    for one in plan["operations"]:
        assert one["operation"] != "delete", one
        if one.get("key") == "join":  # The sample has no CRD for NodeMessages, so the new ones are annotations.
            assert one["body"] == {"metadata": {"annotations": ANY, "uid": ANY}}
            stored = stored_subnet(sample / f"{name}.tar.gz", "join")["metadata"]["annotations"]
            for key, text in one["body"]["metadata"]["annotations"].items():
                assert key in NEW_MESSAGES or contains(json.loads(text), json.loads(stored[key])), key
            continue
        if one.get("kind") in ("Vpc", "TenantNetwork"):  # They gain conditions, and a record of their addresses.
            body = one["body"]
            assert "spec" not in body
            assert body.get("metadata", {}).get("annotations", {}).keys() <= {"ovnbridge.io/addresses"}
            conditions = body.get("status", {}).get("conditions", ())
            assert all(condition["status"] == "True" for condition in conditions if condition["type"] != "DNS")
            continue
        if one.get("kind") == "Subnet":  # The record of a stretched subnet gains fields.
            assert one["body"] == {"metadata": {"annotations": {EVPN_RECORD: ANY}, "uid": ANY}}
            stored = stored_subnet(sample / f"{name}.tar.gz", one["key"])
            assert contains(evpn_record(one["body"]), evpn_record(stored))
            continue
        assert one.get("table", one.get("kind")) not in kept, one
    assert not plan["summary"]["problems"]
    assert not plan["summary"]["northbound"]["foreign"]
    assert all(plan["summary"]["owners"][owner]["adopt"] for owner in owners)


@since_format_6
def test_a_platforms_rows_and_the_node_messages_stay(sample: Path) -> None:
    plan = planned(sample / "platform.tar.gz", "--nb-layout=auto", "--vpc-source-routes=false")
    for one in plan["operations"]:
        assert one["operation"] != "delete", one
        assert one.get("table", one.get("kind")) not in ("IP", "Logical_Switch_Port"), one
        if one.get("kind") == "NodeMessage" and f"ovnbridge.io/{one['key']}" not in NEW_MESSAGES:  # It gains fields.
            messages = objects_in(sample / "platform.tar.gz", "NodeMessage")
            (stored,) = (message for message in messages if message["metadata"]["name"] == one["key"])
            assert contains(json.loads(one["body"]["spec"]["text"]), json.loads(stored["spec"]["text"])), one
    assert not plan["summary"]["problems"]
    assert not plan["summary"]["northbound"]["foreign"]
    assert plan["summary"]["owners"]["pod orders/web"]["adopt"]


def stored_subnet(sysdump, name):
    return next(subnet for subnet in objects_in(sysdump, "Subnet") if subnet["metadata"]["name"] == name)


def evpn_record(subnet):
    return json.loads(subnet["metadata"]["annotations"][EVPN_RECORD])


@since_format_4
def test_exported_flows_are_read_whole(sample: Path) -> None:
    stored = flows_in("".join(file.read_text() for file in (sample / "flows").iterdir()))
    command = [sys.executable, "-m", "ovnbridge", "flows", "--output=json", "--flows", sample / "flows"]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    printed = flows_in(done.stdout)
    assert {flow["verdict"] for flow in stored} == {"allowed", "dropped"}
    assert len(printed) == len(stored)
    for flow in stored:
        assert any(contains(later, flow) for later in printed), flow
    assert "the records of all 2 nodes cover" in done.stderr


def flows_in(text: str) -> list[dict[str, Any]]:
    lines = map(json.loads, text.splitlines())
    return [line | {"time": datetime.fromisoformat(line["time"])} for line in lines if "coverage" not in line]


@since_format_4
def test_a_dpdk_node_can_return_to_the_kernel_datapath(sample: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with dpdk_database(sample / "dpdk", monkeypatch):
        stored = record.read()
        assert stored is not None
        assert (stored.bridge, stored.has_worked, stored.abandoned) == ("br-phy", True, False)
        assert "dpdk-init" in vsctl("get", "Open_vSwitch", ".", "other_config")
        bridges.undo(stored, "system")
        assert "dpdk" not in vsctl("get", "Open_vSwitch", ".", "other_config")
        assert vsctl("--bare", "--columns=name,datapath_type", "list", "Bridge").split() == ["br-int", "system"]


@since_format_4
@pytest.mark.ovn
async def test_the_agent_keeps_a_vhost_user_port(sample: Path) -> None:
    (interface,) = (row for row in await interfaces_of(sample / "dpdk" / "conf.db") if pod_of(row["external_ids"]))
    assert pod_of(interface["external_ids"]) == "machines/guest"
    assert not orphans([interface], {"machines/guest"}, active=set(), namespace_exists=lambda path: True)
    wanted = vhost_user_rows(interface["name"], interface["external_ids"], "")
    (columns,) = (row.columns for row in wanted if row.table == "Interface")
    assert (columns["type"], columns["options"]) == (interface["type"], interface["options"])


@since_format_3
@pytest.mark.ovn
def test_raft_files_keep_their_rows(sample: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OVN_DBDIR", str(sample))
    monkeypatch.setenv("OVN_RUNDIR", str(sample / "run"))
    members = ("172.30.0.10", "172.30.0.11", "172.30.0.12")
    for database in (NORTHBOUND, SOUTHBOUND):
        (sample / f"raft-{database.file.name}").rename(database.file)
        stored = database.file.read_bytes()
        store.prepare(database, members, members[0])
        assert database.file.read_bytes() == stored
        standalone = sample / f"standalone-{database.file.name}"
        run("ovsdb-tool", "cluster-to-standalone", standalone, database.file)
        assert "fixed.first-light" in standalone.read_text()


@since_format_2
@pytest.mark.ovn
def test_database_files_keep_their_rows(sample: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OVN_DBDIR", str(sample))
    monkeypatch.setenv("OVN_RUNDIR", str(sample / "run"))
    for database, table, column in (
        (NORTHBOUND, "Logical_Switch_Port", "name"),
        (SOUTHBOUND, "Port_Binding", "logical_port"),
    ):
        (sample / f"central-{database.file.name}").rename(database.file)
        store.prepare(database, (), "")
        query = json.dumps([database.name, {"op": "select", "table": table, "where": [], "columns": [column]}])
        (answer,) = json.loads(run("ovsdb-tool", "query", database.file, query))
        assert {row[column] for row in answer["rows"]} >= {one["metadata"]["name"] for one in items(sample, "ips")}


async def interfaces_of(file: Path) -> list[Any]:
    """Return the Interface rows of an Open vSwitch database, as the agent reads them."""
    socket = file.with_name("db.sock")
    arguments = (file, f"--remote=punix:{socket}", "--unixctl=none")
    server = await asyncio.create_subprocess_exec("ovsdb-server", *arguments)
    database = Database(name="Open_vSwitch", remotes=[f"unix:{socket}"], columns=COLUMNS, leader_only=False)
    switch = LocalSwitch(database)
    task = asyncio.create_task(database.run())
    try:
        await asyncio.wait_for(switch.synced(), 30)
        return list(switch.interfaces())
    finally:
        task.cancel()
        server.terminate()
        await server.wait()


@every_format
@pytest.mark.ovn
async def test_the_agent_recognises_the_ports_of_its_pods(sample: Path) -> None:
    pods = items(sample, "pods")
    owners = {"{namespace}/{name}".format(**pod["metadata"]) for pod in pods if pod["spec"]["nodeName"] == "node1"}
    interfaces = await interfaces_of(sample / "node1-conf.db")
    assert owners
    assert {pod_of(row["external_ids"]) for row in interfaces} - {""} == owners
    assert not orphans(interfaces, owners, active=set(), namespace_exists=lambda path: True)


@since_format_2
async def test_certificates_are_used_unchanged(sample: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ENABLE_SSL", "true")
    monkeypatch.setenv("KUBE_OVN_TLS_ROTATION_INTERVAL", "0s")  # the sample gets older
    stored = {one["metadata"]["name"]: one for one in json.loads((sample / "secrets.json").read_text())}
    files = TlsFiles(*(str(sample / name) for name in ("key", "cert", "cacert")))
    server = ApiServer()
    await server.start(host="127.0.0.1", port=0)
    try:
        connection = await Connection.open(kubeconfig=server.kubeconfig())
        for name, one in stored.items():
            metadata = {"name": name, "annotations": one["metadata"]["annotations"]}
            await connection.create(SECRET, "kube-system", {"metadata": metadata, "data": one["data"]})
        await DatabaseCertificates(connection, "kube-system", files).ensure()
        for name, one in stored.items():
            assert one["data"].items() <= (await connection.get(SECRET, "kube-system", name))["data"].items()
        await connection.close()
    finally:
        await server.stop()
    assert (sample / "cert").read_bytes() == base64.b64decode(stored["kube-ovn-tls"]["data"]["cert"])
    assert tls_context(files).get_ca_certs()


@pytest.mark.slow
async def test_recorded_metric_series_are_still_served(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / "tools")
    from record_format import EXTRA, series

    recorded = set()
    for path in SAMPLES.values():
        with tarfile.open(path) as archive:
            recorded.update(archive.extractfile("./metrics.txt").read().decode().splitlines())
    async with chart_lab(nodes=2, chart_defaults=False, reason="the series were recorded in such a lab") as lab:
        await lab.apply(ROOT / "examples" / "first-light.yaml")
        await lab.apply(EXTRA)
        await lab.wait_pods("first-light")
        for _ in range(30):
            served = [line.split() for line in await series(lab, "central", 10660) | await series(lab, "node1", 10665)]
            gone = {
                line
                for line in recorded
                if not any(line.split()[0] == now[0] and {*line.split()} <= {*now} for now in served)
            }
            if not gone:
                break
            await asyncio.sleep(1)
    assert not gone
