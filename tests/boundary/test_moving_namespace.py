"""At each step of a rolling update between two VPCs, the Service serves its clients and no stranger."""

from __future__ import annotations

import pytest

from tests.boundary.neighbours import (
    MANAGED,
    NODES,
    addresses_of,
    cluster_ips,
    endpoint_slice,
    is_allowed,
    lease_of,
    neighbours,
    pod,
    policy,
    standard_class,
    start,
)
from tests.support.cluster import subnet, vpc
from tests.support.scenarios.cluster_access import annotated
from tests.support.scenarios.tenant_networks import guest, network


def add_replica(cluster, name, node):
    key = f"plain/{name}"
    cluster.apply(pod(key, node), pod(f"{key}-client")).run()
    where = {"nodeName": node, "targetRef": {"kind": "Pod", "name": name}}
    cluster.apply(*(endpoint_slice("plain/web", host, labels=MANAGED, **where) for host in addresses_of(cluster, key)))
    start(cluster, key, f"{key}-client")


def remove_replica(cluster, name):
    for (kind, key), found in list(cluster.api.objects.items()):
        if kind == "EndpointSlice" and key.startswith("plain/") and found["endpoints"][0]["targetRef"]["name"] == name:
            cluster.delete(kind, key)
    cluster.delete("Pod", f"plain/{name}").run()


@pytest.mark.parametrize("has_policy", [False, True])
def test_into_a_network_into_anothers_and_out_again(has_policy):
    cluster = start(neighbours(standard_class(namespaceSelector={}), pod("plain/web-client")), "plain/web-client")
    cluster.api.patch("TenantNetwork", "shop/main", {"spec": {"sharedWith": ["plain"]}})
    if has_policy:
        own = [{"podSelector": {}}]
        cluster.apply(policy("plain/own", ingress=[{"from": own}], egress=[{"to": own}]))

    def check(*replicas):
        for name in replicas:
            assert all(is_allowed(cluster, f"plain/{name}-client", host) for host in cluster_ips(23)), name
        for host, _ in NODES.values():
            assert is_allowed(cluster, "203.0.113.10", host, "30023") != has_policy
        assert not is_allowed(cluster, "blog/web", "10.96.0.23")

    old = "web"
    for new, node, ordered, prefix in (
        ("own", "n-1", [network("plain/main")], "tn-plain"),
        ("joined", "n-2", [guest("plain/main", "shop/main")], "tn-shop"),
        ("back", "n-1", [], "ovn-default"),
    ):
        if old != "web":
            cluster.delete("TenantNetwork", "plain/main").run()
        cluster.apply(*ordered).run()
        check(old)
        add_replica(cluster, new, node)
        assert lease_of(cluster, f"plain/{new}")["subnet"].startswith(prefix)
        check(old, new)
        remove_replica(cluster, old)
        check(old, new)
        cluster.delete("Pod", f"plain/{old}-client").run()
        old = new


def test_a_move_opens_nothing_to_the_namespaces_pod_in_a_third_vpc():
    third = annotated(vpc("third"), cluster_access="true")
    granted = annotated(subnet("third-net", vpc="third", cidrBlock="10.70.0.0/24"), namespaces="plain")
    cluster = neighbours(standard_class(namespaceSelector={}), third, granted)
    cluster.apply(pod("plain/away", "n-1", {"ovn.kubernetes.io/logical_switch": "third-net"})).run()
    start(cluster, "plain/away").apply(network("plain/main")).run()
    add_replica(cluster, "own", "n-1")
    assert is_allowed(cluster, "plain/away", "10.96.0.10", "53", "udp")
    assert not is_allowed(cluster, "plain/away", "10.96.0.23")
