"""Logical routers: routes, peering, egress gateways, BFD and interconnection."""
