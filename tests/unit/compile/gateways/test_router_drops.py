"""For each router policy that drops, a packet in ovn-trace that would otherwise leave by the VPC's usual way out."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import Options
from tests.support import egress
from tests.support.cluster import merged, pod, subnet, vpc
from tests.support.scenarios import nat_gateways
from tests.support.trace import cluster_of, needs_ovn, northd

pytestmark = needs_ovn
OUTSIDE = "203.0.113.1"
OPTIONS = Options(image="ovnbridge:1", vpc_source_routes=False)


@pytest.fixture
def ovn():
    with northd() as started:
        yield started


def routed_vpc(name, subnet_name, prefix):
    """Return a VPC whose default route leads to the pod `exit`, with the clients `chosen` and `other`."""
    hosts = {"exit": 200, "chosen": 5, "other": 6}
    pods = (
        pod(f"app/{client}", "n-1", phase="Running", logical_switch=subnet_name, ip_address=f"{prefix}.{number}")
        for client, number in hosts.items()
    )
    return (
        vpc(name, namespaces=["app"], staticRoutes=[{"cidr": "0.0.0.0/0", "nextHopIP": f"{prefix}.200"}]),
        subnet(subnet_name, vpc=name, cidrBlock=f"{prefix}.0/24", namespaces=["app"]),
        *(merged(manifest, {"metadata": {"labels": {"name": manifest["metadata"]["name"]}}}) for manifest in pods),
    )


def assert_only_the_chosen_client_loses_its_egress(ovn, prefix):
    assert ovn.trace("chosen.app", OUTSIDE).dropped
    assert ovn.trace("chosen.app", f"{prefix}.6").reaches("other.app")
    assert ovn.trace("other.app", OUTSIDE).reaches("exit.app")


@pytest.mark.parametrize(
    "sources",
    [
        {"policies": [{"snat": True, "ipBlocks": ["10.70.0.5/32"]}]},
        {"policies": [], "selectors": [{"podSelector": {"matchLabels": {"name": "chosen"}}}]},
    ],
    ids=["by address", "by selector"],
)
def test_the_sources_of_an_egress_gateway_without_replicas_do_not_take_the_default_route(ovn, sources):
    cluster = cluster_of(ovn, *routed_vpc("v1", "inner", "10.70.0"), *egress.NETWORKS, options=OPTIONS)
    assert ovn.trace("chosen.app", OUTSIDE).reaches("exit.app")
    cluster.apply(egress.gateway(**sources)).run()
    assert_only_the_chosen_client_loses_its_egress(ovn, "10.70.0")


def test_the_sources_of_a_nat_gateway_without_a_pod_do_not_take_the_default_route(ovn):
    cluster = cluster_of(ovn, *nat_gateways.NETWORKS, *routed_vpc("v", "inner", "10.70.0"), options=OPTIONS)
    assert ovn.trace("chosen.app", OUTSIDE).reaches("exit.app")
    cluster.apply(nat_gateways.gateway(internalCIDRs=["10.70.0.5/32"])).run()
    assert_only_the_chosen_client_loses_its_egress(ovn, "10.70.0")


def test_a_pod_whose_eip_cannot_be_served_does_not_leave_with_its_nodes_address(ovn):
    cluster_of(
        ovn,
        subnet("central", cidrBlock="10.17.0.0/24", gatewayType="centralized", gatewayNode="n-1"),
        pod("app/chosen", "n-1", logical_switch="central", eip="172.56.0.7"),
        pod("app/other", "n-1", logical_switch="central"),
    )
    assert ovn.trace("other.app", OUTSIDE).reaches("node-n-1")
    assert ovn.trace("chosen.app", OUTSIDE).dropped
