"""World → desired items: one module per kind of thing. Pure (no asyncio, no I/O, no clock, no randomness).

A feature is one module that exports `FEATURE` (`engine/feature.py`) and one line in `BUILT_IN`; `ovnbridge.features`
adds those of other packages.
"""

from __future__ import annotations

from ovnbridge.compile import announcement, grants, problem, unsupported
from ovnbridge.compile.addresses import ippool
from ovnbridge.compile.nodes import chassis, node
from ovnbridge.compile.pods import address_pairs, pod, reservation
from ovnbridge.compile.policies import admin_policy, match_names, network_policy, security_group
from ovnbridge.compile.qos import shared_rate
from ovnbridge.compile.services import external_address as service_address
from ovnbridge.compile.services import hairpin as service_hairpin
from ovnbridge.compile.services import lb_pod as service_pod
from ovnbridge.compile.services import permissions as service_tenancy
from ovnbridge.compile.services import router_lb_rule, service, switch_lb_rule, vpc_dns
from ovnbridge.compile.services import topology as service_topology
from ovnbridge.compile.subnets import provider_network, vlan
from ovnbridge.compile.switches import status as subnet_status
from ovnbridge.compile.switches import switch, u2o
from ovnbridge.compile.vpcs import defaults as cluster
from ovnbridge.compile.vpcs import egress as gateway
from ovnbridge.compile.vpcs import egress_events as gateway_edits
from ovnbridge.compile.vpcs import external as vpc_external
from ovnbridge.compile.vpcs import interconnection, tunnel_keys
from ovnbridge.compile.vpcs import router as vpc
from ovnbridge.compile.workloads import namespace, vip
from ovnbridge.compile.workloads import sticky as workload
from ovnbridge.engine.feature import Feature

BUILT_IN: tuple[Feature, ...] = (
    cluster.FEATURE,
    vpc.FEATURE,
    vpc_external.FEATURE,
    u2o.FEATURE,
    switch.FEATURE,
    subnet_status.FEATURE,
    vlan.FEATURE,
    provider_network.FEATURE,
    gateway.FEATURE,
    gateway_edits.FEATURE,
    node.FEATURE,
    chassis.FEATURE,
    namespace.FEATURE,
    grants.FEATURE,
    pod.FEATURE,
    network_policy.FEATURE,
    security_group.FEATURE,
    admin_policy.FEATURE,
    workload.FEATURE,
    reservation.FEATURE,
    ippool.FEATURE,
    vip.FEATURE,
    address_pairs.FEATURE,
    service.FEATURE,
    service_tenancy.FEATURE,
    service_topology.FEATURE,
    service_hairpin.FEATURE,
    service_address.FEATURE,
    service_pod.FEATURE,
    switch_lb_rule.FEATURE,
    vpc_dns.FEATURE,
    router_lb_rule.FEATURE,
    interconnection.FEATURE,
    announcement.FEATURE,
    shared_rate.FEATURE,
    problem.FEATURE,
    match_names.FEATURE,
    tunnel_keys.FEATURE,
    unsupported.FEATURE,
)
