"""Determines which networks and addresses a workload may use."""
