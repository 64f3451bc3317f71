"""The node's engine, and one reconciler for each backend: Open vSwitch, nftables, routes and others."""
