"""Which networks and addresses a workload may have."""
