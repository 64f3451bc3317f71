"""The parts of cluster access that depend on Services, pods and gateways. `vpcs/cluster_access.py` has the link."""
