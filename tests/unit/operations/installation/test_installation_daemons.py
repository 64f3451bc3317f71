"""The commands that a hand-over runs in the pods of Open vSwitch and of the databases, with the real tools."""

from __future__ import annotations

import json
import shlex
import subprocess

import pytest

from ovnbridge.kube.connection import ApiError
from ovnbridge.kube.execute import CommandFailed
from ovnbridge.operations.installation import database_clients, databases, parts, switches
from ovnbridge.operations.installation.hand_over import HandOver, northbound
from ovnbridge.ovn.databases import NORTHBOUND
from tests.support import ovsdb
from tests.support.installations import OVNBRIDGE, pod, thing

STARTING = {"phase": "Running"}
PENDING = {"phase": "Pending"}


def run(words, stdin=b""):
    done = subprocess.run(words, input=stdin, capture_output=True, check=False)
    if done.returncode:
        raise CommandFailed(done.stderr.decode())
    return done.stdout


@pytest.fixture
def vsctl(cluster):
    """Let each pod's ovs-vsctl use one real database."""
    with ovsdb.directory() as directory:
        server = ovsdb.Server.standalone(directory, ovsdb.VSWITCH_SCHEMA)
        cluster.reply = lambda pod, words, stdin: run([words[0], f"--db={server.remote}", *words[1:]])
        try:
            yield lambda *words: cluster.reply("", ("ovs-vsctl", "--no-wait", *words), b"").decode().strip()
        finally:
            server.kill()


async def test_a_rollback_restores_the_settings_that_ovnbridge_changes_and_no_others(cluster, vsctl):
    saved = {
        "ovn-monitor-all": "false",
        "ovn-chassis-mac-mappings": "a:02:00:00:00:00:01,b:02:00:00:00:00:02",
        "own": "1",
    }
    vsctl("init", "--", "set", "Open_vSwitch", ".", *(f'external_ids:{key}="{value}"' for key, value in saved.items()))
    await cluster.store(switch := pod("ovs-ovn"))
    await switches.freeze_flows(cluster)
    assert await switches.settings(cluster, switch) == saved | {"ovn-match-northd-version": "true"}
    keys = ("monitor-all", "chassis-mac-mappings", "version-mismatch", "enable-lflow-cache", "trim-timeout-ms")
    changes = [f"external_ids:ovn-{key}=true" for key in (*keys, "managed-flow-restore-wait")]
    vsctl("set", "Open_vSwitch", ".", *changes, "external_ids:own=2", "other_config:flow-restore-wait=true")
    await switches.restore(cluster, switch, saved)
    assert await switches.settings(cluster, switch) == saved | {"own": "2"}
    assert vsctl("get", "Open_vSwitch", ".", "other_config") == "{}"


async def test_the_wait_for_flows_stays_if_kube_ovns_controller_manages_it(cluster, vsctl):
    vsctl("init", "--", "set", "Open_vSwitch", ".", "other_config:flow-restore-wait=true")
    await switches.restore(cluster, pod("ovs-ovn"), {"ovn-managed-flow-restore-wait": "true"})
    assert "flow-restore-wait" in vsctl("get", "Open_vSwitch", ".", "other_config")


async def test_stopping_ovnbridges_agents_ends_the_wait_and_a_broken_pod_is_only_named(cluster):
    await cluster.store(pod("ovs-ovn", "old"), *(pod("ovs-ovn", node, OVNBRIDGE) for node in ("new", "broken")))
    cluster.broken = {"ovs-ovn-broken"}
    await HandOver(cluster, parts.Installation([], []), cluster.report).stop_agents()
    assert [(name, words[0], "flow-restore-wait" in words) for name, words in cluster.commands] == [
        ("ovs-ovn-new", "ovs-vsctl", True)
    ]
    (line,) = cluster.lines
    assert "If broken forwards nothing afterwards, run there: ovs-vsctl -- remove" in line


async def test_only_kube_ovns_controllers_are_paused_and_only_an_unready_pod_may_fail(cluster):
    await cluster.store(
        pod("ovs-ovn", "old"),
        pod("ovs-ovn", "new", OVNBRIDGE),
        pod("ovs-ovn", "crashing", status=STARTING),
        pod("ovs-ovn", "pending", status=PENDING),
    )
    cluster.broken = {"ovs-ovn-crashing"}
    await switches.pause_controllers(cluster)
    await switches.resume_controller(cluster, pod("ovs-ovn", "old"))
    assert [(name, words[0], *words[-2:]) for name, words in cluster.commands] == [
        ("ovs-ovn-old", "ovn-appctl", "--target=ovn-controller", f"debug/{verb}") for verb in ("pause", "resume")
    ]
    assert "crashing may lack its policies" in cluster.lines[0]
    cluster.broken = {"ovs-ovn-old"}
    with pytest.raises(CommandFailed):
        await switches.pause_controllers(cluster)


def schema(*kinds):
    columns = {"kind": {"type": {"key": {"type": "string", "enum": ["set", list(kinds)]}}}}
    numbers = {name: {"type": "integer"} for name in ("nb_cfg", "sb_cfg")}
    tables = {"Thing": {"columns": columns}, "NB_Global": {"columns": numbers}}
    return json.dumps({"name": "OVN_Northbound", "version": f"1.{len(kinds)}.0", "tables": tables})


def insert(kind):
    return {"op": "insert", "table": "Thing", "row": {"kind": kind}}


@pytest.fixture
async def image_schema(cluster):
    """Serve a small NB to three members, of which only the last works. Return the schema's file in their image."""
    await cluster.store(pod("ovn-central", "a", status=PENDING), pod("ovn-central", "b"), pod("ovn-central", "c"))
    cluster.broken = {"ovn-central-b"}
    with ovsdb.directory() as directory:
        file = directory / "ovn-nb.ovsschema"
        file.write_text(schema("old", "new"))
        ovsdb.create(directory / "db", file)
        server = ovsdb.Server(directory, directory / "db", "ovnnb_db")
        server.start()

        def reply(name, words, stdin):
            assert name == "ovn-central-c"
            for place in ("/var/run/ovn", "/usr/share/ovn"):
                words = [word.replace(place, str(directory)) for word in words]
            return run(words, stdin)

        cluster.reply = reply
        try:
            yield file
        finally:
            server.kill()


async def kinds_in(cluster):
    return sorted(row["kind"] for row in (await northbound(cluster)).get("Thing", {}).values())


async def test_a_group_is_one_transaction_and_a_rejected_one_is_raised(cluster, image_schema, monkeypatch):
    monkeypatch.setattr(databases, "_MAX_TRANSACTION_BYTES", 1)
    with pytest.raises(CommandFailed, match=r"OVN_Northbound has rejected a change: constraint violation: .*odd"):
        await databases.transact(cluster, [[insert("old")], [insert("new"), insert("odd")]])
    assert await kinds_in(cluster) == ["old"]
    cluster.broken.add("ovn-central-c")
    with pytest.raises(CommandFailed, match="is broken"):
        await kinds_in(cluster)


def test_transactions_are_few_and_fit_into_an_argument_of_linux():
    groups = [[insert(f"{number:1000}")] * 2 for number in range(200)]
    batches = list(databases.batches(groups))
    assert [entry for batch in batches for entry in batch if entry["op"] != "comment"] == sum(groups, [])  # noqa: RUF017
    assert max(len(json.dumps(batch)) for batch in batches) < 128 * 1024
    assert len(batches) <= 6
    assert list(databases.batches([])) == []


async def test_the_members_convert_only_what_a_copy_has_survived(cluster, image_schema):
    def conversions():
        return sum(words[0] == "ovsdb-client" and "convert" in words for _, words in cluster.commands)

    await databases.transact(cluster, [[insert("new")]])
    await databases.convert(cluster, NORTHBOUND)
    image_schema.write_text(schema("old"))
    with pytest.raises(CommandFailed, match="new"):
        await databases.convert(cluster, NORTHBOUND)
    assert conversions() == 0
    image_schema.write_text(schema("old", "new", "newer"))
    await databases.convert(cluster, NORTHBOUND)
    await databases.transact(cluster, [[insert("newer")]])
    assert (await kinds_in(cluster), conversions()) == (["new", "newer"], 1)


async def test_northd_has_caught_up_when_it_has_copied_the_new_sequence_number(cluster, image_schema):
    cluster.patience = 0
    await databases.transact(cluster, [[{"op": "insert", "table": "NB_Global", "row": {"nb_cfg": 5, "sb_cfg": 5}}]])
    with pytest.raises(TimeoutError, match="read the log of ovn-northd"):
        await databases.wait_for_northd(cluster)
    await databases.transact(cluster, [[{"op": "update", "table": "NB_Global", "where": [], "row": {"sb_cfg": 7}}]])
    await databases.wait_for_northd(cluster)


async def test_a_follower_answers_when_the_first_members_node_does_not(cluster):
    def reply(name, words, _):
        if name == "ovn-central-a":
            raise ApiError(500, "InternalError", "error dialing backend")
        return b"backup" if "--no-leader-only" in words else b""

    await cluster.store(pod("ovn-central", "a"), pod("ovn-central", "b"))
    cluster.reply = reply
    assert await databases.backup(cluster, NORTHBOUND) == b"backup"


async def test_each_running_member_compacts_both_databases(cluster):
    await cluster.store(pod("ovn-central", "a"), pod("ovn-central", "b"), pod("ovn-central", "c", status=PENDING))
    await databases.compact(cluster)
    assert {(name, words[0], *words[-3:]) for name, words in cluster.commands} == {
        (f"ovn-central-{node}", "ovs-appctl", "-t", f"/var/run/ovn/ovn{kind}_db.ctl", "ovsdb-server/compact")
        for node in "ab"
        for kind in ("nb", "sb")
    }


SOCKETS = b"""\
  sl  local_address rem_address   st
   0: 65001EAC:19F1 070200C0:9C40 01 192.0.2.7
   1: 65001EAC:19F1 080200C0:9C40 06 192.0.2.8, in TIME_WAIT
   2: 65001EAC:0016 090200C0:9C40 01 192.0.2.9, to SSH
   3: 65001EAC:19F2 0A0200C0:9C40 01 192.0.2.10, which has a grant
   4: 65001EAC:19F2 66001EAC:9C40 01 a node
   5: 65001EAC:19F2 02004064:9C40 01 a node's join address
   6: 65001EAC:19F1 0500100A:9C40 01 a pod
   7: 65001EAC:19F1 0500110A:9C40 01 a pod on an underlay
   8: 0100007F:19F1 0100007F:9C40 01 loopback
   0: 00000000000000000000000000000000:19F1 0000000000000000FFFF00000B0200C0:9C40 01 ::ffff:192.0.2.11
   1: 00000000000000000000000000000000:19F1 B80D0120000000000000000001000000:9C40 01 2001:db8::1
   2: 00000000000000000000000000000000:19F1 00000000000000000000000001000000:9C40 01 ::1
"""
"""The first columns of /proc/net/tcp and tcp6, as proc(5) describes them, each with a remark."""


async def test_a_grant_is_asked_only_for_clients_that_the_nodes_would_refuse(cluster, tmp_path):
    def with_address(address, **annotations):
        return thing("v1", "Pod", "p", metadata={"annotations": annotations}, status={"podIPs": [{"ip": address}]})

    def subnet(name, cidr, granted):
        metadata = {"annotations": {"ovnbridge.io/allow-databases-from": granted}}
        return thing("kubeovn.io/v1", "Subnet", name, metadata=metadata, spec={"cidrBlock": cidr})

    await cluster.store(pod("ovn-central"), pod("ovn-ic-server"))
    header, first, *others = SOCKETS.splitlines(keepends=True)

    def read(name, words, _):
        (tmp_path / "tcp").write_bytes(header + (first if name.startswith("ovn-ic-server") else b"".join(others[:-3])))
        (tmp_path / "tcp6").write_bytes(b"".join(others[-3:]))
        return run([word.replace("/proc/net", shlex.quote(str(tmp_path))) for word in words])

    cluster.reply = read
    objects = {
        "Node": [{"status": {"addresses": [{"address": "172.30.0.102"}]}}],
        "Pod": [with_address("10.16.0.5"), with_address("10.17.0.5", **{"ovn.kubernetes.io/vlan_id": "7"})],
        "Subnet": [subnet("join", "100.64.0.0/16", "192.0.2.10/32"), subnet("other", "10.17.0.0/16", "192.0.2.7")],
    }
    hosts, command = await database_clients.without_grant(cluster, objects, "join")
    assert hosts == ["10.17.0.5", "192.0.2.11", "192.0.2.7", "2001:db8::1"]
    assert command == (
        f"kubectl annotate --overwrite subnet join ovnbridge.io/allow-databases-from=192.0.2.10/32,{','.join(hosts)}"
    )
