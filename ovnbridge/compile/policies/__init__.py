"""ACLs for NetworkPolicies, cluster-wide policies and SecurityGroups."""
