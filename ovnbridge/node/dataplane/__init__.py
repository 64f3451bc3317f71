"""The node's engine, and one reconciler for each part of the kernel and of Open vSwitch."""
