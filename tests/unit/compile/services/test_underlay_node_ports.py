"""The load balancers for Local node ports on each kind of switch. `test_local_node_ports.py` sends the packets."""

from __future__ import annotations

import pytest

from tests.support.cluster import node, subnet, underlay
from tests.support.scenarios.nodes import ready
from tests.support.scenarios.services import READY, A, endpoints, service, vips

ROUTED = "vpc-ovn-cluster-node-ports-tcp-load"
UNROUTED = "vpc-ovn-cluster-underlay-node-ports-tcp-load"
IN_UNDERLAY = "172.31.0.130"
NODE_PORT = "192.168.0.11:30080"


def cluster_with(backends, **subnet_spec):
    ports = [{"name": "http", "port": 80, "nodePort": 30080, "protocol": "TCP"}]
    on_node = endpoints("web-1", *((address, READY) for address in backends))
    for endpoint in on_node["endpoints"]:
        endpoint["nodeName"] = "n-1"
    return ready(
        node("n-1", "192.168.0.11", chassis="c-1"),
        *underlay("v", 0),
        subnet("plant", vlan="v", cidrBlock="172.31.0.0/24", **subnet_spec),
        service(type="NodePort", externalTrafficPolicy="Local", ports=ports),
        on_node,
    )


def node_port_balancers(cluster, switch):
    return {name for _, name in cluster.row("Logical_Switch", switch)["load_balancer"] if "node-ports" in name}


@pytest.mark.parametrize(
    ("spec", "balancer"), [({}, UNROUTED), ({"logicalGateway": True}, ROUTED), ({"u2oInterconnection": True}, ROUTED)]
)
def test_only_a_switch_without_a_router_port_has_other_load_balancers(spec, balancer):
    cluster = cluster_with([A], **spec)
    assert node_port_balancers(cluster, "plant") == {balancer}
    assert node_port_balancers(cluster, "ovn-default") == node_port_balancers(cluster, "join") == {ROUTED}


@pytest.mark.parametrize(
    ("backends", "entries"),
    [
        ([A], {}),
        ([IN_UNDERLAY], {NODE_PORT: f"{IN_UNDERLAY}:8080"}),
        ([A, IN_UNDERLAY], {NODE_PORT: f"{IN_UNDERLAY}:8080"}),
    ],
)
def test_such_a_switch_translates_only_to_underlay_endpoints(backends, entries):
    balancers = vips(cluster_with(backends))
    assert balancers.get(UNROUTED, {}) == entries
    assert balancers[ROUTED] == {NODE_PORT: ",".join(f"{address}:8080" for address in backends)}


def test_the_load_balancer_goes_with_the_last_such_switch():
    cluster = cluster_with([IN_UNDERLAY])
    cluster.delete("Subnet", "plant").run()
    assert UNROUTED not in {row["name"] for row in cluster.database.content["Load_Balancer"].values()}
