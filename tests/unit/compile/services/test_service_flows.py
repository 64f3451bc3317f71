"""A real ovn-northd gives the flows of a VPC's Services to the switches of that VPC, and to no others."""

from __future__ import annotations

from tests.support.cluster import subnet, vpc
from tests.support.scenarios.services import READY, endpoints, service
from tests.support.trace import cluster_of, needs_ovn

pytestmark = needs_ovn

WEB = {"red": "10.96.0.11", "blue": "10.96.0.12"}
SWITCHES = {"red": {"red-1", "red-2"}, "blue": {"blue-1", "blue-2"}}


def service_in(tenant, name, cluster_ip, **spec):
    return service(f"{tenant}-{name}", notes={"ovn.kubernetes.io/vpc": tenant}, clusterIP=cluster_ip, **spec)


def tenant_objects(tenant):
    """The VPC has two subnets, because the flows of a single switch have no datapath group."""
    return (
        vpc(tenant),
        subnet(f"{tenant}-1", vpc=tenant, cidrBlock="10.20.1.0/24"),
        subnet(f"{tenant}-2", vpc=tenant, cidrBlock="10.20.2.0/24"),
        service_in(tenant, "web", WEB[tenant]),
        endpoints(f"{tenant}-web", ("10.20.1.5", READY), of=f"{tenant}-web"),
    )


def serving_switches(ovn):
    """Return the switches that have a flow for each VPC's Service `web`."""
    matches = {name: str([flow["match"] for flow in ovn.flows(name)]) for name in SWITCHES["red"] | SWITCHES["blue"]}
    return {tenant: {name for name in matches if f"== {vip} " in matches[name]} for tenant, vip in WEB.items()}


def test_services_without_endpoints_in_two_vpcs_move_no_flows(ovn):
    cluster = cluster_of(ovn, *tenant_objects("red"), *tenant_objects("blue"))
    for tenant, cluster_ip in (("red", "10.96.0.21"), ("blue", "10.96.0.22")):
        cluster.apply(service_in(tenant, "empty", cluster_ip)).run()
        assert serving_switches(ovn) == SWITCHES


def test_one_vip_in_two_vpcs_moves_no_flows(ovn):
    """ovn-northd 26.03.1 needs image/northd.patch for this."""
    cluster = cluster_of(ovn, *tenant_objects("red"), *tenant_objects("blue"))
    for tenant, cluster_ip in (("red", "10.96.0.21"), ("blue", "10.96.0.22")):
        twin = service_in(tenant, "twin", cluster_ip, externalIPs=["203.0.113.9"])
        cluster.apply(twin, endpoints(f"{tenant}-twin", ("10.20.1.6", READY), of=f"{tenant}-twin")).run()
        assert serving_switches(ovn) == SWITCHES
