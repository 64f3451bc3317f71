"""A node's own listeners and others' Services keep their ports, whichever number a tenant chooses."""

from __future__ import annotations

import pytest

from ovnbridge.engine.reader import Reader
from ovnbridge.node.compile import FEATURES, host_port_rights
from ovnbridge.node.names import LINK_PREFIX
from tests.boundary.neighbours import (
    FROM_POOL,
    NODES,
    agent,
    annotate,
    elements,
    is_allowed,
    neighbours,
    pod,
    rules_of,
    service,
    start,
)
from tests.support.admission import accepted, rejected, review, validator_of
from tests.support.scenarios.tenant_networks import subnet_of, warnings

NODE = NODES["n-1"][0]
EXPORTER = [{"containerPort": 80, "hostPort": 9100}]


def listening(engine, *ports):
    engine.world.replace(host_port_rights.LISTENERS, dict.fromkeys(ports, True))
    engine.settle()
    return engine


def with_exporter(*more):
    return start(neighbours(pod("blog/exporter", ports=EXPORTER), *more), "blog/exporter")


@pytest.mark.parametrize(("port", "is_tenants"), [("TCP/9100", False), ("UDP/9100", True), ("TCP/9101", True)])
def test_a_listener_takes_its_host_port_back_and_portmap_never_gets_it(port, is_tenants):
    engine = listening(agent(with_exporter(), "n-1"), port)
    assert elements(engine, "access-host-ports4") == ({"tcp . 9100"} if is_tenants else set())
    assert elements(engine, "own-ports") == {"tcp . 9100"}


def test_an_administrators_pod_keeps_its_host_port():
    cluster = with_exporter()
    cluster.api.patch("Namespace", "blog", {"metadata": {"labels": {"ovnbridge.io/network-admin": "true"}}})
    cluster.run()
    engine = listening(agent(cluster, "n-1"), "TCP/9100")
    assert (elements(engine, "access-host-ports4"), elements(engine, "own-ports")) == ({"tcp . 9100"}, set())


def test_a_pod_of_the_default_vpc_is_left_to_portmap():
    cluster = start(neighbours(pod("plain/exporter", ports=EXPORTER)), "plain/exporter")
    assert elements(listening(agent(cluster, "n-1"), "TCP/9100"), "own-ports") == set()


@pytest.mark.parametrize("field", ["containers", "initContainers"])
def test_a_pod_does_not_start_while_the_daemon_of_its_host_port_restarts(field):
    waiting = pod("blog/exporter")
    waiting["spec"][field] = [{"name": "c", "ports": EXPORTER}]
    cluster = neighbours(waiting)
    subnet = subnet_of(cluster, "blog/main")["metadata"]["name"]
    for port, is_refused in (("TCP/9100", True), ("UDP/9100", False)):
        reader = Reader(listening(agent(cluster, "n-1"), port))
        problem = host_port_rights.start_problem(reader, "blog/exporter", subnet, lambda *_: False)
        assert ("in the last minutes" in problem) == is_refused


@pytest.mark.parametrize(("host", "is_tenants"), [(NODE, False), (NODES["n-2"][0], True)])
def test_a_service_at_the_nodes_address_wins_also_beside_kube_proxy(host, is_tenants):
    cluster = with_exporter(pod("plain/portal", "n-2"), service("plain/portal", 30, port=9100, externalIPs=[host]))
    annotate(cluster, "Namespace", "plain", external_ips=host)
    engine = agent(start(cluster, "plain/portal"), "n-1", features=FEATURES)
    assert bool(elements(engine, "access-host-ports4")) == is_tenants
    assert (f"{host} . tcp . 9100" in elements(engine, "unapproved-services4")) != is_tenants


def test_portmap_does_not_get_a_cluster_ip_that_ipvs_makes_local():
    cluster = start(with_exporter(pod("plain/portal"), service("plain/portal", 30, port=9100)), "plain/portal")
    engine = agent(cluster, "n-1", features=FEATURES)
    assert elements(engine, "unapproved-services4") == set()
    engine.world.put("IpvsAddresses", "", frozenset({"10.96.0.30", "10.96.0.23"}))
    engine.settle()
    assert elements(engine, "unapproved-services4") == {"10.96.0.30 . tcp . 9100"}


def test_a_node_port_goes_to_the_daemon_once_the_controller_has_closed_it_to_the_tenant():
    cluster = neighbours()
    assert is_allowed(cluster, "shop/web", NODE, "30021")
    assert "tcp . 30021" in elements(listening(agent(cluster, "n-1"), "TCP/30021"), "access-node-ports4")
    annotate(cluster, "Node", "n-1", listening_ports="TCP/30021,nonsense")
    engine = listening(agent(cluster, "n-1"), "TCP/30021")
    assert elements(engine, "access-node-ports4") == {"tcp . 30022"}
    assert elements(engine, "own-ports") == {"tcp . 30021"}
    assert "tcp . 30021" in elements(agent(cluster, "n-2"), "access-node-ports4")
    assert not is_allowed(cluster, "shop/web", NODE, "30021")
    assert is_allowed(cluster, "blog/web", NODE, "30022")
    assert "TCP/30021" in warnings(cluster, "Service", "shop/web")["NodePortInUse"]
    assert "NodePortInUse" not in warnings(cluster, "Service", "blog/web")


@pytest.mark.parametrize(
    ("node", "spec", "ports", "untracked"),
    [
        ("n-1", {"selector": {}}, ["TCP/30040"], {"tcp . 30040"}),
        ("n-1", {"selector": {}}, ["UDP/30040", "TCP/30041"], set()),
        ("n-1", {"selector": {}}, ["TCP/30022"], set()),
        ("n-2", {}, ["TCP/30040"], set()),
        ("n-1", {"externalTrafficPolicy": "Local"}, ["TCP/30040"], set()),
        ("n-2", {"externalTrafficPolicy": "Local"}, ["TCP/30040"], {"tcp . 30040"}),
    ],
)
def test_a_daemons_port_is_untracked_only_where_kube_proxy_would_reject_it(node, spec, ports, untracked):
    cluster = start(neighbours(pod("blog/db"), service("blog/db", 40, **spec)), "blog/db")
    annotate(cluster, "Node", node, listening_ports=",".join(ports))
    engine = listening(agent(cluster, node, features=FEATURES), *ports)
    assert elements(engine, "untracked-ports") == untracked
    if untracked:
        assert rules_of(engine, "untracked-ports-incoming")[0] == f'iifname "{LINK_PREFIX}*" return'


def test_the_default_vpcs_node_port_is_not_the_agents_business():
    cluster = neighbours()
    annotate(cluster, "Node", "n-1", listening_ports="TCP/30023")
    engine = listening(agent(cluster, "n-1"), "TCP/30023")
    assert ("tcp . 30023" in elements(engine, "node-ports4"), elements(engine, "own-ports")) == (True, set())
    assert "NodePortInUse" not in warnings(cluster, "Service", "plain/web")


@pytest.mark.parametrize("space", ["shop", "blog"])
def test_a_health_check_port_opens_no_daemon_through_any_exit(space):
    local = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 31000}
    cluster = neighbours(service(f"{space}/checked", 30, FROM_POOL, **local))
    target = (f"{space}/web", NODES["n-2"][0], "31000")
    annotate(cluster, "Node", "n-2", listening_ports="UDP/31000,TCP/31001")
    assert is_allowed(cluster, *target)
    assert agent(cluster, "n-1").desired.row("HealthPort", "31000") is not None
    engine = listening(agent(cluster, "n-1"), "TCP/31000")
    assert (elements(engine, "access-own-health-ports"), engine.desired.row("HealthPort", "31000")) == (set(), None)
    annotate(cluster, "Node", "n-2", listening_ports="TCP/31000")
    assert not is_allowed(cluster, *target)


def test_the_webhook_rejects_only_a_tenants_further_port_that_is_taken():
    cluster = neighbours()
    annotate(cluster, "Node", "n-2", listening_ports="TCP/30030")
    validator = validator_of(*cluster.api.objects.values())
    validator.world.put("Options", "", cluster.world.get("Options", ""))
    taken = service("shop/new", 30)
    rejected(review(validator, "CREATE", taken), "spec.ports", "TCP/30030")
    accepted(review(validator, "UPDATE", service("shop/new", 30, port=81), taken))
    for other in (service("shop/new", 31), service("plain/new", 30)):
        accepted(review(validator, "CREATE", other))


@pytest.mark.parametrize("protocol", ["UDP", "SCTP"])
def test_portmap_gets_a_tenants_host_port_in_no_protocol(protocol):
    cluster = start(neighbours(pod("blog/exporter", ports=[EXPORTER[0] | {"protocol": protocol}])), "blog/exporter")
    assert elements(agent(cluster, "n-1"), "own-ports") == {f"{protocol.lower()} . 9100"}


def test_a_service_at_the_nodes_address_also_wins_against_a_node_port():
    cluster = neighbours()
    cluster.api.patch("Namespace", "plain", {"metadata": {"labels": {"ovnbridge.io/network-admin": "true"}}})
    cluster.apply(pod("plain/db", "n-2"), service("plain/db", 40, port=30022, externalIPs=[NODE])).run()
    engine = agent(start(cluster, "plain/db"), "n-1", features=FEATURES)
    assert "tcp . 30022" not in elements(engine, "access-node-ports4")
    assert f"{NODE} . tcp . 30022" in elements(engine, "unapproved-services4")


def test_a_daemon_gets_its_node_port_back_also_in_a_cluster_without_cluster_access():
    cluster = neighbours()
    cluster.delete("NodeMessage", "access-facts")
    engine = agent(cluster, "n-1", {("Subnet", "join"): {"ovnbridge.io/access-facts": ""}})
    assert elements(listening(engine, "TCP/30022"), "own-ports") == {"tcp . 30022"}
