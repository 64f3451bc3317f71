"""`trace`: traces a packet with OVN's `ovn-trace`."""
