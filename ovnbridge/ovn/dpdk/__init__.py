"""Runs ovs-vswitchd with DPDK.

The pod of `ovs-ovn` runs on every node, and always serves the database. The pod of `ovs-ovn-dpdk` checks the node, and
only then takes over from that pod's ovs-vswitchd. So a node that lacks hugepages or a device keeps its network.
"""
