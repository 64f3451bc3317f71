"""Each rule that prepares NB for the other project, with a row that it must leave alone.

The rows are written and read with ovn-nbctl, and a real server applies the changes.
"""

from __future__ import annotations

import json
import shlex
import subprocess
from collections import defaultdict
from types import SimpleNamespace

import pytest

from ovnbridge.operations.installation import databases, older_schema, own_options, rows
from ovnbridge.ovsdb.log import read_log
from tests.support import ovsdb

OURS = "external_ids:vendor=kube-ovn"


class Northbound:
    def __init__(self, server):
        self.server = server

    def ctl(self, commands):
        """Run one transaction, with a command in each line."""
        lines = filter(None, map(shlex.split, commands.splitlines()))
        words = [word for line in lines for word in ("--", *line)]
        return subprocess.check_output(["ovn-nbctl", f"--db={self.server.remote}", *words], text=True)

    def listed(self, table, columns):
        options = ("--format=csv", "--data=bare", "--no-headings", f"--columns={columns}")
        words = ["ovn-nbctl", f"--db={self.server.remote}", *options, "list", table]
        return sorted(subprocess.check_output(words, text=True).splitlines())

    def tables(self):
        return read_log(subprocess.check_output(["ovsdb-client", "backup", self.server.remote]))[1]

    def apply(self, changes):
        """Apply the changes that a function returns for the tables."""
        for batch in databases.batches(changes(self.tables())):
            request = json.dumps(["OVN_Northbound", *batch])
            databases.results_of(subprocess.check_output(["ovsdb-client", "transact", self.server.remote, request]))


@pytest.fixture
def nb():
    with ovsdb.directory() as directory:
        server = ovsdb.Server.standalone(directory)
        try:
            yield Northbound(server)
        finally:
            server.kill()


def child(parent_table, parent, column, table, fields):
    """The commands that add a row to a parent. Its fields make a unique name for the reference."""
    name = "@" + f"{parent}{fields}".encode().hex()
    return f"--id={name} create {table} {fields}\nadd {parent_table} {parent} {column} {name}"


def acl(parent, match, more=OURS, table="Port_Group"):
    fields = f"direction=to-lport priority=1000 action=drop match='\"{match}\"' {more}"
    return child(table, parent, "acls", "ACL", fields)


def route(router, prefix, more=""):
    fields = f"ip_prefix={prefix} nexthop=10.0.0.1 {more}"
    return child("Logical_Router", router, "static_routes", "Logical_Router_Static_Route", fields)


def policy(priority, match, hop, more=OURS):
    fields = f"priority={priority} action=reroute nexthops={hop} match='\"{match}\"' {more}"
    return child("Logical_Router", "blue", "policies", "Logical_Router_Policy", fields)


OLDER_ROWS = f"""
    create Logical_Router name=blue {OURS}
    create Logical_Router name=neutron
    create Port_Group name=web.app external_ids:np=app/web
    create Port_Group name=foreign
"""


@pytest.mark.parametrize("newer", ["", "kube-ovn-version", "ovnbridge-epoch"])
def test_before_1_15_the_unmarked_children_of_kube_ovns_rows_are_its_own(nb, newer):
    nb.ctl(OLDER_ROWS + f"set NB_Global . external_ids:{newer or 'other'}=1")
    commands = [route("blue", "10.1.0.0/16"), route("blue", "10.2.0.0/16", "external_ids:owner=me")]
    commands += [route("neutron", "10.3.0.0/16"), acl("web.app", "ip4", ""), acl("foreign", "ip6", "")]
    for name in ("dnat", "cluster-tcp-loadbalancer"):
        commands.append(
            child("Logical_Router", "blue", "load_balancer", "Load_Balancer", f"name={name} vips:10.0.0.1=10.0.0.2")
        )
    nb.ctl("\n".join(commands))
    nb.apply(rows.for_ovnbridge)
    marks = (
        ("", "", "")
        if newer
        else ("vendor=kube-ovn", "parent=web.app vendor=kube-ovn", "ovn-dnat-vpc=blue vendor=kube-ovn")
    )
    routes = [f"10.1.0.0/16,{marks[0]}", "10.2.0.0/16,owner=me", "10.3.0.0/16,"]
    assert nb.listed("Logical_Router_Static_Route", "ip_prefix,external_ids") == routes
    assert nb.listed("ACL", "match,external_ids") == [f"ip4,{marks[1]}", "ip6,"]
    assert nb.listed("Load_Balancer", "name,external_ids") == ["cluster-tcp-loadbalancer,", f"dnat,{marks[2]}"]


@pytest.fixture
def only_ovnbridge_has(monkeypatch):
    """The features say which rows Kube-OVN lacks. Here, those are the rows with the key `own`."""
    monkeypatch.setattr(type(rows.FEATURES), "kube_ovn_lacks", lambda _, row: "own" in row.ids)
    return "external_ids:own=1"


@pytest.mark.parametrize("table", ["Logical_Switch", "Logical_Router", "Load_Balancer", "Port_Group", "Address_Set"])
def test_only_a_marked_row_that_kube_ovn_lacks_is_deleted(nb, only_ovnbridge_has, table):
    nb.ctl(f"""
        create {table} name=own {OURS} {only_ovnbridge_has}
        create {table} name=shared {OURS}
        create {table} name=foreign external_ids:vendor=other {only_ovnbridge_has}
    """)
    nb.apply(rows.for_kube_ovn)
    assert nb.listed(table, "name") == ["foreign", "shared"]


def test_the_rows_that_kube_ovn_keeps_lose_only_ovnbridges_children(nb, only_ovnbridge_has):
    own = f"{OURS} {only_ovnbridge_has}"
    nb.ctl(f"""
        create Logical_Router name=blue {OURS}
        create Port_Group name=group {OURS}
        create Logical_Switch name=net {OURS}
        create Logical_Switch name=link {own}
    """)
    commands = []
    for number, (name, ids) in enumerate({"foreign": only_ovnbridge_has, "own": own, "shared": OURS}.items()):
        commands += [
            acl("group", name, ids),
            acl("net", name, ids, "Logical_Switch"),
            policy(number, name, "10.0.0.1", ids),
        ]
    for switch, ids in (("net", OURS), ("link", OURS)):
        commands.append(f"lrp-add blue to-{switch} 02:00:00:00:00:01 10.0.{len(switch)}.1/24")
        fields = f"name={switch}-blue options:router-port=to-{switch} {ids}"
        commands.append(child("Logical_Switch", switch, "ports", "Logical_Switch_Port", fields))
    commands.append(child("Logical_Switch", "net", "ports", "Logical_Switch_Port", f"name=own {own}"))
    commands.append("lsp-add link without-router")
    nb.ctl("\n".join(commands))
    nb.apply(rows.for_kube_ovn)
    assert nb.listed("ACL", "match") == ["foreign", "foreign", "shared", "shared"]
    assert nb.listed("Logical_Router_Policy", "match") == ["foreign", "shared"]
    assert nb.listed("Logical_Switch_Port", "name") == ["net-blue"]
    assert nb.listed("Logical_Router_Port", "name") == ["to-net"]


def test_the_features_get_each_rows_columns_its_parent_and_the_routers(nb, monkeypatch):
    asked = {}
    monkeypatch.setattr(type(rows.FEATURES), "kube_ovn_lacks", lambda _, row: asked.update({row.table: row}))
    nb.ctl(f"create Logical_Router name=blue {OURS}\ncreate Logical_Switch name=net {OURS} external_ids:key=value")
    port = child("Logical_Switch", "net", "ports", "Logical_Switch_Port", "name=pod")
    nb.ctl("\n".join([acl("net", "ip4", table="Logical_Switch"), policy(7, "ip6", "10.0.0.1"), port]))
    nb.apply(rows.for_kube_ovn)
    children = {table: asked[table] for table in ("ACL", "Logical_Router_Policy", "Logical_Switch_Port")}
    assert [(row.parent.table, row.parent.name) for row in children.values()] == [
        ("Logical_Switch", "net"),
        ("Logical_Router", "blue"),
        ("Logical_Switch", "net"),
    ]
    assert (asked["ACL"].priority, asked["ACL"].match, asked["ACL"].action) == (1000, "ip4", "drop")
    assert (asked["Logical_Switch"].ids, asked["Logical_Router"].routers) == ({"key": "value"}, {"blue"})


@pytest.mark.parametrize(
    ("table", "known"),
    [
        ("Logical_Switch_Port", "network_name router-port virtual-ip virtual-parents arp_proxy"),
        ("Logical_Router", "always_learn_from_arp_request dynamic_neigh_routers mac_binding_age_threshold"),
        ("Logical_Router_Port", "route_table bfd-only"),
        ("Logical_Router_Policy", ""),
        ("Logical_Router_Static_Route", "ecmp_symmetric_reply"),
        ("Load_Balancer", "affinity_timeout ct_flush prefer_local_backend"),
        ("NAT", "stateless staleless"),
    ],
)
def test_a_new_row_keeps_the_options_that_kube_ovn_writes_too(monkeypatch, table, known):
    monkeypatch.setattr(own_options, "NORTHBOUND", defaultdict(lambda: SimpleNamespace(own_entries={})))
    options = ["map", [[name, "1"] for name in (*known.split(), "own")]]
    tables = {table: {"uuid": {"external_ids": ["map", [["vendor", "kube-ovn"]]], "options": options}}}
    ((change,),) = own_options.removed(tables, {})
    assert change["mutations"] == [["options", "delete", ["set", ["own"]]]]


def test_the_policies_of_one_route_are_joined_and_only_security_groups_lose_their_late_stage(nb, only_ovnbridge_has):
    nb.ctl(
        f"create Logical_Router name=blue {OURS}\n"
        + "\n".join(f"create Port_Group name={name} {OURS}" for name in ("ovn.sg.web", "other"))
    )
    late = f"{OURS} options:apply-after-lb=true"
    commands = [acl("ovn.sg.web", "group", late), acl("other", "other", late)]
    for priority, number in ((500, 1), (500, 2), (400, 3)):
        commands.append(policy(priority, f"(tcp) && ip4.src[0..7] == {{{number}}}", f"10.0.0.{number}"))
    nb.ctl("\n".join(commands))
    nb.apply(rows.for_kube_ovn)
    assert nb.listed("Logical_Router_Policy", "priority,match,nexthops") == [
        "400,tcp,10.0.0.3",
        "500,tcp,10.0.0.1 10.0.0.2",
    ]
    assert nb.listed("ACL", "match,options") == ["group,", "other,apply-after-lb=true"]


def test_policies_stay_in_force_under_names_that_kube_ovn_deletes(nb, only_ovnbridge_has):
    nb.ctl(f"""
        create Port_Group name=sel1 {OURS} external_ids:selects=x
        create Port_Group name=node {OURS}
        create Address_Set name=cidr1 {OURS} external_ids:cidrs=x
        create Address_Set name=sel2_ip4 {OURS} external_ids:selects=x
        create Address_Set name=sel2_ip6 {OURS} external_ids:selects=x
        create Address_Set name=subnets {OURS}
    """)
    nb.ctl(acl("sel1", "outport == @sel1 && ip4.src == $sel1_ip4 && ip4.dst == $sel10_ip4 && inport == @node"))
    for _ in range(2):
        nb.apply(rows.for_kube_ovn)
    assert nb.listed("ACL", "match") == [
        "outport == @sel1.ovnbridge && ip4.src == $sel1.ovnbridge_ip4 && ip4.dst == $sel10_ip4 && inport == @node"
    ]
    assert nb.listed("Port_Group", "name") == ["node", "sel1.ovnbridge"]
    assert "ovnbridge/sel1" in rows.enforced_policies(nb.tables())
    assert nb.listed("Address_Set", "name,external_ids") == [
        "cidr1,cidrs=x np=ovnbridge/sel1/ingress vendor=kube-ovn",
        "subnets,vendor=kube-ovn",
    ]
    nb.apply(rows.disguised_leftovers)
    assert (nb.listed("Port_Group", "name"), nb.listed("Address_Set", "name")) == (["node"], ["subnets"])
    nb.ctl(f"create Address_Set name=of_no_group {OURS} external_ids:cidrs=x")
    nb.apply(rows.for_kube_ovn)
    assert nb.listed("Address_Set", "name") == ["subnets"]


def test_an_option_goes_only_if_ovnbridge_has_added_it_and_kube_ovn_lacks_it(nb):
    nb.ctl(f"""
        create Logical_Switch name=net {OURS}
        create Logical_Router name=blue {OURS}
        set NB_Global . options:bfd-min-rx=100 options:mac_prefix=02
    """)
    ports = {"earlier": f"{OURS} options:requested-chassis=n1", "pod": OURS, "machine": OURS, "foreign": ""}
    nb.ctl(
        "\n".join(
            child("Logical_Switch", "net", "ports", "Logical_Switch_Port", f"name={name} {more}")
            for name, more in ports.items()
        )
    )
    nb.ctl("lrp-add blue exit 02:00:00:00:00:01 10.0.0.1/24")
    own, foreign = (
        nb.ctl(
            child("Logical_Router_Port", "exit", "gateway_chassis", "Gateway_Chassis", f"name={name} priority=5")
        ).strip()
        for name in ("own", "foreign")
    )
    before = nb.tables()
    nb.ctl(f"""
        set Logical_Switch_Port pod options:requested-chassis=n1 options:arp_proxy=10.0.0.1
        set Logical_Switch_Port machine options:requested-chassis=n1 options:activation-strategy=rarp
        set Logical_Switch_Port foreign options:requested-chassis=n1
        set Logical_Switch net other_config:enable-stateless-acl-with-lb=true
        set Logical_Switch net other_config:mcast_snoop=true other_config:by-hand=1
        set NB_Global . external_ids:ovnbridge-epoch=1 options:bfd-min-tx=1 options:northd-backoff-interval-ms=1
        set Gateway_Chassis {own} priority=1 external_ids:lrp=exit
        set Gateway_Chassis {foreign} priority=2
    """)
    nb.apply(lambda tables: rows.for_kube_ovn(tables, before))
    assert nb.listed("Logical_Switch_Port", "name,options") == [
        "earlier,requested-chassis=n1",
        "foreign,requested-chassis=n1",
        "machine,activation-strategy=rarp requested-chassis=n1",
        "pod,arp_proxy=10.0.0.1",
    ]
    assert nb.listed("Logical_Switch", "other_config") == ["by-hand=1 mcast_snoop=true"]
    assert nb.listed("NB_Global", "external_ids,options") == [",bfd-min-rx=100 mac_prefix=02"]
    assert nb.listed("Gateway_Chassis", "name,priority") == ["foreign,2", "own,1"], "a waiting node has this order"
    assert list(own_options.removed(nb.tables(), before)) == []


def test_a_value_that_an_older_schema_rejects_goes_with_its_row_only_if_the_row_needs_it(nb):
    """The constraints are those of RFC 7047, section 3.2."""
    fields = {"key": {"type": "string", "enum": ["set", ["ip_src"]]}, "min": 0, "max": "unlimited"}
    of_acl = {
        "priority": {"type": {"key": {"type": "integer", "minInteger": 10, "maxInteger": 20}}},
        "name": {"type": {"key": {"type": "string", "maxLength": 4}, "min": 0}},
        "match": {"type": "string"},
        "external_ids": {"type": {"key": {"type": "string", "maxLength": 1}, "value": "string"}},
    }
    schema = {
        "tables": {"ACL": {"columns": of_acl}, "Load_Balancer": {"columns": {"selection_fields": {"type": fields}}}}
    }
    nb.ctl(f"create Port_Group name=group\ncreate Load_Balancer name=lb {OURS} selection_fields=ip_src,tp_src")
    named = {9: "low", 10: "four", 20: "fives", 21: "high"}
    commands = [acl("group", "ip4", f"{OURS} priority={priority} name={name}") for priority, name in named.items()]
    nb.ctl("\n".join([*commands, acl("group", "ip4", "priority=30 name=foreign")]))
    nb.apply(lambda tables: older_schema.fitted(tables, schema))
    assert nb.listed("ACL", "priority,name") == ["10,four", "20,", "30,foreign"]
    assert nb.listed("Load_Balancer", "selection_fields") == ["ip_src"]


def test_kube_ovn_gets_no_meter_of_a_vpcs_limits_but_those_of_logs_and_of_others(nb):
    for name, mark in (("limits_shop", OURS), ("acl-log", OURS), ("limits_own", "")):
        nb.ctl(f"""
            --id=@band create Meter_Band action=drop rate=5
            create Meter name={name} unit=pktps bands=@band {mark}
            create Copp name={name} {mark}
        """)
    nb.apply(rows.for_kube_ovn)
    assert nb.listed("Meter", "name") == nb.listed("Copp", "name") == ["acl-log", "limits_own"]
