"""`trace`: follows a packet with OVN's `ovn-trace`."""
