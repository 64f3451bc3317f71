"""The database is lost, set back or upgraded while the controller runs and all kinds of objects exist.

Rows are compared by their natural keys, with the values that a fresh controller could have chosen differently: MAC
addresses and UUIDs.
"""

from __future__ import annotations

import asyncio
import json
import subprocess
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from ovnbridge.model.ovn import NORTHBOUND
from tests.faults.full_cluster import FullCluster
from tests.faults.full_cluster_scripts import NETWORKS
from tests.faults.harness import NEW_UUID_TABLES, NODES, NOTE, Action, Harness, comparable
from tests.support.ovsdb import NB_SCHEMA, create

pytestmark = pytest.mark.ovn
EPOCH = "ovnbridge-epoch"

EVERYTHING: list[Action] = [
    *[("pod", space, f"p{n}", NODES[n % 3]) for space in "ab" for n in range(6)],
    ("put", "vpcs", "v1", {
        "staticRoutes": [{"cidr": "198.51.100.0/24", "nextHopIP": "10.190.0.254", "policy": "policyDst"}],
        "policyRoutes": [{"priority": 1100, "match": "ip4.dst == 203.0.113.0/24", "action": "drop"}],
        "vpcPeerings": [{"remoteVpc": "v2", "localConnectIP": "169.254.0.1/30"}],
    }),
    ("put", "vpcs", "v2", {"vpcPeerings": [{"remoteVpc": "v1", "localConnectIP": "169.254.0.2/30"}]}),
    ("put", "subnets", "x0", {"cidrBlock": "10.190.0.0/24", "vpc": "v1", "enableDHCP": True}),
    ("put", "subnets", "x1", {"cidrBlock": "10.191.0.0/24", "vpc": "v2", "private": True}),
    ("put", "subnets", "under", {
        "cidrBlock": "172.30.0.0/24", "gateway": "172.30.0.1", "vlan": "vlan1", "u2oInterconnection": True,
    }),
    ("put", "subnets", "fixed", {
        "private": True, "allowSubnets": ["10.99.0.0/28"], "enableDHCP": True,
        "gatewayType": "centralized", "gatewayNode": "node-2,node-3",
        "acls": [{"direction": "to-lport", "priority": 1010, "match": "ip4.src == 10.0.0.0/8", "action": "drop"}],
    }),
    ("put", "ippools", "pool1", {"subnet": "fixed", "ips": ["10.198.0.20..10.198.0.29"]}),
    ("put", "vips", "vip0", {"subnet": "fixed"}),
    ("put", "vips", "vip1", {"subnet": "fixed", "namespace": "c"}),
    ("put", "vips", "vip2", {"subnet": "fixed", "type": "switch_lb_vip"}),
    ("scale", "web", 3),
    *[("member", "web", n, NODES[n]) for n in range(3)],
    ("noted", "c", "q0", "node-1", {}),
    ("noted", "c", "q1", "node-2", {f"{NOTE}ip_address": "10.198.0.60"}),
    ("noted", "c", "q2", "node-3", {f"{NOTE}ip_pool": "pool1"}),
    ("noted", "c", "q3", "node-1", {f"{NOTE}aaps": "vip1"}),
    ("noted", "c", "q4", "node-2", {f"{NOTE}vip": "vip0"}),
    ("noted", "c", "q5", "node-3", {NETWORKS: "c/net"}),
    ("node", "node-4"),
    ("settle",),
    ("delete", "d", "web-2"),  # its address outlives it
    ("settle",),
]  # fmt: skip


@pytest_asyncio.fixture
async def full_cluster() -> AsyncIterator[FullCluster]:
    async with FullCluster() as full_cluster:
        await full_cluster.run(EVERYTHING)
        yield full_cluster


async def dump(harness: Harness) -> dict[str, list[str]]:
    """Every table, references by the natural keys that they mean, with the UUIDs of rows that are made by key."""
    found = await harness.rows(*json.loads(NB_SCHEMA.read_text())["tables"])
    names = {row["_uuid"][1]: f"{table} {_name(row)}" for table, rows in found.items() for row in rows}
    return {table: sorted(_text(table, row, names) for row in rows) for table, rows in found.items()}


def _name(row: Mapping[str, Any]) -> str:
    return str(
        [row[column] for column in ("name", "priority", "match", "ip_prefix", "nexthop", "cidr") if column in row]
    )


def _text(table: str, row: Mapping[str, Any], names: Mapping[str, str]) -> str:
    kept = comparable(row, names)
    del kept["_uuid"]
    if table == "NB_Global":  # the row itself is the server's
        kept["external_ids"] = [pair for pair in kept["external_ids"] if pair[0] != EPOCH]
    elif table in NORTHBOUND and table not in NEW_UUID_TABLES:
        kept["_uuid"] = row["_uuid"][1]
    return json.dumps(kept, sort_keys=True)


async def statement(harness: FullCluster) -> dict[str, Any]:
    """Return the state of addresses and subnets in Kubernetes."""
    kinds = ("ips", "subnets", "vips", "ippools", "vpcs")
    return {
        kind: {o["metadata"]["name"]: (o.get("spec"), o.get("status")) for o in harness.objects("kubeovn.io", kind)}
        for kind in kinds
    }


async def test_an_emptied_database_is_rebuilt_from_kubernetes_alone(full_cluster: FullCluster) -> None:
    before, output, pid = await dump(full_cluster), await statement(full_cluster), full_cluster.controller_pid
    for table in ("Logical_Router_Port", "Logical_Router_Static_Route", "Logical_Router_Policy", "DHCP_Options", "ACL",
                  "Address_Set", "Port_Group", "Gateway_Chassis", "Load_Balancer"):  # fmt: skip
        assert before[table] or table == "Gateway_Chassis", f"the test holds no {table}"
    await full_cluster.run([("empty_nb",), ("settle",)])
    assert await dump(full_cluster) == before
    assert await statement(full_cluster) == output
    assert full_cluster.controller_pid == pid, "the controller was restarted"


@pytest.mark.slow
async def test_an_older_backup_is_brought_up_to_date(full_cluster: FullCluster) -> None:
    """What came after the backup is made again, what went after it is removed again."""
    pid = full_cluster.controller_pid
    await full_cluster.run([
        ("backup_nb",),
        ("delete", "c", "q0"),
        ("noted", "c", "q6", "node-2", {f"{NOTE}ip_pool": "pool1"}),
        ("put", "vpcs", "v2", {"vpcPeerings": []}),
        ("put", "vpcs", "v1", {"vpcPeerings": [], "staticRoutes": []}),
        ("put", "subnets", "x1", {"vpc": "v1", "private": False}),
        ("put", "subnets", "fixed", {"private": False, "enableDHCP": False, "acls": []}),
        ("remove", "subnets", "under"),
        ("remove", "vips", "vip2"),
        ("scale", "web", 1),
        ("remove_node", "node-4"),
        ("settle",),
    ])  # fmt: skip
    before, output = await dump(full_cluster), await statement(full_cluster)
    await full_cluster.run([("restore_nb",), ("settle",)])
    assert await dump(full_cluster) == before
    assert await statement(full_cluster) == output
    assert full_cluster.controller_pid == pid, "the controller was restarted"


async def test_the_schema_is_upgraded_under_the_running_controller(tmp_path: Path) -> None:
    """An older schema lacks columns, which are written as soon as the server has them, without any restart."""
    newer = json.loads(NB_SCHEMA.read_text())
    older = json.loads(json.dumps(newer))
    older["version"] = "5.0.0"
    for table, column in (("Load_Balancer", "options"), ("Logical_Router_Static_Route", "external_ids")):
        del older["tables"][table]["columns"][column]
    for name, schema in (("older", older), ("newer", newer)):
        (tmp_path / name).write_text(json.dumps(schema))

    async with FullCluster() as full_cluster:
        full_cluster._replace_nb(lambda file: create(file, tmp_path / "older"))
        await full_cluster.run(EVERYTHING)
        pid = full_cluster.controller_pid
        converted = asyncio.create_task(
            asyncio.to_thread(
                subprocess.run,
                ["ovsdb-client", "convert", full_cluster.servers[0].remote, str(tmp_path / "newer")],
                check=True,
            )
        )
        await full_cluster.run([("pod", "a", "during", "node-1"), ("noted", "c", "q7", "node-1", {NETWORKS: "c/net"})])
        await converted
        await full_cluster.run([("settle",)])
        assert full_cluster.controller_pid == pid, "the controller was restarted"
        upgraded = await dump(full_cluster)
        await full_cluster.run([("empty_nb",), ("settle",)])  # made with the newer schema: the same
        assert await dump(full_cluster) == upgraded
        for row in map(json.loads, upgraded["Load_Balancer"]):
            assert row["options"], "a column of the newer schema was not written"
