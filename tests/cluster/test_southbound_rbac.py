"""SB's RBAC allows what ovn-controller writes. tests/nat/test_nat_availability.py has the sessions of BFD."""

from __future__ import annotations

import json
import signal

import pytest
import pytest_asyncio

from tests.support.labs import chart_lab
from tests.support.waiting import until

pytestmark = [pytest.mark.features, pytest.mark.asyncio(loop_scope="module")]

UPDATED_COLUMNS = {
    "BFD": {"status"},
    "Chassis": {"encaps", "hostname", "other_config", "transport_zones"},
    "Chassis_Private": {"chassis", "nb_cfg", "nb_cfg_timestamp"},
    "Encap": {"options"},
    "FDB": {"port_key", "timestamp"},
    "IGMP_Group": {"chassis", "ports", "protocol"},
    "MAC_Binding": {"mac", "timestamp"},
    "Port_Binding": {"additional_chassis", "additional_encap", "chassis", "encap", "options", "up", "virtual_parent"},
    "Service_Monitor": {"status"},
}
"""What ovn-controller 26.03 changes in existing rows, by the calls of `sbrec_*` in its source."""
INSERTED_TABLES = {
    *("Chassis", "Chassis_Private", "Controller_Event", "Encap"),
    *("FDB", "IGMP_Group", "Learned_Route", "MAC_Binding"),
}
DENIED = {("Chassis", "hostname"): "a renamed node is another Node, and the controller deletes the old one's chassis"}
NAMED_BY_ANOTHER_PROGRAM = {"BFD", "Service_Monitor"}
"""A node cannot put its name into these rows. ovnbridge/controller/status_writers.py does."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=2, supervisors=True) as lab:
        yield lab


def members(value):
    return set(value[1]) if isinstance(value, list) else {value}


async def test_a_node_may_write_each_column_that_ovn_controller_writes(lab):
    columns = "--columns=table,authorization,insert_delete,update"
    rows = json.loads(await lab.sbctl("--format=json", columns, "list", "RBAC_Permission"))["data"]
    allowed = {(table, column) for table, _, _, update in rows for column in members(update)}
    written = {(table, column) for table, names in UPDATED_COLUMNS.items() for column in names}
    assert written - allowed == DENIED.keys()

    insertable = {table for table, _, inserts, _ in rows if inserts}
    assert insertable >= INSERTED_TABLES
    needs_a_name = {table for table, authorization, _, _ in rows if members(authorization) != {""}}
    assert needs_a_name - insertable == NAMED_BY_ANOTHER_PROGRAM


async def test_the_health_check_of_a_port_follows_it_to_another_node(lab):
    """The port moves as in a live migration: it stays up, and NB changes before its binding does."""

    async def request(nodes):
        await lab.nbctl("--wait=sb", "lsp-set-options", "backend", f"requested-chassis={nodes}")

    async def is_reported_by(node):
        row = await lab.sbctl("--bare", "--columns=chassis_name,status", "list", "Service_Monitor")
        return row.split() == [node, "online"]  # A silent UDP port is online.

    await lab.nbctl("ls-add", "checked", "--", "lsp-add", "checked", "backend")
    await lab.nbctl("lsp-set-addresses", "backend", "02:00:00:00:00:10 10.99.0.10")
    await lab.nbctl("lb-add", "checked", "10.99.0.100:53", "10.99.0.10:53", "udp")
    check = ('vip="10.99.0.100:53"', "options:interval=1", "options:timeout=1", "options:success_count=1")
    await lab.nbctl(
        *("ls-lb-add", "checked", "checked"),
        *("--", "--id=@check", "create", "Load_Balancer_Health_Check", *check),
        *("--", "set", "Load_Balancer", "checked", "health_check=@check"),
        'ip_port_mappings:"10.99.0.10"="backend:10.99.0.2"',
    )
    await request("node1,node2")
    interface = ("set", "Interface", "backend", "type=internal", "external_ids:iface-id=backend")
    for node in lab.node_names:
        await lab.vsctl(node, "add-port", "br-int", "backend", "--", *interface)
    await until(lambda: is_reported_by("node1"), "node1 reports the backend online")
    # If node1 released the port first, it would be down for a moment, and ovn-northd would recompute.
    await lab.component("ovn-controller-node1").kill(signal.SIGSTOP)
    try:
        await request("node2")
        await until(lambda: is_reported_by("node2"), "node2 may report on the backend")
    finally:
        await lab.component("ovn-controller-node1").kill(signal.SIGCONT)
