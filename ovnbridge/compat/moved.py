"""Keeps the import paths of moved modules working.

Importing an old name returns the module object of the new name, so classes and module state exist once.
Every process imports this module, so it imports nothing that the interpreter has not already loaded.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import CodeType, ModuleType

MOVED = {
    "ovnbridge.bgp.figures": "ovnbridge.bgp.metrics",
    "ovnbridge.compile.address_pairs": "ovnbridge.compile.pods.address_pairs",
    "ovnbridge.compile.admin_policy": "ovnbridge.compile.policies.admin_policy",
    "ovnbridge.compile.bfd": "ovnbridge.compile.vpcs.bfd",
    "ovnbridge.compile.chassis": "ovnbridge.compile.nodes.chassis",
    "ovnbridge.compile.claim": "ovnbridge.compile.addresses.claim",
    "ovnbridge.compile.cluster": "ovnbridge.compile.vpcs.defaults",
    "ovnbridge.compile.dhcp": "ovnbridge.compile.switches.dhcp",
    "ovnbridge.compile.failover": "ovnbridge.compile.vpcs.failover",
    "ovnbridge.compile.gateway": "ovnbridge.compile.vpcs.egress",
    "ovnbridge.compile.gateway_edits": "ovnbridge.compile.vpcs.egress_events",
    "ovnbridge.compile.holders": "ovnbridge.compile.addresses.holders",
    "ovnbridge.compile.interconnection": "ovnbridge.compile.vpcs.interconnection",
    "ovnbridge.compile.ippool": "ovnbridge.compile.addresses.ippool",
    "ovnbridge.compile.lb_health": "ovnbridge.compile.services.health_checks",
    "ovnbridge.compile.lb_service": "ovnbridge.compile.services.rule_service",
    "ovnbridge.compile.localnet": "ovnbridge.compile.switches.localnet",
    "ovnbridge.compile.match_names": "ovnbridge.compile.policies.match_names",
    "ovnbridge.compile.multicast": "ovnbridge.compile.switches.multicast",
    "ovnbridge.compile.namespace": "ovnbridge.compile.workloads.namespace",
    "ovnbridge.compile.nets": "ovnbridge.compile.workloads.networks",
    "ovnbridge.compile.network_policy": "ovnbridge.compile.policies.network_policy",
    "ovnbridge.compile.network_policy_match": "ovnbridge.compile.policies.matches",
    "ovnbridge.compile.network_policy_nodes": "ovnbridge.compile.policies.node_access",
    "ovnbridge.compile.network_policy_order": "ovnbridge.compile.policies.tiers",
    "ovnbridge.compile.network_policy_sets": "ovnbridge.compile.policies.sets",
    "ovnbridge.compile.node": "ovnbridge.compile.nodes.node",
    "ovnbridge.compile.pod": "ovnbridge.compile.pods.pod",
    "ovnbridge.compile.pod_check": "ovnbridge.compile.pods.admission",
    "ovnbridge.compile.previous_cidr": "ovnbridge.compile.pods.previous_cidr",
    "ovnbridge.compile.provider_network": "ovnbridge.compile.subnets.provider_network",
    "ovnbridge.compile.request": "ovnbridge.compile.pods.request",
    "ovnbridge.compile.reservation": "ovnbridge.compile.pods.reservation",
    "ovnbridge.compile.router_lb_rule": "ovnbridge.compile.nat.router_lb_rule",
    "ovnbridge.compile.router_nodes": "ovnbridge.compile.switches.router_nodes",
    "ovnbridge.compile.security_group": "ovnbridge.compile.policies.security_group",
    "ovnbridge.compile.service": "ovnbridge.compile.services.service",
    "ovnbridge.compile.service_address": "ovnbridge.compile.services.external_address",
    "ovnbridge.compile.service_hairpin": "ovnbridge.compile.services.hairpin",
    "ovnbridge.compile.service_pod": "ovnbridge.compile.services.lb_pod",
    "ovnbridge.compile.service_tenancy": "ovnbridge.compile.services.permissions",
    "ovnbridge.compile.service_topology": "ovnbridge.compile.services.topology",
    "ovnbridge.compile.service_vpc": "ovnbridge.compile.services.placement",
    "ovnbridge.compile.shared_rate": "ovnbridge.compile.qos.shared_rate",
    "ovnbridge.compile.subnet": "ovnbridge.compile.subnets.view",
    "ovnbridge.compile.subnet_acl": "ovnbridge.compile.policies.subnet_acls",
    "ovnbridge.compile.subnet_conflict": "ovnbridge.compile.subnets.conflicts",
    "ovnbridge.compile.subnet_spec": "ovnbridge.compile.subnets.spec",
    "ovnbridge.compile.subnet_status": "ovnbridge.compile.switches.status",
    "ovnbridge.compile.switch": "ovnbridge.compile.switches.switch",
    "ovnbridge.compile.switch_lb_rule": "ovnbridge.compile.services.switch_lb_rule",
    "ovnbridge.compile.tenancy": "ovnbridge.compile.workloads.tenancy",
    "ovnbridge.compile.tunnel_keys": "ovnbridge.compile.vpcs.tunnel_keys",
    "ovnbridge.compile.u2o": "ovnbridge.compile.switches.u2o",
    "ovnbridge.compile.vip": "ovnbridge.compile.workloads.vip",
    "ovnbridge.compile.vlan": "ovnbridge.compile.subnets.vlan",
    "ovnbridge.compile.vpc": "ovnbridge.compile.vpcs.router",
    "ovnbridge.compile.vpc_dns": "ovnbridge.compile.services.vpc_dns",
    "ovnbridge.compile.vpc_external": "ovnbridge.compile.vpcs.external",
    "ovnbridge.compile.vpc_lb": "ovnbridge.compile.vpcs.load_balancers",
    "ovnbridge.compile.vpc_peering": "ovnbridge.compile.vpcs.peering",
    "ovnbridge.compile.vpc_routes": "ovnbridge.compile.vpcs.routes",
    "ovnbridge.compile.workload": "ovnbridge.compile.workloads.sticky",
    "ovnbridge.controller.figures": "ovnbridge.controller.metrics",
    "ovnbridge.egress.election": "ovnbridge.compat.gateway",
    "ovnbridge.egress.failover": "ovnbridge.compat.gateway",
    "ovnbridge.egress.kernel": "ovnbridge.compat.gateway",
    "ovnbridge.egress.pod": "ovnbridge.gateway.egress.pod",
    "ovnbridge.egress.routing": "ovnbridge.compat.gateway",
    "ovnbridge.egress.rules": "ovnbridge.gateway.egress.rules",
    "ovnbridge.egress.sessions": "ovnbridge.gateway.egress.failover",
    "ovnbridge.egress.uplink": "ovnbridge.gateway.common.uplink",
    "ovnbridge.egress.vpn": "ovnbridge.gateway.egress.vpn",
    "ovnbridge.kube.admission": "ovnbridge.webhook.server",
    "ovnbridge.kube.backoff": "ovnbridge.retry",
    "ovnbridge.kube.figures": "ovnbridge.kube.metrics",
    "ovnbridge.lab": "ovnbridge_lab",
    "ovnbridge.nat_replica.conntrackd": "ovnbridge.gateway.nat.conntrackd",
    "ovnbridge.nat_replica.election": "ovnbridge.gateway.nat.election",
    "ovnbridge.nat_replica.failover": "ovnbridge.compat.gateway",
    "ovnbridge.nat_replica.heartbeats": "ovnbridge.compat.gateway",
    "ovnbridge.nat_replica.pod": "ovnbridge.gateway.nat.pod",
    "ovnbridge.nat_replica.speaker": "ovnbridge.compat.gateway",
    "ovnbridge.node.announcer": "ovnbridge.node.dataplane.announcer",
    "ovnbridge.node.attachment": "ovnbridge.node.cni.attachment",
    "ovnbridge.node.collect": "ovnbridge.node.cni.gc",
    "ovnbridge.node.conntrack": "ovnbridge.node.dataplane.conntrack",
    "ovnbridge.node.encryption": "ovnbridge.node.ipsec.strongswan",
    "ovnbridge.node.fdb": "ovnbridge.node.dataplane.fdb",
    "ovnbridge.node.health_ports": "ovnbridge.node.dataplane.health_ports",
    "ovnbridge.node.host_firewall": "ovnbridge.node.dataplane.host_firewall",
    "ovnbridge.node.host_kernel": "ovnbridge.node.linux.snapshot",
    "ovnbridge.node.inspection": "ovnbridge.node.dataplane.inspection",
    "ovnbridge.node.install": "ovnbridge.node.cni.install",
    "ovnbridge.node.keeper": "ovnbridge.node.dataplane.reconciler",
    "ovnbridge.node.kernel": "ovnbridge.node.linux.executor",
    "ovnbridge.node.kernel_tables": "ovnbridge.node.dataplane.tables",
    "ovnbridge.node.ledger": "ovnbridge.node.cni.verify",
    "ovnbridge.node.link_move": "ovnbridge.node.linux.link_move",
    "ovnbridge.node.links": "ovnbridge.node.linux.links",
    "ovnbridge.node.machine": "ovnbridge.node.dataplane.machine",
    "ovnbridge.node.name_servers": "ovnbridge.node.probes.dns",
    "ovnbridge.node.nat_gateway.addressing": "ovnbridge.compat.gateway",
    "ovnbridge.node.nat_gateway.commands": "ovnbridge.node.linux.commands",
    "ovnbridge.node.nat_gateway.connections": "ovnbridge.gateway.nat.connections",
    "ovnbridge.node.nat_gateway.gateways": "ovnbridge.gateway.nat.agent",
    "ovnbridge.node.nat_gateway.orders": "ovnbridge.gateway.nat.sandbox",
    "ovnbridge.node.nat_gateway.queues": "ovnbridge.gateway.nat.sandbox",
    "ovnbridge.node.nat_gateway.ruleset": "ovnbridge.gateway.nat.ruleset",
    "ovnbridge.node.nat_gateway.sandbox": "ovnbridge.gateway.nat.sandbox",
    "ovnbridge.node.nat_gateway.table": "ovnbridge.gateway.nat.table",
    "ovnbridge.node.nat_gateway.wanted": "ovnbridge.gateway.nat.wanted",
    "ovnbridge.node.nat_gateway.watch": "ovnbridge.gateway.nat.watch",
    "ovnbridge.node.netlink": "ovnbridge.node.linux.netlink",
    "ovnbridge.node.netns": "ovnbridge.node.linux.netns",
    "ovnbridge.node.nftables": "ovnbridge.node.dataplane.nftables",
    "ovnbridge.node.packets": "ovnbridge.node.linux.packets",
    "ovnbridge.node.pod_link": "ovnbridge.node.linux.veth",
    "ovnbridge.node.ports": "ovnbridge.node.dataplane.ports",
    "ovnbridge.node.predecessor": "ovnbridge.node.kube_ovn_cleanup",
    "ovnbridge.node.probe": "ovnbridge.node.linux.reachability",
    "ovnbridge.node.probe_relay": "ovnbridge.node.probes.relay",
    "ovnbridge.node.provider.bfd": "ovnbridge.node.linux.bfd",
    "ovnbridge.node.routing": "ovnbridge.node.dataplane.routing",
    "ovnbridge.node.shaping.division": "ovnbridge.node.shaping.fair_share",
    "ovnbridge.node.shaping.queues": "ovnbridge.node.linux.tc",
    "ovnbridge.node.shaping.table": "ovnbridge.node.dataplane.qdiscs",
    "ovnbridge.node.shaping.wishes": "ovnbridge.node.shaping.requests",
    "ovnbridge.node.switch_keeper": "ovnbridge.node.dataplane.ovs_reconciler",
    "ovnbridge.node.sysctls": "ovnbridge.node.dataplane.sysctls",
    "ovnbridge.node.traffic": "ovnbridge.node.dataplane.metrics",
    "ovnbridge.node.tunnel_keys": "ovnbridge.node.ipsec.keys",
    "ovnbridge.node.underlay": "ovnbridge.node.provider.bridges",
    "ovnbridge.node.uplink": "ovnbridge.node.provider.uplink",
    "ovnbridge.observe.figures": "ovnbridge.observe.collectors",
    "ovnbridge.operations.answers": "ovnbridge.operations.plans.summary",
    "ovnbridge.operations.archive": "ovnbridge.operations.sources.archive",
    "ovnbridge.operations.corrections": "ovnbridge.operations.plans.corrections",
    "ovnbridge.operations.doctor_checks": "ovnbridge.operations.checks.cluster",
    "ovnbridge.operations.doctor_conflicts": "ovnbridge.operations.checks.conflicts",
    "ovnbridge.operations.doctor_limits": "ovnbridge.operations.checks.limits",
    "ovnbridge.operations.doctor_matches": "ovnbridge.operations.checks.matches",
    "ovnbridge.operations.doctor_node": "ovnbridge.operations.checks.node",
    "ovnbridge.operations.doctor_observed": "ovnbridge.operations.checks.observed",
    "ovnbridge.operations.doctor_pods": "ovnbridge.operations.checks.pods",
    "ovnbridge.operations.explain": "ovnbridge.operations.plans.explain",
    "ovnbridge.operations.foreign": "ovnbridge.operations.plans.foreign",
    "ovnbridge.operations.inputs": "ovnbridge.operations.sources.files",
    "ovnbridge.operations.live": "ovnbridge.operations.sources.live",
    "ovnbridge.operations.manifests": "ovnbridge.operations.sources.manifests",
    "ovnbridge.operations.node_facts": "ovnbridge.operations.checks.node_facts",
    "ovnbridge.operations.node_report": "ovnbridge.operations.plans.node",
    "ovnbridge.operations.observers": "ovnbridge.operations.checks.observers",
    "ovnbridge.operations.ovn_trace": "ovnbridge.operations.tracing.ovn_trace",
    "ovnbridge.operations.path": "ovnbridge.operations.paths.path",
    "ovnbridge.operations.path_node": "ovnbridge.operations.paths.node",
    "ovnbridge.operations.path_walk": "ovnbridge.operations.paths.walk",
    "ovnbridge.operations.policy_check": "ovnbridge.operations.policy.check",
    "ovnbridge.operations.policy_command": "ovnbridge.operations.policy.command",
    "ovnbridge.operations.policy_ends": "ovnbridge.operations.policy.endpoints",
    "ovnbridge.operations.policy_match": "ovnbridge.operations.paths.evaluate",
    "ovnbridge.operations.policy_network": "ovnbridge.operations.policy.network",
    "ovnbridge.operations.policy_rows": "ovnbridge.operations.paths.reachability",
    "ovnbridge.operations.report": "ovnbridge.operations.plans.report",
    "ovnbridge.operations.topology": "ovnbridge.operations.paths.topology",
    "ovnbridge.operations.trace": "ovnbridge.operations.tracing.trace",
    "ovnbridge.operations.trace_command": "ovnbridge.operations.tracing.command",
    "ovnbridge.operations.trace_ends": "ovnbridge.operations.tracing.endpoints",
    "ovnbridge.operations.words": "ovnbridge.operations.formatting",
    "ovnbridge.ovn.interconnection": "ovnbridge.interconnect.state",
    "ovnbridge.ovn.signing": "ovnbridge.pki.requests",
    "ovnbridge.ovn.tls": "ovnbridge.pki.tls",
    "ovnbridge.ovsdb.committer": "ovnbridge.ovsdb.commit.committer",
    "ovnbridge.ovsdb.deferred": "ovnbridge.ovsdb.commit.deferred",
    "ovnbridge.ovsdb.dirty": "ovnbridge.ovsdb.commit.dirty",
    "ovnbridge.ovsdb.fence": "ovnbridge.ovsdb.commit.fence",
    "ovnbridge.ovsdb.figures": "ovnbridge.ovsdb.metrics",
    "ovnbridge.ovsdb.losses": "ovnbridge.ovsdb.commit.losses",
    "ovnbridge.ovsdb.transaction": "ovnbridge.ovsdb.commit.transaction",
    "ovnbridge.roles.certificates": "ovnbridge.pki.databases",
    "ovnbridge.roles.conflicts": "ovnbridge.controller.conflicts",
    "ovnbridge.roles.node_certificates": "ovnbridge.pki.signer",
    "ovnbridge.roles.ovn": "ovnbridge.ovn.remotes",
    "ovnbridge.roles.self_check": "ovnbridge.controller.self_check",
    "ovnbridge.roles.term": "ovnbridge.controller.term",
    "ovnbridge.roles.tunnel_authority": "ovnbridge.pki.ipsec",
}
"""Old name to new name. The entry of a package also covers its submodules."""
_DISSOLVED = ("ovnbridge.egress", "ovnbridge.nat_replica", "ovnbridge.node.nat_gateway")
"""Packages whose modules went to different places. Each is imported as an empty package."""


def new_name(name: str) -> str | None:
    """Return the present name of a module, or None if it has not moved."""
    old = name
    while old and old not in MOVED:
        old = old.rpartition(".")[0]
    return MOVED[old] + name.removeprefix(old) if old else None


class _Alias:
    """The loader of one old name."""

    def __init__(self, target: ModuleSpec) -> None:
        self._target = target

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        # The import system returns whatever sys.modules holds after this call.
        sys.modules[module.__name__] = import_module(self._target.name)

    def get_code(self, name: str) -> CodeType | None:
        """Return the code that `python -m OLD_NAME` runs."""
        code: CodeType | None = self._target.loader.get_code(self._target.name)  # type: ignore[union-attr]
        return code


class _Finder:
    """Finds the old names of `MOVED`."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name in _DISSOLVED:
            return ModuleSpec(name, None, is_package=True)
        new = new_name(name)
        if new is None:
            return None
        from importlib.util import find_spec

        found = find_spec(new)
        if found is None:
            return None
        is_package = found.submodule_search_locations is not None
        return ModuleSpec(name, _Alias(found), origin=found.origin, is_package=is_package)  # type: ignore[arg-type]


def install() -> None:
    """Put the finder before the path finder, which would load a moved package's submodules a second time."""
    sys.meta_path.insert(0, _Finder())
