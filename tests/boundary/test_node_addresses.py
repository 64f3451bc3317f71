"""Each address and network of any node is closed on every node, and through every exit."""

from __future__ import annotations

import pytest

from tests.boundary.neighbours import FROM_POOL, annotate, is_allowed, neighbours, pod, service, start


@pytest.mark.parametrize("client", ["shop/web", "blog/web"])
@pytest.mark.parametrize(
    ("reported", "closed", "beside"),
    [
        ("198.18.5.2/24", "198.18.5.77", "198.18.6.77"),
        ("198.19.0.9/32", "198.19.0.9", "198.19.0.10"),
        ("2001:db8:5::2/64", "2001:db8:5::77", "2001:db8:6::77"),
    ],
)
def test_what_another_node_reports_is_closed(client, reported, closed, beside):
    cluster = neighbours()
    assert is_allowed(cluster, client, closed)
    annotate(cluster, "Node", "n-2", host_addresses=reported)
    assert [is_allowed(cluster, client, host) for host in (closed, beside)] == [False, True]


def test_a_load_balancer_at_a_nodes_further_address_opens_only_its_port():
    cluster = start(
        neighbours(pod("plain/portal"), service("plain/portal", 30, FROM_POOL, type="LoadBalancer")), "plain/portal"
    )
    host = cluster.get("Service", "plain/portal")["status"]["loadBalancer"]["ingress"][0]["ip"]
    annotate(cluster, "Node", "n-2", host_addresses=f"172.30.0.12/24,{host}/32")
    assert [is_allowed(cluster, "shop/web", host, port) for port in ("80", "22")] == [True, False]
