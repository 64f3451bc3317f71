"""Two objects whose names give one row name: the present owner keeps the row, and the other object is told why."""

from __future__ import annotations

import re
from typing import Any, NamedTuple

import pytest

from ovnbridge.compile.options import STANDARD, Options
from ovnbridge.compile.services.underlay_node_ports import counterpart
from ovnbridge.compile.vpcs.load_balancers import (
    AFFINITY,
    EIPS,
    NODE_PORTS,
    OUTER,
    ROUTER,
    NearBalancer,
    OtherBalancer,
    eip_balancers,
)
from ovnbridge.engine.conflicts import conflicts
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.names import FINALIZER
from ovnbridge.validation import Validator
from tests.support.addresses import events, ippool, notes, ready, vip
from tests.support.admission import TYPES, rejected, review
from tests.support.cluster import Cluster, Json, conditions, key_of, namespace, node, pod, subnet, underlay, vpc

LATER = "2026-01-01T00:01:00Z"
GATEWAY = node("gw", "192.168.0.31", labels={"ovn.kubernetes.io/external-gw": "true"}, chassis="c-gw")
EXTERNAL = (*underlay(), GATEWAY, subnet("external", cidrBlock="172.31.0.0/24", vlan="v"))


def net(name: str, in_vpc: str, number: int) -> Json:
    return subnet(name, vpc=in_vpc, cidrBlock=f"10.6{number}.0.0/24")


def peer(name: str, remote: str) -> Json:
    return vpc(name, vpcPeerings=[{"remoteVpc": remote, "localConnectIP": "169.254.0.1/30"}])


def group(name: str, port: int) -> Json:
    rule = {"ipVersion": "ipv4", "priority": 1, "policy": "allow", "protocol": "tcp", "remoteType": "address"}
    rule |= {"remoteAddress": "0.0.0.0/0", "portRangeMin": port, "portRangeMax": port}
    return {"kind": "SecurityGroup", "metadata": {"name": name}, "spec": {"ingressRules": [rule]}}


class Pair(NamedTuple):
    name: str
    first: Json
    second: Json
    around: tuple[Json, ...] = ()


PAIRS = {
    "localnet port, pod": Pair(
        "localnet.plant",
        subnet("plant", cidrBlock="172.30.0.0/24", vlan="v"),
        pod("plant/localnet", "n-1"),
        (*underlay(), namespace("plant")),
    ),
    "router ports": Pair("team-a-web", net("a-web", "team", 1), net("web", "team-a", 2), (vpc("team"), vpc("team-a"))),
    "switch ports": Pair("web-a-team", net("web-a", "team", 1), net("web", "a-team", 2), (vpc("team"), vpc("a-team"))),
    "router port, switch port": Pair("x-y-z", net("y-z", "x", 1), net("x-y", "z", 2), (vpc("x"), vpc("z"))),
    "router port, pod": Pair("x.y-z", net("z", "x.y", 1), pod("y-z/x", "n-1"), (vpc("x.y"), namespace("y-z"))),
    "switch port, node": Pair("node-red", net("node", "red", 1), node("red", "192.168.0.41"), (vpc("red"),)),
    "switch port, vip": Pair("web-red", net("web", "red", 1), vip("web-red", "s1", namespace="a"), (vpc("red"),)),
    "subnet, peering": Pair("team-a-web", net("a-web", "team", 1), peer("team-a", "web"), (vpc("team"),)),
    "subnet, far end of a peering": Pair("team-a-web", net("a-web", "team", 1), peer("web", "team-a"), (vpc("team"),)),
    "peerings": Pair("x-y-z", peer("x", "y-z"), peer("x-y", "z")),
    "subnet, external port": Pair(
        "x-y-external", net("y-external", "x", 1), vpc("x-y", enableExternal=True), (*EXTERNAL, vpc("x"))
    ),
    "security groups": Pair("ovn.sg.web.db", group("web-db", 80), group("web.db", 22)),
    "groups of nodes": Pair("node.a.b", node("a-b", "192.168.0.41"), node("a.b", "192.168.0.42")),
    "load balancers": Pair("vpc-team-outer-tcp-load", vpc("team"), vpc("team-outer")),
    "address sets of pools": Pair(
        "web.db",
        ippool("web-db", "s1", "10.21.0.10", enableAddressSet=True),
        ippool("web.db", "s1", "10.21.0.20", enableAddressSet=True),
    ),
}
BOTH_ORDERS = [
    pytest.param(ordered, id=f"{title}{note}")
    for title, pair in PAIRS.items()
    for note, ordered in (("", pair), (", swapped", pair._replace(first=pair.second, second=pair.first)))
]


def add_later(cluster: Cluster, *objects: Json) -> None:
    for obj in objects:
        cluster.api.create(obj)
        cluster.api.events.pop()
        cluster.api.patch(*key_of(obj), {"metadata": {"creationTimestamp": LATER}})
    cluster.run()


def rows_named(cluster: Cluster, name: str) -> dict[Any, Any]:
    """Return the rows of this name, and the rows whose parent has it."""
    rows = cluster.memory.snapshot().items()
    return {(table, key): row for (table, key), row in rows if key == name or key[:1] == (name,)}


def name_errors(cluster: Cluster, obj: Json) -> list[str]:
    return [message for message in events(cluster, *key_of(obj)) if "is already used by" in message]


@pytest.mark.exhaustive
@pytest.mark.parametrize("pair", BOTH_ORDERS)
def test_the_newer_object_is_rejected_and_the_row_stays(pair: Pair) -> None:
    cluster = ready(*pair.around, pair.first)
    before = rows_named(cluster, pair.name)
    add_later(cluster, pair.second)
    for _ in ("running", "restarted"):
        assert rows_named(cluster, pair.name) == before
        (message,) = name_errors(cluster, pair.second)
        assert pair.name in message
        assert key_of(pair.first)[1] in message.partition("used by")[2]
        assert name_errors(cluster, pair.first) == []
        assert conflicts(cluster.engine.desired) == []
        cluster.start()
        assert cluster.run() == []


@pytest.mark.exhaustive
@pytest.mark.parametrize("pair", BOTH_ORDERS)
def test_the_newer_object_gets_the_name_when_the_owner_is_deleted(pair: Pair) -> None:
    cluster = ready(*pair.around, pair.first)
    add_later(cluster, pair.second)
    cluster.delete(*key_of(pair.first)).run()
    assert name_errors(cluster, pair.second) == []
    alone = ready(*pair.around, pair.second)
    assert rows_named(cluster, pair.name).keys() == rows_named(alone, pair.name).keys()


@pytest.mark.exhaustive
@pytest.mark.parametrize("pair", [case for case in BOTH_ORDERS if case.values[0].second["kind"] != "Node"])
def test_the_webhook_rejects_the_newer_object(pair: Pair) -> None:
    cluster = ready(*pair.around, pair.first)
    validator = Validator(cluster.options)
    for (kind, key), stored in cluster.api.objects.items():
        validator.world.put(kind, key, convert(stored, TYPES[kind]))
    rejected(review(validator, "CREATE", pair.second), "", pair.name, key_of(pair.first)[1])


def test_a_rejected_subnet_is_not_ready_and_a_rejected_pod_has_no_address() -> None:
    pairs = (PAIRS["router ports"], PAIRS["localnet port, pod"])
    cluster = ready(*(obj for pair in pairs for obj in (*pair.around, pair.first)))
    add_later(cluster, *(pair.second for pair in pairs))
    assert conditions(cluster, "web")["Ready"][0] == "False"
    assert notes(cluster, "Pod", "plant/localnet") == {}
    assert ("IP", "localnet.plant") not in cluster.api.objects


@pytest.mark.parametrize("name", ["mcast-querier", "u2o-interconnection.ovn-cluster", "localnet"])
def test_the_port_of_a_pod_that_is_named_like_a_subnets_port_goes_with_the_pod(name: str) -> None:
    cluster = ready(pod(f"a/{name}", "n-1"))
    assert rows_named(cluster, f"{name}.a")
    cluster.delete("Pod", f"a/{name}").run()
    assert not rows_named(cluster, f"{name}.a")


def test_an_edit_of_an_older_object_takes_no_row_from_a_newer_one() -> None:
    cluster = ready(vpc("team"), vpc("team-a"))
    add_later(cluster, net("a-web", "team", 1))
    before = rows_named(cluster, "team-a-web")
    cluster.apply(peer("team-a", "web")).run()
    cluster.start()
    cluster.run()
    assert rows_named(cluster, "team-a-web") == before
    assert "subnet a-web" in name_errors(cluster, vpc("team-a"))[0]


def test_the_members_of_a_rejected_security_group_do_not_join_the_other_one() -> None:
    cluster = ready(group("web-db", 80))
    add_later(cluster, group("web.db", 22), pod("a/p", "n-1", security_groups="web.db"))
    assert not cluster.row("Port_Group", "ovn.sg.web.db").get("ports")
    assert not cluster.row("Address_Set", "ovn.sg.web.db.associated.v4").get("addresses")
    assert len(cluster.row("Port_Group", "ovn.sg.kubeovn_deny_all")["ports"]) == 1
    assert not cluster.get("SecurityGroup", "web.db")["status"].get("ingressLastSyncSuccess")


PER_SUBNET = Options(nb_layout=STANDARD)
TWO_NODES = (node("y-z", "192.168.0.41"), node("z", "192.168.0.42"))
"""Subnet x on node y-z, and subnet x-y on node z, both need the port group x.y.z."""


def routed(name: str, number: int, **spec: Any) -> Json:
    return subnet(name, cidrBlock=f"10.6{number}.0.0/24", **spec)


def ports_by_node(cluster: Cluster, name: str) -> dict[str, set[str]]:
    """Return the members of a subnet's groups."""
    groups = [row for (table, _), (row,) in cluster.memory.snapshot().items() if table == "Port_Group"]
    with_ids = [(dict(group["external_ids"]), group) for group in groups]
    return {ids["node"]: {port for _, port in group["ports"]} for ids, group in with_ids if ids.get("subnet") == name}


@pytest.mark.parametrize(
    ("around", "name", "user"),
    [
        ([routed("x", 1)], "x-y", "subnet x"),
        ([routed("x-y", 1)], "x", "subnet x-y"),
        ([routed("x-y", 1)], "x.y", "subnet x-y"),
        ([], "node", "node n-1"),
        ([], "node-y", "node y-z"),
        ([group("z", 80)], "ovn-sg", "securitygroup z"),
    ],
)
def test_a_new_subnet_is_rejected_for_the_name_of_its_group_on_a_node(around, name: str, user: str) -> None:
    cluster = ready(*TWO_NODES, *around, options=PER_SUBNET)
    validator = Validator(cluster.options)
    for (kind, key), stored in cluster.api.objects.items():
        validator.world.put(kind, key, convert(stored, TYPES[kind]))
    rejected(review(validator, "CREATE", routed(name, 2)), "metadata.name", f"already used by {user}:")
    before = cluster.memory.snapshot()
    add_later(cluster, routed(name, 2))
    for _ in ("running", "restarted"):
        assert cluster.memory.snapshot() == before
        assert conditions(cluster, name)["Ready"][0] == "False"
        assert f"already used by {user}:" in name_errors(cluster, routed(name, 2))[0]
        cluster.start()
        assert cluster.run() == []


@pytest.mark.parametrize(("owner", "other", "owners_node", "new_node"), [("x", "x-y", 0, 1), ("x-y", "x", 1, 0)])
def test_a_new_node_stops_no_subnet_and_takes_no_group(owner: str, other: str, owners_node: int, new_node: int) -> None:
    first, second = (TWO_NODES[index]["metadata"]["name"] for index in (owners_node, new_node))
    cluster = ready(TWO_NODES[owners_node], routed(other, 1), routed(owner, 2), options=PER_SUBNET)
    add_later(cluster, TWO_NODES[new_node])
    add_later(cluster, pod("a/p", first, logical_switch=owner), pod("a/q", second, logical_switch=other))
    for _ in ("running", "restarted"):
        assert dict(cluster.row("Port_Group", "x.y.z")["external_ids"])["subnet"] == owner
        assert ports_by_node(cluster, owner)[first] == {"p.a"}
        assert ports_by_node(cluster, other)[second] == {"q.a"}
        assert [conditions(cluster, name)["Ready"][0] for name in (owner, other)] == ["True", "True"]
        assert conflicts(cluster.engine.desired) == []
        cluster.start()
        assert cluster.run() == []


def test_a_subnet_without_groups_needs_no_such_name() -> None:
    centralized = routed("x-y", 2, gatewayType="centralized", gatewayNode="z")
    cluster = ready(*TWO_NODES, routed("x", 1), options=PER_SUBNET)
    add_later(cluster, centralized)
    assert name_errors(cluster, centralized) == []


def test_every_purpose_of_a_load_balancer_is_a_reserved_ending() -> None:
    balancers = [
        *(OtherBalancer("team", purpose, "tcp", session=False) for purpose in (ROUTER, OUTER, EIPS, NODE_PORTS)),
        *eip_balancers(Reader(ready(*EXTERNAL, vpc("team", enableExternal=True)).engine), "team"),
        OtherBalancer("team", AFFINITY, "tcp", session=True, seconds=60),
        counterpart(OtherBalancer("team", NODE_PORTS, "tcp", session=False)),
        NearBalancer("team", "tcp", 6, session=False),
    ]
    names = {re.sub(r"^vpc-|-(tcp|udp|sctp)(-sess)?-load$", "", balancer.name) for balancer in balancers}
    rivals = [vpc(name) for name in (*names, "ovn-cluster-shard7")]
    cluster = ready(vpc("team"))
    add_later(cluster, *rivals, vpc("team-web"), net("inside", "team-outer", 1))
    assert all(name_errors(cluster, rival) for rival in rivals)
    assert name_errors(cluster, vpc("team-web")) == []
    assert conditions(cluster, "inside")["Ready"][0] == "False"


def test_two_vpcs_that_an_earlier_release_accepted_stay_in_use() -> None:
    earlier = vpc("team-router")
    earlier["metadata"]["finalizers"] = [FINALIZER]
    cluster = ready(vpc("team"))
    add_later(cluster, earlier, net("inside", "team-router", 1))
    assert conditions(cluster, "inside")["Ready"][0] == "True"


@pytest.mark.parametrize(("owner", "other"), [("x-y", "x.y"), ("x.y", "x-y")])
@pytest.mark.parametrize("is_older", [True, False])
def test_the_engine_protects_a_name_that_no_index_lists(owner: str, other: str, is_older: bool) -> None:
    name = "x.y.u2o_exclude_ip.ip4"
    u2o = {"vlan": "v", "u2oInterconnection": True}
    cluster = ready(*underlay(), routed(owner, 1, **u2o))
    if not is_older:
        cluster.api.patch("Subnet", owner, {"metadata": {"creationTimestamp": LATER}})
    cluster.apply(routed(other, 2, **u2o))
    if is_older:
        cluster.api.patch("Subnet", other, {"metadata": {"creationTimestamp": LATER}})
    for _ in ("running", "restarted"):
        cluster.run()
        assert dict(cluster.row("Address_Set", name)["external_ids"])["subnet"] == owner
        (message,) = (text for text in events(cluster, "Subnet", other, "NameInUse") if name in text)
        assert f"{name} in table Address_Set is already used by Subnet {owner}:" in message
        assert events(cluster, "Subnet", owner, "NameInUse") == []
        cluster.start()
    cluster.delete("Subnet", owner).run()
    assert dict(cluster.row("Address_Set", name)["external_ids"])["subnet"] == other
    assert events(cluster, "Subnet", other, "NameInUse") == []
