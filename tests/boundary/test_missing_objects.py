"""Each kind has its own watch, so any object may be missing while others refer to it. No unit may raise then.

`support/containment.py` fails these tests if one does.
"""

from ovnbridge.model.tenant_objects import vpc_name
from tests.boundary.neighbours import (
    agent,
    annotate,
    endpoint_slice,
    neighbours,
    platform,
    pod,
    policy,
    selecting,
    service,
    standard_class,
    start,
    thing,
)
from tests.boundary.scopes import facts_of
from tests.support.scenarios.tenant_networks import guest

ANYONE = [{"namespaceSelector": {}}]


def with_every_grant():
    passes = {"action": "Pass", "from": [{"namespaces": {}}]}
    admin = {"tier": "Admin", "priority": 1, "subject": {"namespaces": selecting("shop")}, "ingress": [passes]}
    cluster = neighbours(
        standard_class(platform=platform("plain") | {"nodes": True}),
        guest("evil/main", "shop/main"),
        service("plain/manual", 50, selector=None),
        endpoint_slice("plain/manual", "203.0.113.10"),
        service("plain/mesh", 0, type="ClusterIP", clusterIP="None", clusterIPs=["None"]),
        pod("plain/mesh"),
        pod("shop/exposed", ports=[{"containerPort": 80, "hostPort": 8080}]),
        policy("plain/in", ingress=[{"from": ANYONE, "ports": [{"port": "http"}]}]),
        policy("shop/out", egress=[{"to": ANYONE}]),
        thing("ClusterNetworkPolicy", "admin", spec=admin),
    )
    shared = ["plain/web", "plain/mesh", "blog/web"]
    cluster.api.patch("TenantNetwork", "shop/main", {"spec": {"imports": shared, "sharedWith": ["evil"]}})
    for key in shared:
        annotate(cluster, "Service", key, namespaces="*")
    annotate(cluster, "Namespace", "plain", allow_databases="true", tenant_services="*", host_services="manual")
    annotate(cluster, "Subnet", "join", allow_databases_from="203.0.113.10")
    annotate(cluster, "Vpc", vpc_name("shop/main"), open_cidrs="172.30.0.5", platform="standard")
    return start(cluster, "plain/mesh", "shop/exposed")


def assert_survives_each_loss(engine, objects):
    complete = facts_of(engine)
    for kind, key in objects:
        present = engine.world.get(kind, key)
        for value in (None, present):
            engine.world.put(kind, key, value)
            engine.settle()
    assert facts_of(engine) == complete


def test_the_controller():
    cluster = with_every_grant()
    assert_survives_each_loss(cluster.engine, cluster.api.objects)


def test_an_agent():
    cluster = with_every_grant()
    assert_survives_each_loss(agent(cluster, "n-1"), cluster.api.objects)
