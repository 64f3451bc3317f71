"""Names for the modules that admit, deny, destroy or disclose. The patterns are below the product's package."""

GROUPS = {
    "exits": [
        "compile/switches/boundary/*",
        "compile/vpcs/closed_vpcs.py",
        "compile/services/approvals.py",
        "compile/database_clients.py",
        "node/compile/databases.py",
        "node/compile/endpoints.py",
    ],
    "clients": ["compile/access/client_policies/*", "compile/policies/arrivals.py", "node/compile/access/grants.py"],
    "platform": [
        "compile/access/platform.py",
        "compile/workloads/platform_pods.py",
        "compile/workloads/open_endpoints.py",
    ],
    "host-ports": ["node/compile/host_port_rights.py"],
    "tenancy": [
        "compile/workloads/tenancy.py",
        "compile/services/permissions.py",
        "model/grants.py",
        "engine/grants.py",
    ],
    "tenant-networks": [
        "compile/tenants/classes.py",
        "compile/tenants/design.py",
        "compile/tenants/members.py",
        "compile/tenants/subnets.py",
        "compile/vpcs/cluster_ranges.py",
    ],
    "cluster-access": [
        "node/compile/access/[!g]*",
        "node/compile/pod_interfaces.py",
        "compile/access/records.py",
        "model/cluster_access.py",
    ],
    "policies": [
        "compile/policies/network_policy.py",
        "compile/policies/admin_*",
        "compile/policies/sets.py",
        "compile/policies/matches.py",
        "compile/policies/shared_services.py",
        "compile/policies/security_group.py",
    ],
    "certificates": ["pki/signer.py", "pki/ipsec.py", "kube/tokens.py"],
    "authorisation": ["console/access.py", "console/viewer.py", "kube/guard.py"],
    "migration": ["operations/migration/check.py"],
    "logins": ["kube/credentials.py", "kube/exec_plugin.py", "kube/kubeconfig.py", "kube/login.py", "kube/tokens.py"],
    "sysdump": ["operations/sysdump.py", "operations/sources/archive.py"],
}
