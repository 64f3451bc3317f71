"""A tenant's lists cost a node nothing unless that node serves them, and each has a limit."""

from __future__ import annotations

import pytest

from ovnbridge.model.cluster_access import MAX_OPEN_ENDPOINTS, MAX_SERVICE_PORTS
from tests.boundary.neighbours import (
    MANAGED,
    addresses_of,
    agent,
    annotate,
    elements,
    endpoint_slice,
    is_allowed,
    neighbours,
    pod,
    policy,
    service,
    start,
)
from tests.boundary.scopes import facts_of
from tests.support.scenarios.tenant_networks import APPS, network, warnings

HEADLESS = {"type": "ClusterIP", "clusterIP": "None", "clusterIPs": ["None"]}
SHARED = {"ovnbridge.io/namespaces": "nobody"}


def ports(count):
    return [{"name": f"p{number}", "port": 10_000 + number, "protocol": "TCP"} for number in range(count)]


def served(cluster, key, count, annotations=SHARED, number=30, **spec):
    """Add a Service with so many ports, whose endpoint is the pod `web` of its namespace."""
    space = key.partition("/")[0]
    host = addresses_of(cluster, f"{space}/web")[0]
    endpoints = endpoint_slice(key, host, labels=MANAGED, nodeName="n-1") | {"ports": ports(count)}
    cluster.apply(
        service(key, number, annotations, ports=ports(count), **{"type": "ClusterIP"} | spec), endpoints
    ).run()


def pods(cluster, count):
    keys = [f"shop/more{number}" for number in range(count)]
    cluster.apply(*map(pod, keys), service("shop/all", 30, SHARED, ports=ports(1), **HEADLESS)).run()
    hosts = [addresses_of(cluster, key)[0] for key in keys]
    listed = [{"addresses": [host], "nodeName": "n-1"} for host in hosts]
    cluster.apply(endpoint_slice("shop/all", hosts[0], labels=MANAGED) | {"ports": ports(1), "endpoints": listed})
    start(cluster, *keys)


def one_pod(cluster, **container):
    cluster.apply(pod("shop/busy", **container)).run()
    start(cluster, "shop/busy")


def names(count, form="n{}"):
    return [form.format(number) for number in range(count)]


LISTS = {
    "ports of a headless Service": lambda cluster, count: served(cluster, "shop/many", count, **HEADLESS),
    "headless Services": lambda cluster, count: [
        served(cluster, key, 1, **HEADLESS) for key in names(count, "shop/s{}")
    ],
    "pods of a headless Service": pods,
    "namespaces of a grant": lambda cluster, count: annotate(
        cluster, "Service", "shop/web", namespaces=",".join(names(count))
    ),
    "imports": lambda cluster, count: cluster.apply(
        network("shop/main", egress="Dedicated", imports=names(count, "plain/s{}"))
    ),
    "guests": lambda cluster, count: cluster.apply(network("shop/main", egress="Dedicated", sharedWith=names(count))),
    "subnets": lambda cluster, count: cluster.apply(
        network("shop/main", APPS, *({"name": name} for name in names(min(count, 7))), egress="Dedicated")
    ),
    "host ports": lambda cluster, count: one_pod(
        cluster, ports=[{"containerPort": 80, "hostPort": port["port"]} for port in ports(count)]
    ),
    "policies": lambda cluster, count: cluster.apply(*(policy(key, ingress=[]) for key in names(count, "shop/p{}"))),
    "source ranges": lambda cluster, count: cluster.apply(
        service("shop/other", 30, loadBalancerSourceRanges=names(count, "198.18.{}.0/24"))
    ),
}


@pytest.mark.parametrize("grow", LISTS.values(), ids=LISTS)
def test_a_list_a_hundred_times_as_long_adds_no_row_to_a_node_without_the_tenant(grow):
    sizes = []
    for count in (1, 100):
        cluster = neighbours()
        grow(cluster, count)
        cluster.run()
        sizes.append(len(facts_of(agent(cluster, "n-2"))))
    assert sizes[1] == sizes[0]


def test_the_ports_of_one_service_share_their_sets_of_clients_and_another_service_has_its_own():
    cluster = neighbours(
        network("blog/main", APPS | {"cidr": "192.168.10.0/24,fd00:192:168:10::/112"}, imports=["plain/a", "plain/b"])
    )
    served(cluster, "plain/a", 50, {"ovnbridge.io/namespaces": "blog"}, **HEADLESS)
    served(cluster, "plain/b", 51, **HEADLESS)
    verdicts = agent(cluster, "n-1").desired.members("NftMap", "access-endpoints4")["elements"]
    assert (len(verdicts), len({verdicts.first(key) for key in verdicts})) == (50, 1)
    server = addresses_of(cluster, "plain/web")[0]
    assert [is_allowed(cluster, "blog/web", server, port) for port in ("10049", "10050")] == [True, False]


@pytest.mark.exhaustive
def test_a_namespace_shares_a_limited_number_of_endpoints_and_the_older_service_keeps_its_own():
    cluster = neighbours()
    aliases = elements(agent(cluster, "n-1"), "access-aliases4")
    everyone = {"ovnbridge.io/namespaces": "*"}
    for name, count in (("a", MAX_OPEN_ENDPOINTS), ("b", 1), ("c", MAX_OPEN_ENDPOINTS + 1)):
        served(cluster, f"shop/{name}", count, everyone, **HEADLESS)
    served(cluster, "plain/d", 1, everyone, **HEADLESS)
    refused = [
        key
        for key in ("shop/a", "shop/b", "shop/c", "plain/d")
        if "EndpointsNotPublished" in warnings(cluster, "Service", key)
    ]
    assert refused == ["shop/b", "shop/c"]
    assert len(elements(agent(cluster, "n-1"), "access-aliases4") - aliases) == MAX_OPEN_ENDPOINTS


@pytest.mark.exhaustive
def test_nodes_serve_a_limited_number_of_a_namespaces_ports():
    cluster = neighbours()
    before = len(facts_of(agent(cluster, "n-2")))
    served(cluster, "shop/z", MAX_SERVICE_PORTS, None)
    assert "2,000 ports" in warnings(cluster, "Service", "shop/z")["TooManyPorts"]
    assert "TooManyPorts" not in warnings(cluster, "Service", "shop/web")
    engine = agent(cluster, "n-2")
    assert elements(engine, "vpc-cluster-ips4") == {"10.96.0.30"}
    assert len(facts_of(engine)) < before + 10
    served(cluster, "shop/z", MAX_SERVICE_PORTS - 1, None)
    assert "TooManyPorts" not in warnings(cluster, "Service", "shop/z")
    assert "10.96.0.30 . tcp . 10000" in elements(agent(cluster, "n-2"), "access-services4")
