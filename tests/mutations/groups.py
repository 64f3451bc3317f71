"""The modules that admit or deny, each with the tests of CI that are meant to find its faults.

mutmut runs every test that calls a mutated function. So a group names few tests, and none that starts a lab.
"""

from __future__ import annotations

from typing import NamedTuple


class Group(NamedTuple):
    modules: str
    """Patterns below ovnbridge/, separated by white space."""
    tests: str
    """Paths or tests below tests/."""


GROUPS = {
    "exits": Group(
        """
        compile/switches/boundary/* compile/vpcs/closed_vpcs.py compile/services/approvals.py
        compile/database_clients.py node/compile/databases.py node/compile/endpoints.py
        """,
        """
        boundary/test_closed_exits.py boundary/test_missing_objects.py unit/compile/test_database_clients.py
        unit/operations/test_node_rules.py
        """,
    ),
    "clients": Group(
        "compile/access/client_policies/* compile/policies/arrivals.py node/compile/access/grants.py",
        """
        boundary/test_real_client.py boundary/test_shared_endpoints.py boundary/test_moving_namespace.py
        boundary/test_policies_across_vpcs.py boundary/test_agents_grants.py boundary/test_missing_objects.py
        """,
    ),
    "platform": Group(
        "compile/access/platform.py compile/workloads/platform_pods.py compile/workloads/open_endpoints.py",
        """
        boundary/test_platform.py boundary/test_shared_endpoints.py boundary/test_moving_namespace.py
        boundary/test_missing_objects.py
        """,
    ),
    "host-ports": Group(
        "node/compile/host_port_rights.py",
        "boundary/test_chosen_addresses.py boundary/test_missing_objects.py",
    ),
    "tenancy": Group(
        "compile/workloads/tenancy.py compile/services/permissions.py model/grants.py engine/grants.py",
        """
        unit/compile/workloads/test_tenancy.py unit/compile/workloads/test_tenancy_near_misses.py
        unit/compile/workloads/test_tenant_pods.py unit/compile/workloads/test_tenant_identities.py
        unit/compile/services/test_tenant_services.py
        boundary/test_platform.py::test_no_endpoint_leads_the_platform_to_another_tenant
        """,
    ),
    "tenant-networks": Group(
        """
        compile/tenants/classes.py compile/tenants/design.py compile/tenants/members.py compile/tenants/subnets.py
        compile/vpcs/cluster_ranges.py
        """,
        """
        unit/compile/tenants/test_tenant_refusals.py unit/compile/tenants/test_tenant_objects.py
        unit/compile/tenants/test_tenant_sharing.py unit/compile/tenants/test_tenant_deletion.py
        unit/compile/tenants/test_class_limits.py
        """,
    ),
    "cluster-access": Group(
        "node/compile/access/[!g]* node/compile/pod_interfaces.py compile/access/records.py model/cluster_access.py",
        """
        node/test_access_rules.py unit/compile/vpcs/test_access_rows.py unit/operations/test_node_rules.py
        boundary/test_agents_grants.py boundary/test_agents_routes.py boundary/test_moving_namespace.py
        boundary/test_missing_objects.py boundary/test_platform.py::test_no_probe_leads_the_kubelet_to_another_tenant
        """,
    ),
    "policies": Group(
        """
        compile/policies/network_policy.py compile/policies/admin_* compile/policies/sets.py compile/policies/matches.py
        compile/policies/shared_services.py compile/policies/security_group.py
        """,
        """
        unit/compile/policies unit/compile/vpcs/test_access_rows.py unit/compile/test_large_layout.py
        boundary/test_policies_across_vpcs.py boundary/test_missing_objects.py
        boundary/test_platform.py::test_the_policies_of_both_ends_select_the_other
        """,
    ),
    "certificates": Group(
        "pki/signer.py pki/ipsec.py kube/tokens.py",
        "kube/test_node_certificates.py kube/test_tunnel_authority.py kube/test_cert_manager.py",
    ),
    "authorisation": Group(
        "console/access.py console/viewer.py kube/guard.py",
        """
        console/test_console_server.py console/test_console_limits.py console/test_console_flows.py
        faults/test_secure_serving.py kube/test_guard.py
        """,
    ),
    "migration": Group(
        "operations/migration/check.py",
        """
        migration/test_check_verdict.py migration/test_migrate.py::test_check_changes_nothing_and_fits_a_screen
        migration/test_migrate.py::test_a_release_before_1_12_is_refused
        migration/test_migrate.py::test_blockers_say_what_to_do
        migration/test_safeguards.py::test_what_ovnbridge_does_not_know_is_named
        """,
    ),
}
