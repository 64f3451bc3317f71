"""Configures the network namespaces of the NAT gateway pods on this node."""
