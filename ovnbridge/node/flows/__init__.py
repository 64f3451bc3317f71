"""Records flows on one node: takes OVN's ACL samples from ovs-vswitchd, keeps them, and serves them to readers."""
