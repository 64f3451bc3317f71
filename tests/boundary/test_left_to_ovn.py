"""No node translates a pod's cluster IP in OVN's place, where no policy would see both ends."""

from __future__ import annotations

import pytest

from ovnbridge.engine.reader import Reader
from ovnbridge.model.stops import Reason
from ovnbridge.model.tenant_objects import vpc_name
from ovnbridge.node.compile.access import links
from ovnbridge.operations.paths.nft import Packet, Ruleset
from ovnbridge.operations.paths.path import Flow
from tests.boundary.neighbours import NODES, addresses_of, agent, annotate, neighbours, service

BLOG = vpc_name("blog/main")


def reason(engine, source, target, link="ovn0"):
    """Return why the node stops a packet that OVN has not translated, or None."""
    flow = Flow(source, target, "tcp", 80)
    packets = Ruleset(engine.desired, NODES["n-1"]).through(
        "prerouting", Packet(flow=flow, original=flow, from_link=link)
    )
    return next(packets).reason


@pytest.mark.parametrize(("family", "target"), [(0, "10.96.0.23"), (1, "fd00:10:96::23"), (0, "10.96.0.99")])
def test_a_pod_of_the_default_vpc_is_rejected_and_a_node_is_not(family, target):
    cluster = neighbours()
    engine = agent(cluster, "n-1")
    assert reason(engine, addresses_of(cluster, "plain/web")[family], target) is Reason.NOT_IN_OVN
    assert reason(engine, NODES["n-2"][family], target, "eth0") is None
    assert reason(engine, addresses_of(cluster, "plain/web")[family], NODES["n-1"][family]) is None


def test_a_pod_of_a_tenant_is_rejected_only_for_its_own_service():
    cluster = neighbours()
    cluster.api.patch("TenantNetwork", "blog/main", {"spec": {"imports": ["plain/web"]}})
    annotate(cluster, "Service", "plain/web", namespaces="blog")
    engine = agent(cluster, "n-1")
    link = links.way_into(Reader(engine), BLOG).interface
    client = addresses_of(cluster, "blog/web")[0]
    assert [reason(engine, client, host, link) for host in ("10.96.0.22", "10.96.0.23")] == [Reason.NOT_IN_OVN, None]


def test_the_node_serves_pods_where_ovn_has_no_load_balancer():
    without_flag = neighbours(enable_lb=False)
    without_field = neighbours()
    for cluster, is_balanced in ((without_flag, True), (without_field, False)):
        for name in [name for kind, name in cluster.api.objects if kind == "Subnet"]:
            cluster.api.patch("Subnet", name, {"spec": {"enableLb": is_balanced}})
        cluster.run()
        engine = agent(cluster, "n-1")
        assert reason(engine, addresses_of(cluster, "plain/web")[0], "10.96.0.23") is None
        link = links.way_into(Reader(engine), BLOG).interface
        assert reason(engine, addresses_of(cluster, "blog/web")[0], "10.96.0.22", link) is None


def test_another_proxys_service_and_a_granted_one_pass_but_not_one_that_claims_a_vpc():
    foreign = service("plain/foreign", 30)
    foreign["metadata"]["labels"] = {"service.kubernetes.io/service-proxy-name": "other"}
    cluster = neighbours(foreign)
    annotate(cluster, "Service", "shop/web", namespaces="*")
    engine = agent(cluster, "n-1", {("Service", "plain/web"): {"ovn.kubernetes.io/vpc": BLOG}})
    client = addresses_of(cluster, "plain/web")[0]
    assert [reason(engine, client, f"10.96.0.{number}") for number in (30, 21, 23)] == [None, None, Reason.NOT_IN_OVN]
