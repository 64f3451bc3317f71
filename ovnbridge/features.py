"""Lists the controller's features: the built-in ones and those of other packages.

Another package adds a feature with an entry point in the group `ovnbridge.features` that refers to a `Feature`.
"""

from __future__ import annotations

from importlib.metadata import entry_points
from typing import Final

from ovnbridge.compile import (
    announcement,
    balancer_names,
    database_clients,
    grants,
    group_names,
    messages,
    ovn_defects,
    problem,
    row_names,
    unsupported,
)
from ovnbridge.compile.access import feature as access
from ovnbridge.compile.access import offers, platform
from ovnbridge.compile.access import records as access_records
from ovnbridge.compile.access.client_policies import acls as client_policies
from ovnbridge.compile.access.client_policies import message as service_ingress
from ovnbridge.compile.addresses import ippool
from ovnbridge.compile.gateways import egress_gateway, iptables_eip, iptables_rules, nat_gateway
from ovnbridge.compile.limits import feature as limits
from ovnbridge.compile.nat import balancers, eip, gateway, residents, router_lb_rule, rules
from ovnbridge.compile.nodes import chassis, node
from ovnbridge.compile.pods import address_pairs, guest, guest_dhcp, machine_endpoints, migration, pod, reservation
from ovnbridge.compile.policies import admin_policy, denials, flow_records, match_names, network_policy, security_group
from ovnbridge.compile.qos import policy, shared_rate
from ovnbridge.compile.services import (
    approvals,
    external_address,
    hairpin,
    lb_pod,
    permissions,
    service,
    switch_lb_rule,
    topology,
    vpc_dns,
    vpc_forwarder,
)
from ovnbridge.compile.subnets import provider_network, vlan
from ovnbridge.compile.switches import status, switch, u2o
from ovnbridge.compile.switches.boundary import acls as boundary
from ovnbridge.compile.tenants import feature as tenants
from ovnbridge.compile.tenants import holders
from ovnbridge.compile.vpcs import (
    cluster_access,
    cluster_dns,
    defaults,
    egress,
    egress_events,
    external,
    interconnection,
    isolation,
    mirrored,
    network_limits,
    router,
    submariner,
    tunnel_keys,
)
from ovnbridge.compile.vpcs.evpn import feature as evpn
from ovnbridge.compile.workloads import namespace, sticky, vip
from ovnbridge.engine.extensions import checked
from ovnbridge.engine.feature import Feature, Features


def _with_acls(feature: Feature) -> Feature:
    """Return a feature that yields ACLs, with what all ACLs need. Those that `denials.py` adds are not sampled."""
    return denials.completed(flow_records.sampled(feature))


BUILT_IN: Final[tuple[Feature, ...]] = (
    defaults.FEATURE,
    router.FEATURE,
    mirrored.FEATURE,
    external.FEATURE,
    cluster_access.FEATURE,
    cluster_dns.FEATURE,
    network_limits.FEATURE,
    access.FEATURE,
    platform.FEATURE,
    flow_records.sampled(isolation.FEATURE),
    flow_records.sampled(evpn.FEATURE),
    boundary.FEATURE,
    u2o.FEATURE,
    _with_acls(switch.FEATURE),
    status.FEATURE,
    vlan.FEATURE,
    provider_network.FEATURE,
    egress.FEATURE,
    egress_events.FEATURE,
    node.FEATURE,
    chassis.FEATURE,
    namespace.FEATURE,
    grants.FEATURE,
    database_clients.FEATURE,
    pod.FEATURE,
    _with_acls(network_policy.FEATURE),
    _with_acls(security_group.FEATURE),
    _with_acls(admin_policy.FEATURE),
    _with_acls(client_policies.FEATURE),
    flow_records.FEATURE,
    sticky.FEATURE,
    migration.FEATURE,
    machine_endpoints.FEATURE,
    guest_dhcp.FEATURE,
    guest.FEATURE,
    reservation.FEATURE,
    ippool.FEATURE,
    vip.FEATURE,
    address_pairs.FEATURE,
    service.FEATURE,
    permissions.FEATURE,
    approvals.FEATURE,
    topology.FEATURE,
    hairpin.FEATURE,
    external_address.FEATURE,
    lb_pod.FEATURE,
    switch_lb_rule.FEATURE,
    vpc_dns.FEATURE,
    vpc_forwarder.FEATURE,
    router_lb_rule.FEATURE,
    eip.FEATURE,
    rules.FEATURE,
    gateway.FEATURE,
    residents.FEATURE,
    egress_gateway.FEATURE,
    interconnection.FEATURE,
    submariner.FEATURE,
    announcement.FEATURE,
    shared_rate.FEATURE,
    policy.FEATURE,
    nat_gateway.FEATURE,
    iptables_eip.FEATURE,
    iptables_rules.FEATURE,
    tenants.FEATURE,
    limits.FEATURE,
    messages.publishing(
        access_records.MESSAGE,
        access_records.BALANCED_MESSAGE,
        node.MESSAGE,
        submariner.MESSAGE,
        grants.MESSAGE,
        database_clients.MESSAGE,
        database_clients.NODES_MESSAGE,
        balancers.EIPS_MESSAGE,
        balancers.REMOVALS_MESSAGE,
        platform.MESSAGE,
        approvals.MESSAGE,
        offers.MESSAGE,
        service_ingress.MESSAGE,
        holders.MESSAGE,
    ),
    problem.FEATURE,
    row_names.FEATURE,
    group_names.FEATURE,
    balancer_names.FEATURE,
    match_names.FEATURE,
    tunnel_keys.FEATURE,
    unsupported.FEATURE,
    ovn_defects.FEATURE,
)

_INSTALLED: Final = (*BUILT_IN, *(checked(point.load()) for point in entry_points(group="ovnbridge.features")))
FEATURES: Final = Features(map(row_names.guarded, _INSTALLED))
